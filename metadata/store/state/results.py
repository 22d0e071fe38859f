"""Rows and changes that are unpacked only while they are read, so that their size needs no memory.

They refer to packed versions, and stay as they are whatever is written or compacted later.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, islice
from typing import Any

from metadata.store.state.index import Batch
from metadata.store.state.packing import bare_row_of, numbers_of, row_of, view_of
from metadata.store.state.rows import Row
from metadata.store.state.versions import Versions

Change = tuple[Row, Row | None]
"""A version, and the one before it if the key existed."""
Pair = tuple[bytes, bytes | None]
"""A change, packed."""


class RangeRows:
    """The rows of a range."""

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
        """The rows, as `packing.view_of` returns them."""
        return map(bare_row_of if self._keys_only else view_of, chain.from_iterable(self._batches))

    def size(self, most: int, overhead: int) -> int:
        """The bytes of keys and values, with `overhead` for each row; counting stops above
        `most`."""
        size = 0
        for row in self.views():
            size += len(row[0]) + len(row[1]) + overhead
            if size > most:
                break
        return size


class ChangeList:
    """The changes of one revision within a range."""

    __slots__ = ("_parts", "size")

    def __init__(self, parts: Sequence[Iterable[Pair]], size: int) -> None:
        self._parts = parts
        self.size = size
        """Approximate bytes; 0: there are no changes."""

    def __iter__(self) -> Iterator[Change]:
        return self._unpacked(row_of)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Iterable) and list(self) == list(other)

    __hash__ = None  # type: ignore[assignment]

    def views(self) -> Iterator[Any]:
        """The changes, with rows as `packing.view_of` returns them."""
        return self._unpacked(view_of)

    def _unpacked(self, unpack: Callable[[bytes], Row]) -> Iterator[Change]:
        for packed, old in chain.from_iterable(self._parts):
            yield unpack(packed), None if old is None else unpack(old)


class ChangeRun:
    """Changes with consecutive numbers, too many to look at them at once."""

    def __init__(self, versions: Versions, start: int, stop: int) -> None:
        self._versions = versions.frozen()
        self._numbers = start, stop

    def __iter__(self) -> Iterator[Pair]:
        for batch in self._versions.between(*self._numbers):
            for packed in batch:
                yield packed, live_before(self._versions, numbers_of(packed)[1])


def live_before(versions: Versions, number: int) -> bytes | None:
    """The predecessor with this number, unless it is a deletion or was compacted."""
    packed = versions.get(number)
    return packed if packed is not None and numbers_of(packed)[4] else None
