"""Checks transactions that append to lists and read them, like Elle.

A list that was read shows the order of its appends, and therefore an order of the transactions.
This module finds anomalies of single lists, and `cycles` the others. Appends that were never read
have no known order, so a test should read all lists at the end. The anomalies have Elle's names,
except for `garbage-read` and `lost-append`, which Elle does not have.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, pairwise
from operator import itemgetter
from typing import Any, Final

from jepsen.checkers.transactions import cycles
from jepsen.checkers.transactions.cycles import Cycle
from jepsen.checkers.transactions.dependencies import NONE, Edges, HistoryTransactions, of_versions
from jepsen.checkers.transactions.differences import around, first_difference, label
from jepsen.checkers.transactions.explanations import AnomalyFinding, examples
from jepsen.checkers.transactions.isolation import STRICT, broken, verdict_of
from jepsen.checkers.verdict import Verdict
from jepsen.histories.garbage_collection import gc_disabled
from jepsen.histories.operation import FAIL, OK, Op, mention

APPEND: Final = "append"
SHORT: Final = 16
"""A transaction with at most this many micro-operations gets a shortcut when it is checked for
contradictions between its own reads and appends. If it appends to a list that it has read, the full
check runs only if that read already had the appended value. In a longer transaction the full check
always runs then, because the lookups would cost more."""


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
    txns = HistoryTransactions(history)
    lists, contradictions = _lists(txns)
    for each in lists:
        each.settle()

    def edges() -> Edges:
        return chain.from_iterable(each.edges() for each in lists)

    lost = [finding for each in lists if realtime for finding in each.lost(txns.first)]
    found: Iterator[AnomalyFinding | Cycle] = chain(
        contradictions,
        chain.from_iterable(each.findings() for each in lists),
        lost,
        cycles.find(txns, edges, realtime=realtime, process=process),
    )
    anomalies, count = examples(found, txns)
    figures = {"transactions": len(txns), "anomalies": count, "broken": broken(count)}
    verdict = verdict_of(model, anomalies, figures, has_reads=any(x.reader != NONE for x in lists))
    if "lost-append" in verdict.anomalies:
        pairs = [each.transactions for each in lost]
        calls = txns.calls(set(chain.from_iterable(pairs)))
        verdict.lose((mention(calls[w].invoke), mention(calls[r].invoke)) for w, r in pairs)
    return verdict


def _lists(txns: HistoryTransactions) -> tuple[list[List], list[AnomalyFinding]]:
    """Collect the appends and reads of all transactions by key. Return one `List` for each key, and
    the anomalies that show within single transactions."""
    lists: dict[Any, List] = {}
    found: list[AnomalyFinding] = []
    for number, type_, txn in txns.read():
        may_contradict = False
        for f, key, value in txn:
            each = lists.get(key)
            if each is None:
                each = lists[key] = List(key)
            if f == APPEND:
                if value in each.appended or value in each.failed:
                    raise ValueError(f"{value!r} is appended to {label(key)} twice")
                (each.failed if type_ == FAIL else each.appended)[value] = number
                if each.reader == number and (
                    each.forks or len(txn) > SHORT or value in each.values
                ):
                    may_contradict = True
            elif f != "r":
                raise ValueError(f"a list has no {f} operation")
            elif type_ == OK:
                may_contradict = may_contradict or each.last == number
                each.read(number, value or [])
            each.last = number
        if may_contradict and type_ == OK:
            found += _contradictions(number, txn)
    return list(lists.values()), found


def _contradictions(number: int, txn: Iterable[Sequence[Any]]) -> Iterator[AnomalyFinding]:
    """Compare the reads of a transaction with its own earlier reads and appends."""
    known: dict[Any, list[Any]] = {}
    own: dict[Any, list[Any]] = {}
    """By key, the values that the transaction has appended without having read the list before."""
    seen: dict[Any, set[Any]] = {}
    for f, key, value in txn:
        if f != APPEND:
            values, tail = value or [], own.get(key)
            if values != known[key] if key in known else tail and values[-len(tail) :] != tail:
                read = around(values, first_difference(values, known.get(key, values)))
                text = f"T1 read {read} from {label(key)}, unlike its own earlier reads or appends"
                yield AnomalyFinding("internal", text, (number,), key)
            known[key], seen[key] = list(values), set(values)
        elif key not in known:
            own.setdefault(key, []).append(value)
        else:
            if value in seen[key]:
                text = f"T1 read {value!r} from {label(key)} before appending it"
                yield AnomalyFinding("future-read", text, (number,), key)
            known[key].append(value)


class List:
    """The appends to one key, and their order.

    All reads must return a prefix of that order, so only the longest read is kept.
    """

    __slots__ = (
        *("appended", "failed", "forks", "key", "last", "reader", "values"),
        *("_readers", "_unseen"),
    )

    def __init__(self, key: Any) -> None:
        self.key = key
        self.appended: dict[Any, int] = {}
        """The transaction that appended each value, or may have, in completion order."""
        self.failed: dict[Any, int] = {}
        """The transaction of each value whose append failed."""
        self.last = self.reader = NONE
        """The last transaction that used the list, and the last one that read it."""
        self.values: list[Any] = []
        self.forks: list[tuple[int, list[Any]]] = []
        """The reads that are not a prefix of the longest, as (transaction, values read)."""
        self._readers: list[list[int]] = [[]]
        """Item n lists the transactions that read exactly the first n values."""
        self._unseen: list[Any] = []
        """Values that were appended, or may have been, but that no read returned. If they are in
        the list, they come after all values that were read."""

    def read(self, reader: int, values: list[Any]) -> None:
        """Record that transaction `reader` read these values from the list."""
        known, length, self.reader = self.values, len(values), reader
        if length > len(known) and values[: len(known)] == known:
            self.values = values
            while len(self._readers) < length:
                self._readers.append([])
            self._readers.append([reader])
        elif values == known[:length]:
            self._readers[length].append(reader)
        else:
            self.forks.append((reader, values))

    def settle(self) -> None:
        """Determine the order of the list's values, once the whole history has been read. If reads
        contradict each other, the longest read is taken as the true order."""
        if self.forks:
            known = self.values
            reads = [(x, known[:length]) for length, some in enumerate(self._readers) for x in some]
            reads = sorted(reads + self.forks, key=itemgetter(0))
            self.values, self.forks = max((values for _, values in reads), key=len), []
            self._readers = [[] for _ in range(len(self.values) + 1)]
            for reader, values in reads:
                self.read(reader, values)
        elif not self.appended.keys() <= (seen := set(self.values)):
            self._unseen = [value for value in self.appended if value not in seen]

    def findings(self) -> Iterator[AnomalyFinding]:
        """Yield the anomalies of one list: reads that contradict each other, and values that should
        not have been read, such as those of aborted transactions."""
        if self.values:
            yield from self._elements(self._readers[-1][0], self.values)
        for reader, values in self.forks:
            key, position = self.key, first_difference(values, self.values)
            text = (
                f"T1 and T2 disagree on value number {position + 1} of {label(key)}: "
                f"T1 read {values[position]!r}, and T2 read {self.values[position]!r}"
            )
            yield AnomalyFinding("incompatible-order", text, (reader, self._readers[-1][0]), key)
            yield from self._elements(reader, values)
        yield from self._intermediate()
        yield from self._updates()

    def _elements(self, reader: int, values: Sequence[Any]) -> Iterator[AnomalyFinding]:
        key, appended, failed = self.key, self.appended, self.failed
        distinct = set(values)
        if len(distinct) < len(values):
            ((value, times),) = Counter(values).most_common(1)
            text = f"T1 read {value!r} from {label(key)} {times} times, but it is unique"
            yield AnomalyFinding("duplicate-elements", text, (reader,), key)
        if appended.keys() >= distinct:
            return
        aborted = None
        for value in values:
            if value in failed:
                aborted = failed[value]
                text = f"T1 read the {value!r} that T2 appended to {label(key)}, but T2 failed"
                yield AnomalyFinding("G1a", text, (reader, aborted), key)
            elif value not in appended:
                text = f"T1 read {value!r} from {label(key)}, which was never appended"
                yield AnomalyFinding("garbage-read", text, (reader,), key)
            elif aborted is not None:
                text = f"T2 appended {value!r} to T1's version of {label(key)}, but T1 failed"
                yield AnomalyFinding("dirty-update", text, (aborted, appended[value]), key)
                aborted = None

    def _intermediate(self) -> Iterator[AnomalyFinding]:
        lengths = {value: length for length, value in enumerate(self.values, 1)}
        for (value, writer), (_, next_writer) in pairwise(self.appended.items()):
            if writer == next_writer and value in lengths:
                for reader in self._readers[lengths[value]]:
                    if reader != writer:
                        text = f"T1 read {label(self.key)} up to {value!r}, but T2 appended more"
                        yield AnomalyFinding("G1b", text, (reader, writer), self.key)

    def _updates(self) -> Iterator[AnomalyFinding]:
        """Yield a `lost-update` for transactions that read the same, longest state of the list, and
        then each appended a value that nobody read. If a later read does return such appends, the
        search for cycles finds the anomaly instead."""
        if len(self._unseen) > 1:
            writers = {self.appended[value] for value in self._unseen}
            for first, second in pairwise(sorted(writers.intersection(self._readers[-1]))):
                read = around(self.values)
                text = f"T1 and T2 read {read} from {label(self.key)}, and appended to it"
                yield AnomalyFinding("lost-update", text, (first, second), self.key)

    def lost(self, first: Sequence[int]) -> Iterator[AnomalyFinding]:
        """Find appends that are missing in reads that began after their completion."""
        reader = max(chain.from_iterable(self._readers), default=NONE) if self._unseen else NONE
        for value in self._unseen:
            writer = self.appended[value]
            if NONE < first[writer] <= reader:
                text = f"T1 appended {value!r} to {label(self.key)}, but T2's later read lacks it"
                yield AnomalyFinding("lost-append", text, (writer, reader), self.key)

    def edges(self) -> Edges:
        """Return the list's dependency edges, or none if a value occurs at several positions."""
        if len(set(self.values)) < len(self.values):
            return iter(())
        values = [*self.values, *self._unseen]
        readers = [*self._readers, *[None] * len(self._unseen)]
        return of_versions(self.key, values, map(self.appended.get, values), readers)
