"""Dependencies between transactions: the edges of the graph in which `cycles` searches.

Transactions are numbered in the order of their invocations. `of_versions` needs the order in which
the values of a key were written, which is known from lists that were read.
"""

from __future__ import annotations

from array import array
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from jepsen.histories.operation import INFO, INVOKE, NEMESIS, OK, HistoryCall, Op, spans, unpaired

WW: Final = "ww"
"""The second transaction wrote the next version."""
WR: Final = "wr"
"""The second transaction read what the first one wrote."""
RW: Final = "rw"
"""The first transaction read a version, and the second one wrote the next."""
PROCESS: Final = "process"
"""The same process executed both, in this order."""
REALTIME: Final = "realtime"
"""The first transaction completed before the second one was invoked."""
ONWARD: Final = "onward"
"""Continues an `rw` edge that ends at a junction: a node of the graph that is no transaction. So
many readers reach many writers with few edges."""
TXN: Final = "txn"


class Edge(NamedTuple):
    """`before` has to come before `after`."""

    before: int
    after: int
    kind: str
    key: Any = None
    old: Any = None
    """The version that was read, or replaced. None: the initial state."""
    new: Any = None
    """The version that replaced it."""


Fields = tuple[int, int, str, Any, Any, Any]
"""Those of an `Edge`. There are millions of them, and plain tuples take a third of the time."""
Edges = Iterator[Fields]


NONE: Final = -1
"""In the place of a transaction's number."""


class HistoryTransactions:
    """The transactions of a history. Only their order in time is kept, which `read` fills in."""

    def __init__(self, history: Iterable[Op], *, every: bool = False) -> None:
        """As in Elle, transactions may have any name. With `every`, all operations count."""
        self._history = list(history) if isinstance(history, Iterator) else history
        self._every = every
        self.first = array("q")
        """The first transaction that began after each one had succeeded, or NONE."""
        self._previous = array("q")
        """The last successful transaction of the same process before each one, or NONE."""

    def __len__(self) -> int:
        return len(self.first)

    def read(self) -> Iterator[tuple[int, str, Any]]:
        """Number, outcome and value of each transaction, in the order of their completions.
        Raises ValueError if a process overlaps with itself."""
        first, previous, last = self.first, self._previous, dict[int | str, int]()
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
            yield number, type_, value
        for number, value in running.values():
            yield number, INFO, value

    def _admits(self, op: Op, names: set[str]) -> bool:
        parts = op.value if op.type == INVOKE and isinstance(op.value, list) else []
        if self._every or (parts and all(isinstance(part, list) for part in parts)):
            names.add(op.f)
        return op.f in names

    def lines(self) -> Iterator[Op]:
        """The invocations and completions of the transactions."""
        names = {TXN}
        for op in self._history:
            if op.process != NEMESIS and (op.f in names or self._admits(op, names)):
                yield op

    def calls(self, numbers: Collection[int]) -> dict[int, HistoryCall]:
        """Look some transactions up, by reading the history again."""
        found = {}
        for number, _, _, invoke, end in spans(self.lines() if numbers else ()):
            if number in numbers:
                found[number] = HistoryCall(invoke, end)
                if len(found) == len(numbers):
                    break
        return found

    def of_processes(self) -> Edges:
        """Edges from each transaction to the next one of the same process."""
        for number, before in enumerate(self._previous):
            if before != NONE:
                yield before, number, PROCESS, None, None, None

    def followers(self) -> list[range]:
        """The immediate followers of each transaction in real time.

        These began after it completed, but before any other such transaction completed. All later
        transactions come after one of them. Only `ok` transactions have a known end.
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
    """The edges of a key, given its versions in order: their values, writers and readers.

    `readers` starts with those of the initial state. None instead of the readers of a version means
    that it was written at an unknown time after the versions that were read. None as a writer means
    that the writer is unknown, so there are no edges.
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
