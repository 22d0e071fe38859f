"""Results of reads and watches that are unpacked only during iteration, so that large ones need
little extra memory.

They refer to packed versions, and later writes or compactions do not affect them.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, islice
from typing import Any

from metadata.store.state.index import Batch
from metadata.store.state.packing import bare_row_of, numbers_of, row_of, view_of
from metadata.store.state.rows import Row
from metadata.store.state.versions import Versions

Change = tuple[Row, Row | None]
"""A change is a new version of a key, and the previous version, or None if the key did not
exist."""
Pair = tuple[bytes, bytes | None]
"""A `Change` whose two versions are still packed."""


class RangeRows:
    """The rows of a key range, each unpacked when it is read."""

    __slots__ = ("_batches", "_count", "_keys_only")

    def __init__(self, batches: list[Batch], keys_only: bool = False) -> None:
        self._batches = batches
        self._keys_only = keys_only
        self._count = sum(map(len, batches))

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Row]:
        return map(bare_row_of if self._keys_only else row_of, chain.from_iterable(self._batches))

    def __getitem__(self, index: int) -> Row:
        for row in islice(self, index, None):
            return row
        raise IndexError(index)

    def views(self) -> Iterator[Any]:
        """Iterate over the rows without copying large values, which come as memoryviews."""
        return map(bare_row_of if self._keys_only else view_of, chain.from_iterable(self._batches))

    def size(self, most: int, overhead: int) -> int:
        """Sum the sizes of keys and values, plus `overhead` for each row. Counting stops above
        `most`."""
        size = 0
        for row in self.views():
            size += len(row[0]) + len(row[1]) + overhead
            if size > most:
                break
        return size


class ChangeList:
    """The changes that one revision has made within a range of keys."""

    __slots__ = ("_parts", "size")

    def __init__(self, parts: Sequence[Iterable[Pair]], size: int) -> None:
        self._parts = parts
        self.size = size
        """Approximate, in bytes; 0 if there are no changes."""

    def __iter__(self) -> Iterator[Change]:
        return self._unpacked(row_of)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Iterable) and list(self) == list(other)

    __hash__ = None  # type: ignore[assignment]

    def views(self) -> Iterator[Any]:
        """Iterate over the changes without copying large values, which come as memoryviews."""
        return self._unpacked(view_of)

    def _unpacked(self, unpack: Callable[[bytes], Row]) -> Iterator[Change]:
        for packed, old in chain.from_iterable(self._parts):
            yield unpack(packed), None if old is None else unpack(old)


class ChangeRun:
    """Many changes with consecutive sequence numbers, such as the deletion of a big range.

    They are read on demand, because collecting them all at once would take too long.
    """

    def __init__(self, versions: Versions, start: int, stop: int) -> None:
        self._versions = versions.frozen()
        self._numbers = start, stop

    def __iter__(self) -> Iterator[Pair]:
        for batch in self._versions.between(*self._numbers):
            for packed in batch:
                yield packed, live_before(self._versions, numbers_of(packed)[1])


def live_before(versions: Versions, number: int) -> bytes | None:
    """Look up what a key held before a change. `number` is the store's sequence number of the key's
    previous version.

    Return that version, still encoded as bytes, or None if there is none, if it is a tombstone (the
    key was deleted), or if compaction has removed it.
    """
    packed = versions.get(number)
    return packed if packed is not None and numbers_of(packed)[4] else None
