"""Checks transactions that append to lists and read them, like Elle.

A list that was read shows the order of its appends, and therefore an order of the transactions.
This module finds anomalies of single lists, and `cycles` the others. Appends that were never read
have no known order, so a test should read all lists at the end. The anomalies have Elle's names,
except for `garbage-read` and `lost-append`, which Elle does not have.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, pairwise
from typing import Any, Final

from jepsen.checkers.transactions import cycles
from jepsen.checkers.transactions.cycles import Cycle
from jepsen.checkers.transactions.dependencies import Edges, followers, of_versions, transactions
from jepsen.checkers.transactions.differences import around, first_difference, label
from jepsen.checkers.transactions.explanations import Finding, examples
from jepsen.checkers.transactions.isolation import STRICT, broken, verdict_of
from jepsen.checkers.verdict import Verdict
from jepsen.garbage_collection import gc_disabled
from jepsen.histories.operation import FAIL, INFO, OK, Call, Op, calls

APPEND: Final = "append"


@gc_disabled()
def judge(
    history: Iterable[Op],
    *,
    model: str = STRICT,
    realtime: bool = True,
    process: bool = True,
) -> Verdict:
    """Check a history against one of the `MODELS`. Anomalies that it allows are only counted.

    Without `realtime` or `process`, the corresponding order is ignored. A list that was read as
    None is empty. Raises ValueError if a value is appended to the same list twice.
    """
    history = transactions(history)
    txns = list(calls(history))
    lists, again = _lists(txns)
    orders = [Order(each) for each in lists]
    later = followers(history) if realtime else []

    def edges() -> Edges:
        return chain.from_iterable(order.edges() for order in orders)

    found: Iterator[Finding | Cycle] = chain(
        chain.from_iterable(_contradictions(*each) for each in again.items()),
        chain.from_iterable(order.findings() for order in orders),
        chain.from_iterable(order.lost(later) for order in orders if later),
        cycles.find(txns, edges, later, process=process),
    )
    anomalies, count = examples(found, txns)
    figures = {"transactions": len(txns), "anomalies": count, "broken": broken(count)}
    return verdict_of(model, anomalies, figures, has_reads=any(each.reads for each in lists))


class List:
    """The appends and reads of one key."""

    def __init__(self, key: Any) -> None:
        self.key = key
        self.appended: dict[Any, int] = {}
        """The transaction that appended each value, or may have, grouped by transaction."""
        self.failed: dict[Any, int] = {}
        """The failed transaction that tried to append each value."""
        self.reads: list[list[Any]] = []
        self.readers: list[int] = []
        """The transaction of each read."""
        self.last = -1
        """The last transaction that used the list."""


def _lists(txns: Iterable[Call]) -> tuple[list[List], dict[int, Any]]:
    """All lists, and the transactions with several operations on the same one."""
    lists: dict[Any, List] = {}
    again = {}
    for number, (invoke, end) in enumerate(txns):
        type_ = end.type if end else INFO
        txn = end.value if end and type_ == OK else invoke.value
        for f, key, value in txn:
            each = lists.get(key)
            if each is None:
                each = lists[key] = List(key)
            if each.last == number and type_ == OK:
                again[number] = txn
            each.last = number
            if f == APPEND:
                if value in each.appended or value in each.failed:
                    raise ValueError(f"{value!r} is appended to {label(key)} twice")
                (each.failed if type_ == FAIL else each.appended)[value] = number
            elif f != "r":
                raise ValueError(f"a list has no {f}")
            elif type_ == OK:
                each.reads.append(value or [])
                each.readers.append(number)
    return list(lists.values()), again


def _contradictions(number: int, txn: Iterable[Sequence[Any]]) -> Iterator[Finding]:
    """Compare the reads of a transaction with its own earlier reads and appends."""
    known: dict[Any, list[Any]] = {}
    own: dict[Any, list[Any]] = {}
    """Its appends to lists that it had not read before."""
    for f, key, value in txn:
        if f != APPEND:
            values, tail = value or [], own.get(key)
            if values != known[key] if key in known else tail and values[-len(tail) :] != tail:
                read = around(values, first_difference(values, known.get(key, values)))
                text = f"T1 read {read} from {label(key)}, unlike its own earlier reads or appends"
                yield Finding("internal", text, (number,), key)
            known[key] = values
        elif key not in known:
            own.setdefault(key, []).append(value)
        else:
            if value in known[key]:
                text = f"T1 read {value!r} from {label(key)} before appending it"
                yield Finding("future-read", text, (number,), key)
            known[key] = [*known[key], value]


class Order:
    """The order of the appends to a list. All reads must return a prefix of it."""

    def __init__(self, of: List) -> None:
        self._of = of
        self._values = max(of.reads, key=len, default=[])
        self._readers: list[list[int]] = [[] for _ in range(len(self._values) + 1)]
        """Transactions by the number of values that they read."""
        self._forks: list[tuple[int, list[Any]]] = []
        """Reads that are not a prefix."""
        for reader, values in zip(of.readers, of.reads, strict=True):
            if values == self._values[: len(values)]:
                self._readers[len(values)].append(reader)
            else:
                self._forks.append((reader, values))
        self._unseen: list[Any] = []
        """Appends that come after all values that were read, if they took effect."""
        seen = set(self._values)
        if not self._forks and not of.appended.keys() <= seen:
            self._unseen = [value for value in of.appended if value not in seen]

    def findings(self) -> Iterator[Finding]:
        """Find contradicting reads, and values that should not have been read."""
        if self._values:
            yield from self._elements(self._readers[-1][0], self._values)
        for reader, values in self._forks:
            key, place = self._of.key, first_difference(values, self._values)
            text = (
                f"T1 and T2 disagree on value number {place + 1} of {label(key)}: "
                f"T1 read {values[place]!r}, and T2 read {self._values[place]!r}"
            )
            yield Finding("incompatible-order", text, (reader, self._readers[-1][0]), key)
            yield from self._elements(reader, values)
        yield from self._intermediate()
        yield from self._updates()

    def _elements(self, reader: int, values: Sequence[Any]) -> Iterator[Finding]:
        key, appended, failed = self._of.key, self._of.appended, self._of.failed
        distinct = set(values)
        if len(distinct) < len(values):
            ((value, times),) = Counter(values).most_common(1)
            text = f"T1 read {value!r} from {label(key)} {times} times, but it is unique"
            yield Finding("duplicate-elements", text, (reader,), key)
        if appended.keys() >= distinct:
            return
        aborted = None
        for value in values:
            if value in failed:
                aborted = failed[value]
                text = f"T1 read the {value!r} that T2 appended to {label(key)}, but T2 failed"
                yield Finding("G1a", text, (reader, aborted), key)
            elif value not in appended:
                text = f"T1 read {value!r} from {label(key)}, which was never appended"
                yield Finding("garbage-read", text, (reader,), key)
            elif aborted is not None:
                text = f"T2 appended {value!r} to T1's version of {label(key)}, but T1 failed"
                yield Finding("dirty-update", text, (aborted, appended[value]), key)
                aborted = None

    def _intermediate(self) -> Iterator[Finding]:
        lengths = {value: length for length, value in enumerate(self._values, 1)}
        for (value, writer), (_, next_writer) in pairwise(self._of.appended.items()):
            if writer == next_writer and value in lengths:
                for reader in self._readers[lengths[value]]:
                    if reader != writer:
                        text = (
                            f"T1 read {label(self._of.key)} up to {value!r}, but T2 appended more"
                        )
                        yield Finding("G1b", text, (reader, writer), self._of.key)

    def _updates(self) -> Iterator[Finding]:
        """Find appends to the same version. If a later read has them, there is also a cycle."""
        if len(self._unseen) > 1:
            writers = {self._of.appended[value] for value in self._unseen}
            for first, second in pairwise(sorted(writers.intersection(self._readers[-1]))):
                read = around(self._values)
                text = f"T1 and T2 read {read} from {label(self._of.key)}, and appended to it"
                yield Finding("lost-update", text, (first, second), self._of.key)

    def lost(self, later: Sequence[range]) -> Iterator[Finding]:
        """Find appends that are missing in reads that began after their completion."""
        for value in self._unseen if self._of.readers else ():
            writer, reader = self._of.appended[value], self._of.readers[-1]
            if later[writer] and later[writer][0] <= reader:
                text = (
                    f"T1 appended {value!r} to {label(self._of.key)}, and T2 later read it without"
                )
                yield Finding("lost-append", text, (writer, reader), self._of.key)

    def edges(self) -> Edges:
        """The edges of this list. There are none if a value occurs at several positions."""
        if len(set(self._values)) < len(self._values):
            return iter(())
        values = [*self._values, *self._unseen]
        readers = [*self._readers, *[None] * len(self._unseen)]
        return of_versions(self._of.key, values, map(self._of.appended.get, values), readers)
