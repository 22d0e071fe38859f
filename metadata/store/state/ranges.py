"""Counts, filters, sorts and limits a range of keys, in steps of a millisecond or two."""

from collections.abc import Callable, Generator, Iterable, Iterator
from heapq import merge
from typing import Any, Final

from metadata.store.operations import Range
from metadata.store.state.index import Batch
from metadata.store.state.keyspace import STEP_ROWS, Keyspace
from metadata.store.state.packing import numbers_of, view_of
from metadata.store.state.results import RangeRows
from metadata.store.state.rows import KEY, VALUE
from raftlog.time_slices import slices

SORTED_ROWS: Final = 2048
"""Sorted in one step. The sorted runs are merged afterwards."""

type Steps[T] = Generator[None, None, T]
"""Work that yields between its steps, and returns its result."""


def finished[T](steps: Steps[T]) -> T:
    """Run all steps without a pause, and return their result."""
    while True:
        try:
            next(steps)
        except StopIteration as stop:
            return stop.value  # type: ignore[no-any-return]


def select(keys: Keyspace, wanted: Range, then_by: int = KEY) -> Steps[list[Any]]:
    """Read a range of keys as they are at the time of this call, as a generator that pauses between
    steps of work. Its return value is `[rows, whether more keys follow, count of keys]`.

    The range's revision must be readable. `then_by` imitates how etcd treats a request with a sort
    field but no sort order: it reads only the first `limit` + 1 keys, and sorts those by that
    field.
    """
    keys.operations.ranges += 1
    span = wanted.key, wanted.end, wanted.revision
    return _select(
        keys.counts(*span), [] if wanted.count_only else keys.batches(*span), wanted, then_by
    )


def _select(
    counts: Iterable[int], batches: Iterable[Batch], wanted: Range, then_by: int
) -> Steps[list[Any]]:
    count = 0
    for number, part in enumerate(counts):
        if number:
            yield
        count += part
    if any(wanted.modified) or any(wanted.created):
        batches = _filtered(batches, wanted)
    if wanted.sort_by != KEY:
        batches = yield from _sorted(batches, wanted.sort_by, wanted.descending)
    elif wanted.descending:
        whole, _ = yield from _collect(batches, 0)
        batches = (batch[::-1] for batch in reversed(whole))
    elif then_by != KEY:
        first, _ = yield from _collect(batches, wanted.limit + 1)
        batches = yield from _sorted(first, then_by, False)
    found, more = yield from _collect(batches, wanted.limit)
    return [RangeRows(found, wanted.keys_only), more, count]


def _collect(batches: Iterable[Batch], limit: int) -> Steps[tuple[list[Batch], bool]]:
    """Collect the first `limit` versions, or all for 0, and return them with whether there are
    more."""
    ready = type(batches) is list
    if type(batches) is list and not limit:
        return batches, False
    found, count = list[Batch](), 0
    for batch in batches:
        count += len(batch)
        if 0 < limit < count:
            return [*found, batch[: limit - count]], True
        found.append(batch)
        if not ready:
            yield
    return found, False


def _filtered(batches: Iterable[Batch], wanted: Range) -> Iterator[Batch]:
    def within(revision: int, low: int, high: int) -> bool:
        return low <= revision and (not high or revision <= high)

    def passes(packed: bytes) -> bool:
        _, _, created, modified, _, _, _ = numbers_of(packed)
        return within(created, *wanted.created) and within(modified, *wanted.modified)

    return (tuple(filter(passes, batch)) for batch in batches)


def _sorted(batches: Iterable[Batch], field: int, descending: bool) -> Steps[Iterable[Batch]]:
    """Sort versions by a field. Versions that are equal in that field stay in the order of their
    keys."""
    key: Callable[[bytes], Any] = _Value if field == VALUE else lambda each: numbers_of(each)[field]
    runs, run = list[Batch](), list[bytes]()
    for number, batch in enumerate(batches):
        if number:
            yield
        run += batch
        if len(run) >= (STEP_ROWS if field == VALUE else SORTED_ROWS):
            runs.append(tuple(sorted(run, key=key, reverse=descending)))
            run = []
    runs.append(tuple(sorted(run, key=key, reverse=descending)))
    if len(runs) == 1:
        return runs
    return map(tuple, slices(merge(*runs, key=key, reverse=descending), STEP_ROWS))


class _Value:
    """A sort key that compares the values of packed versions, without copies of large ones."""

    __slots__ = ("_start", "_whole")

    def __init__(self, packed: bytes) -> None:
        self._whole = view_of(packed)[VALUE]
        self._start = bytes(self._whole[:256])

    def __eq__(self, other: Any) -> bool:
        return self._start == other._start and bytes(self._whole) == bytes(other._whole)

    __hash__ = None  # type: ignore[assignment]

    def __lt__(self, other: _Value) -> bool:
        if self._start != other._start:
            return self._start < other._start
        return bytes(self._whole) < bytes(other._whole)
