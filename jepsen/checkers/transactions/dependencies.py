"""Dependencies between transactions: the edges of the graph in which `cycles` searches.

Transactions are numbered in the order of their invocations, as by `operation.calls`. `of_versions`
needs the order in which the values of a key were written, which is known from lists that were read,
or from the offsets of a log.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from jepsen.histories.operation import INVOKE, NEMESIS, OK, Call, Op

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


Edges = Iterator[tuple[int, int, str, Any, Any, Any]]
"""The fields of `Edge`s. There are millions of them, and plain tuples take a third of the time."""


def transactions(history: Iterable[Op]) -> list[Op]:
    """The lines of all transactions. As in Elle, they may have any name."""
    lines = [op for op in history if op.process != NEMESIS]
    names = {TXN}
    for op in lines:
        if op.f not in names and op.type == INVOKE and isinstance(op.value, list):
            if op.value and all(isinstance(part, list) for part in op.value):
                names.add(op.f)
    return [op for op in lines if op.f in names]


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


def of_processes(calls: Iterable[Call]) -> Edges:
    """Edges from each transaction to the next one of the same process."""
    last: dict[int | str, int] = {}
    for number, (invoke, end) in enumerate(calls):
        if invoke.process in last:
            yield last[invoke.process], number, PROCESS, None, None, None
        if end and end.type == OK:
            last[invoke.process] = number


def of_real_time(followers: Iterable[range]) -> Edges:
    """Edges from each transaction to its `followers`."""
    for number, later in enumerate(followers):
        for follower in later:
            yield number, follower, REALTIME, None, None, None


def followers(history: Iterable[Op]) -> list[range]:
    """The immediate followers of each transaction in real time.

    These began after it completed, but before any other such transaction completed. All later
    transactions come after one of them. Only `ok` transactions have a known end.
    """
    first: list[int | None] = []
    begun: dict[int | str, int] = {}
    for op in history:
        if op.type == INVOKE:
            begun[op.process] = len(first)
            first.append(None)
        elif op.type == OK:
            first[begun[op.process]] = len(first)
    count = len(first)
    ends = [count] * (count + 1)
    for number in reversed(range(count)):
        after = first[number]
        ends[number] = ends[number + 1] if after is None else min(ends[number + 1], after)
    return [range(0) if after is None else range(after, ends[after]) for after in first]
