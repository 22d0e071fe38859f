"""Defines the dependencies between transactions: the edges in which `cycles` searches.

Transactions are numbered in the order of their invocations. `of_versions` needs the order in which
the values of a key were written, which is known from lists that were read.
"""

from array import array
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from jepsen.histories.operation import INFO, INVOKE, NEMESIS, OK, HistoryCall, Op, spans, unpaired

WW: Final = "ww"
"""In a write-write edge, the second transaction overwrote the first one's version."""
WR: Final = "wr"
"""In a write-read edge, the second transaction read what the first one wrote."""
RW: Final = "rw"
"""In a read-write edge, the first transaction read a version that the second one overwrote."""
PROCESS: Final = "process"
"""In a process edge, one process executed both transactions, in this order."""
REALTIME: Final = "realtime"
"""In a real-time edge, the first transaction completed before the second was invoked."""
ONWARD: Final = "onward"
"""The second half of a read-write dependency that passes through a junction: an auxiliary node that
is not a transaction. Readers have `rw` edges to the junction, and it has `onward` edges to the
writers. So n readers and m writers need n + m edges instead of n * m."""
TXN: Final = "txn"


class Edge(NamedTuple):
    """A dependency: transaction `before` must come before transaction `after`."""

    before: int
    after: int
    kind: str
    key: Any = None
    old: Any = None
    """The version of the key that causes the dependency, by being read or overwritten. None is the
    key's initial state."""
    new: Any = None
    """The version that replaced `old`."""


Fields = tuple[int, int, str, Any, Any, Any]
"""An `Edge` as a plain tuple, which is three times as fast to create. A long history has millions
of edges."""
Edges = Iterator[Fields]


NONE: Final = -1
"""The number of no transaction."""


class HistoryTransactions:
    """Numbers transactions by invocation, and records their process order and real-time order.

    Those orders are complete once `read` has been iterated. The transactions' values are not
    stored.
    """

    def __init__(self, history: Iterable[Op], *, every: bool = False) -> None:
        """Prepare to read the transactions of a history.

        As in Elle, an operation is a transaction if it is named `txn`, or if its value is a list of
        micro-operations, whatever its name. With `every`, all client operations count as
        transactions.
        """
        self._history = list(history) if isinstance(history, Iterator) else history
        self._every = every
        self.first = array("q")
        """Item n is the number of the first transaction that was invoked after transaction n
        completed successfully. It is NONE if transaction n did not succeed."""
        self.previous = array("q")
        """For each transaction, its process's previous successful one, or NONE."""

    def __len__(self) -> int:
        return len(self.first)

    def read(self) -> Iterator[tuple[int, str, Any]]:
        """Yield the number, outcome and value of each transaction, in the order of completions.

        Raises ValueError if a process has two operations at a time.
        """
        first, previous, last = self.first, self.previous, dict[int | str, int]()
        running: dict[int | str, tuple[int, Any]] = {}
        names = {TXN}
        for op in self._history:
            process, type_ = op.process, op.type
            if process == NEMESIS or (op.f not in names and not self._admits(op, names)):
                continue
            if (type_ == INVOKE) == (process in running):
                raise unpaired(op)
            if type_ == INVOKE:
                running[process] = len(first), op.value
                first.append(NONE)
                previous.append(last.get(process, NONE))
                continue
            number, value = running.pop(process)
            if type_ == OK:
                first[number], last[process], value = len(first), number, op.value
            yield number, type_, value if type_ == OK else _with_empty_reads(value)
        for number, value in running.values():
            yield number, INFO, _with_empty_reads(value)

    def _admits(self, op: Op, names: set[str]) -> bool:
        parts = op.value if op.type == INVOKE and isinstance(op.value, list) else []
        if self._every or (parts and all(isinstance(part, list) for part in parts)):
            names.add(op.f)
        return op.f in names

    def lines(self) -> Iterator[Op]:
        """Yield the invocations and completions of the transactions."""
        names = {TXN}
        for op in self._history:
            if op.process != NEMESIS and (op.f in names or self._admits(op, names)):
                yield op

    def calls(self, numbers: Collection[int]) -> dict[int, HistoryCall]:
        """Return the invocation and completion of each transaction with one of these numbers. This
        reads the history again, because values are not kept in memory."""
        found = {}
        for number, _, _, invoke, end in spans(self.lines() if numbers else ()):
            if number in numbers:
                found[number] = HistoryCall(invoke, end)
                if len(found) == len(numbers):
                    break
        return found

    def of_processes(self) -> Edges:
        """Yield an edge to each transaction from its process's previous successful one."""
        for number, before in enumerate(self.previous):
            if before != NONE:
                yield before, number, PROCESS, None, None, None

    def followers(self) -> list[range]:
        """Return for each transaction its direct successors in real-time order, as a range of
        transaction numbers.

        The direct successors of T were invoked after T completed, but before any other transaction
        invoked after T completed. Every later transaction follows one of them, so it needs no edge
        from T. Only successful transactions have a known end, and thus successors.
        """
        count = len(self)
        ends = [count] * (count + 1)
        for number in reversed(range(count)):
            after = self.first[number]
            ends[number] = after if NONE < after < ends[number + 1] else ends[number + 1]
        return [range(0) if after == NONE else range(after, ends[after]) for after in self.first]


def of_versions(
    key: Any,
    values: Iterable[Any],
    writers: Iterable[int | None],
    readers: Sequence[Sequence[int] | None],
) -> Edges:
    """Yield the `ww`, `wr` and `rw` dependency edges of one key, given its versions in the order in
    which they were written.

    Version n has the value `values[n]`, the writing transaction `writers[n]`, and the reading
    transactions `readers[n + 1]`; `readers[0]` read the initial state. If a version's readers are
    None, it was never read, and is only known to come after all versions that were. A version whose
    writer is None (unknown) is skipped.
    """
    old, before, saw = None, None, readers[0] or ()
    for value, writer, by in zip(values, writers, readers[1:], strict=True):
        if writer is None:
            continue
        if before is not None and before != writer:
            yield before, writer, WW, key, old, value
        for reader in saw:
            if reader != writer:
                yield reader, writer, RW, key, old, value
        if by is None:
            continue
        for reader in by:
            if reader != writer:
                yield writer, reader, WR, key, value, None
        old, before, saw = value, writer, by


def _with_empty_reads(parts: Any) -> Any:
    """Complete Elle's short form `["r", key]` of a read without a result."""
    if not isinstance(parts, list):
        return parts
    return [[*part, None] if _is_short_read(part) else part for part in parts]


def _is_short_read(part: object) -> bool:
    return isinstance(part, list) and len(part) == 2 and part[0] == "r"
