"""Packed versions sorted by key, one for each key.

They are kept in short tuples. A dictionary of millions of keys would pause the loop when it grows,
and lists would whenever the garbage collector scans them. Tuples never change, so a reader keeps a
range as it is now by keeping them.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from typing import Final

from metadata.store.state.packing import name_in

CHUNK_MAX: Final = 56
"""So many references fit into an object of Python's allocator for small objects."""
RELEASED_CHUNKS: Final = 8

Batch = tuple[bytes, ...]


class VersionIndex:
    """Versions by name (`packing.name_of`). In a range, None as `high` is no bound."""

    __slots__ = ("_bounds", "_chunks", "size")

    def __init__(self) -> None:
        self.size = 0
        self._bounds = [b""]
        """The lowest name that belongs to each chunk."""
        self._chunks: list[Batch] = [()]

    def get(self, name: bytes) -> bytes | None:
        """The version with this name."""
        return self.find(name)[2]

    def find(self, name: bytes) -> tuple[int, int, bytes | None]:
        """The place of a name, valid until the next change, and the version that has it."""
        number = bisect_right(self._bounds, name) - 1
        chunk = self._chunks[number]
        at = bisect_left(chunk, name)
        return number, at, chunk[at] if at < len(chunk) and chunk[at].startswith(name) else None

    def replace(self, number: int, at: int, packed: bytes) -> None:
        """Replace the version at a place."""
        chunk = list(self._chunks[number])
        chunk[at] = packed
        self._chunks[number] = tuple(chunk)

    def insert(self, number: int, at: int, packed: bytes) -> None:
        """Add a version at its place."""
        self.size += 1
        chunk = list(self._chunks[number])
        chunk.insert(at, packed)
        if len(chunk) > CHUNK_MAX:
            split = CHUNK_MAX if at == CHUNK_MAX else CHUNK_MAX // 2  # keys often come in order
            self._chunks.insert(number + 1, tuple(chunk[split:]))
            self._bounds.insert(number + 1, name_in(chunk[split]))
            del chunk[split:]
        self._chunks[number] = tuple(chunk)

    def remove(self, number: int, at: int) -> None:
        """Remove the version at a place."""
        self.size -= 1
        chunks = self._chunks
        chunk = chunks[number] = chunks[number][:at] + chunks[number][at + 1 :]
        right = number or 1
        if right < len(chunks) and (
            not chunk or len(chunks[right - 1]) + len(chunks[right]) <= CHUNK_MAX // 2
        ):
            chunks[right - 1] += chunks[right]
            del chunks[right], self._bounds[right]

    def between(self, low: bytes, high: bytes | None) -> list[Batch]:
        """The versions from name `low` to before `high`, as they are now."""
        if high is not None and high <= low:
            return []
        last = None if high is None else bisect_right(self._bounds, high)
        found = self._chunks[bisect_right(self._bounds, low) - 1 : last]
        if high is not None:
            found[-1] = found[-1][: bisect_left(found[-1], high)]
        found[0] = found[0][bisect_left(found[0], low) :]
        return found

    def release(self) -> Iterator[None]:
        """Free everything, in steps. The index cannot be used any more."""
        while self._chunks:
            del self._chunks[-RELEASED_CHUNKS:], self._bounds[-RELEASED_CHUNKS:]
            yield
