"""Checks transactions that write registers and read them. Elle's name for this is rw-register.

The parts of a transaction are `["w", key, value]` and `["r", key, value]`. Each value is written to
a key only once, so a read names its writer, but nothing shows the order of the writes. The checker
uses the order that the consistency model implies:

- None, the initial state, comes first.
- From read committed on, what a transaction read comes before what it wrote.
- From snapshot isolation on, a process never goes back to an older value in `strong-session`
  models, and no transaction that begins later does in `strong` ones.

Like Elle, it does not search for an order of the other writes, which is NP-complete. So every
anomaly is certain, but lists (`list_append`) reveal more of them.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import Any, Final

from jepsen.checkers.transactions import cycles
from jepsen.checkers.transactions.dependencies import (
    ONWARD,
    RW,
    WR,
    WW,
    Edges,
    HistoryTransactions,
)
from jepsen.checkers.transactions.differences import label
from jepsen.checkers.transactions.explanations import AnomalyFinding, examples
from jepsen.checkers.transactions.isolation import MODELS, STRICT, verdict_of
from jepsen.checkers.verdict import Verdict
from jepsen.histories.garbage_collection import gc_disabled
from jepsen.histories.operation import FAIL, INVOKE, OK, Op

WRITE, READ = "w", "r"
DIRECT_MAX: Final = 16
"""Each reader of a value needs an `rw` edge to each writer of a later value. If that makes more
than this many edges, they are routed through one auxiliary graph node instead, to keep the graph
small."""


@gc_disabled()
def judge(history: Iterable[Op], *, model: str = STRICT) -> Verdict:
    """Check a history against one of the `MODELS`. Raises ValueError if a value is written to the
    same key twice."""
    forbidden = MODELS[model]
    txns = HistoryTransactions(history)
    state = _Registers(txns, writes_follow_reads="G1c" in forbidden)
    if "G-single-process" in forbidden:
        state.follow(txns.lines(), each_process="G-single-realtime" not in forbidden)
    registers = state.by_key.values()
    findings = [*state.findings, *chain.from_iterable(each.findings() for each in registers)]
    junctions = sum(len(each.readers) for each in registers)

    def edges() -> Edges:
        free = iter(range(len(txns), len(txns) + junctions))
        return chain.from_iterable(each.edges(free) for each in registers)

    found = cycles.find(txns, edges, junctions=junctions)
    anomalies, counts = examples(chain(findings, found), txns)
    figures = {"transactions": len(txns), "keys": len(registers), "anomalies": counts}
    return verdict_of(model, anomalies, figures, has_reads=state.reads > 0)


class Register:
    """The writes and reads of one key, and the known order of its values."""

    __slots__ = ("key", "later", "newest", "observed", "readers", "unfit", "updater", "writer")

    def __init__(self, key: Any) -> None:
        self.key = key
        self.writer: dict[Any, int] = {}
        """For each value, the transaction whose final write it was, unless that failed."""
        self.unfit: dict[Any, tuple[str, int]] = {}
        """Values that no other transaction may read: those of aborted transactions, and those that
        their own transaction overwrote. Each maps to the anomaly that such a read would be (G1a or
        G1b), and to its writer."""
        self.readers: dict[Any, list[int]] = {}
        self.updater: dict[Any, int] = {}
        """For each value, the first transaction that read it and then wrote the key."""
        self.later: dict[Any, set[Any]] = {}
        """For each value, those that are known to have been written after it."""
        self.observed: dict[tuple[Any, Any], int] = {}
        """Pairs (old, new) whose order a read implies: a transaction read `new`, although an
        earlier, completed transaction had already read or written `old`. Each pair maps to the
        reading transaction."""
        self.newest: dict[int | str | None, tuple[Any, ...]] = {}
        """The newest values that completed transactions have read or written, while
        `_Registers.follow` goes through the history. The key is a process if only process order
        counts, and None if real-time order does."""

    def write(self, number: int, value: Any, previous: Any, *, failed: bool) -> None:
        """Record that transaction `number` wrote `value` to this register. `previous` is the value
        that the same transaction wrote there before, or None; other transactions must not read that
        one."""
        if value is None or value in self.writer or value in self.unfit:
            raise ValueError(f"{value!r} is written to {label(self.key)}, but is not a new value")
        if failed:
            self.unfit[value] = "G1a", number
            return
        if previous is not None:
            self.unfit[previous] = "G1b", self.writer.pop(previous)
        self.writer[value] = number

    def findings(self) -> Iterator[AnomalyFinding]:
        """Yield an anomaly for each value of this register that should not have been read, such as
        one of an aborted transaction. Also finish deriving the order in which its values were
        written."""
        key = self.key
        for value, readers in self.readers.items():
            if value in self.unfit:
                name, writer = self.unfit[value]
                why = "failed" if name == "G1a" else "replaced it"
                text = f"T1 read the {value!r} that T2 wrote to {label(key)}, but T2 {why}"
                for reader in readers:
                    if reader != writer:
                        yield AnomalyFinding(name, text, (reader, writer), key)
            elif value is not None and value not in self.writer:
                text = f"T1 read {value!r} from {label(key)}, which was never written"
                yield AnomalyFinding("garbage-read", text, (readers[0],), key)
        if self.observed:
            yield from self._add_observed()

    def _add_observed(self) -> Iterator[AnomalyFinding]:
        """Add to `later` the order of values that successive reads imply (`observed`). Where that
        order would form a cycle, yield a `cyclic-versions` anomaly instead of adding it."""
        whole = {value: set(later) for value, later in self.later.items()}
        for old, new in self.observed:
            whole.setdefault(old, set()).add(new)
        cyclic = cycles.components(whole)
        group = {value: position for position, values in enumerate(cyclic) for value in values}
        told = set()
        for (old, new), reader in self.observed.items():
            if old not in group or group[old] != group.get(new):
                self.later.setdefault(old, set()).add(new)
            elif group[old] not in told and old in self.writer and new in self.writer:
                told.add(group[old])
                text = (
                    f"T1 read T2's {new!r} from {label(self.key)} after T3's {old!r} was known, "
                    f"but other operations show that {new!r} is the older value"
                )
                involved = reader, self.writer[new], self.writer[old]
                yield AnomalyFinding("cyclic-versions", text, involved, self.key)

    def edges(self, junctions: Iterator[int]) -> Edges:
        """Yield the `ww`, `wr` and `rw` dependency edges of this key.

        `junctions` supplies numbers for auxiliary graph nodes, which link many readers to many
        writers with few edges. At most one is taken for each value that was read.
        """
        key, writer = self.key, self.writer
        yield from self._overwrites()
        for old, readers in self.readers.items():
            if (before := writer.get(old)) is not None:
                for reader in readers:
                    if reader != before:
                        yield before, reader, WR, key, old, None
            if old is None:
                yield from self._missed(old, list(writer), junctions)
            elif before is not None and old in self.later:
                yield from self._missed(old, [x for x in self.later[old] if x in writer], junctions)

    def _overwrites(self) -> Edges:
        key, writer = self.key, self.writer
        for old, later in self.later.items():
            if (before := writer.get(old)) is not None:
                for new in later:
                    if writer.get(new, before) != before:
                        yield before, writer[new], WW, key, old, new

    def _missed(self, old: Any, later: Sequence[Any], junctions: Iterator[int]) -> Edges:
        """Yield read-write (`rw`) edges from the transactions that read `old` to those that wrote
        the `later` values.

        If there would be many, they are routed through an auxiliary node taken from `junctions`, so
        that their number grows with readers plus writers, and not with their product.
        """
        key, writer, direct = self.key, self.writer, self.readers[old]
        if len(direct) * len(later) > DIRECT_MAX:
            junction, writers = next(junctions), {writer[new] for new in later}
            for reader in direct:
                if reader not in writers:
                    yield reader, junction, RW, key, old, None
            for new in later:
                yield junction, writer[new], ONWARD, key, old, new
            direct = [reader for reader in direct if reader in writers][:2]  # two are an anomaly
        for reader in direct:
            for new in later:
                if reader != writer[new]:
                    yield reader, writer[new], RW, key, old, new


class _Use:
    """How one transaction used one register."""

    __slots__ = ("is_read", "known", "olds", "read", "register", "wrote")
    register: Register
    is_read: bool
    """Whether the transaction read the register before writing it."""
    read: Any
    wrote: Any
    known: Any
    """The value that the transaction last read or wrote. `read` is the value of its first read, and
    `wrote` that of its last write."""
    olds: tuple[Any, ...]
    """The newest values that completed transactions had read or written when this one began."""


class _Registers:
    """All registers of a history, and the anomalies within single transactions."""

    def __init__(self, txns: HistoryTransactions, *, writes_follow_reads: bool) -> None:
        self.by_key: dict[Any, Register] = {}
        self.findings: list[AnomalyFinding] = []
        self.reads = 0
        self._writes_follow_reads = writes_follow_reads
        self._uses: dict[int, list[_Use]] = {}
        for number, type_, parts in txns.read():
            uses = self._uses[number] = self._add(number, type_, parts)
            for use in uses:
                if use.is_read and use.wrote is not None:
                    self._update(number, use.register, use.read, use.wrote)

    def _add(self, number: int, type_: str, parts: Any) -> list[_Use]:
        uses: dict[Any, _Use] = {}
        for f, key, value in parts:
            register = self.by_key.get(key) or self.by_key.setdefault(key, Register(key))
            use = uses.get(key)
            if f == WRITE:
                register.write(number, value, use and use.wrote, failed=type_ == FAIL)
                if type_ == FAIL:
                    continue
            elif f != READ:
                raise ValueError(f"a register has no {f} operation")
            elif type_ == OK:
                self.reads += 1
                if use is not None:
                    if use.known == value:
                        continue
                    text = f"T1 read {value!r} from {label(key)} after it had {use.known!r} there"
                    self.findings.append(AnomalyFinding("internal", text, (number,), key))
                register.readers.setdefault(value, []).append(number)
            else:
                continue
            if use is None:
                use = uses[key] = _Use()
                use.register, use.is_read, use.read, use.wrote = register, f == READ, value, None
            use.known = value
            if f == WRITE:
                use.wrote = value
        return list(uses.values())

    def _update(self, number: int, register: Register, old: Any, new: Any) -> None:
        key = register.key
        if old == new or register.unfit.get(old) == ("G1b", number):
            text = f"T1 read {old!r} from {label(key)} before writing it"
            self.findings.append(AnomalyFinding("future-read", text, (number,), key))
            return
        if (other := register.updater.setdefault(old, number)) != number:
            text = f"T1 and T2 read {old!r} from {label(key)}, and both wrote to it"
            self.findings.append(AnomalyFinding("lost-update", text, (other, number), key))
        if self._writes_follow_reads:
            register.later.setdefault(old, set()).add(new)

    def follow(self, history: Iterable[Op], *, each_process: bool) -> None:
        """Derive the order of each register's values from the order of the transactions: what a
        transaction reads or writes is no older than what those that completed before it began had
        read or written.

        With `each_process`, only earlier transactions of the same process count.
        """
        running: dict[int | str, list[_Use]] = {}
        number = 0
        for op in history:
            scope = op.process if each_process else None
            if op.type == INVOKE:
                own = running[op.process] = self._uses.pop(number, [])
                for use in own:
                    register = use.register
                    use.olds = register.newest.get(scope, ())
                    for old in use.olds:
                        if not use.is_read:
                            register.later.setdefault(old, set()).add(use.wrote)
                        elif old != use.read and use.read is not None:
                            register.observed.setdefault((old, use.read), number)
                number += 1
            elif op.type == OK:
                for use in running[op.process]:
                    last, newest = (
                        use.known if use.wrote is None else use.wrote,
                        use.register.newest,
                    )
                    if last in use.register.writer:
                        now = newest.get(scope, ())
                        others = () if now is use.olds else _without(now, (last, *use.olds))
                        newest[scope] = (*others, last)


def _without(values: Iterable[Any], others: Sequence[Any]) -> list[Any]:
    return [value for value in values if value not in others]
