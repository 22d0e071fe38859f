"""A sorted index with one version of each key, packed as bytes (`packing`).

The versions are kept in short tuples. A dictionary of millions of keys would pause the event loop
when it grows, and lists would pause it whenever the garbage collector scans them. Tuples never
change, so a reader that keeps them has a stable copy of a range.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from typing import Final

from metadata.store.state.packing import name_in

CHUNK_MAX: Final = 56
"""A chunk has at most this many versions, so that its tuple fits Python's allocator for small
objects."""
RELEASED_CHUNKS: Final = 8

Batch = tuple[bytes, ...]


class VersionIndex:
    """Finds packed versions by name, the escaped form of a key (`packing.name_of`)."""

    __slots__ = ("_bounds", "_chunks", "size")

    def __init__(self) -> None:
        self.size = 0
        self._bounds = [b""]
        """The lower bound of each chunk, as an escaped key, for a binary search."""
        self._chunks: list[Batch] = [()]

    def get(self, name: bytes) -> bytes | None:
        """Return the packed version with this name, or None."""
        return self.find(name)[2]

    def find(self, name: bytes) -> tuple[int, int, bytes | None]:
        """Look up the escaped key `name` in the index, which consists of short sorted tuples
        (chunks).

        Return the number of the chunk and the offset in it where the key belongs, and the key's
        packed version, or None if the key is absent. The position is valid until the index changes.
        """
        number = bisect_right(self._bounds, name) - 1
        chunk = self._chunks[number]
        at = bisect_left(chunk, name)
        return number, at, chunk[at] if at < len(chunk) and chunk[at].startswith(name) else None

    def replace(self, number: int, at: int, packed: bytes) -> None:
        """Replace a key's entry in the index with a newer packed version. `number` and `at` are the
        entry's position, as `find` has returned it."""
        chunk = list(self._chunks[number])
        chunk[at] = packed
        self._chunks[number] = tuple(chunk)

    def insert(self, number: int, at: int, packed: bytes) -> None:
        """Insert a new key's packed version into the index, at the position (`number`, `at`) that
        `find` has returned. If the tuple that holds it becomes too long, split that tuple."""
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
        """Remove a key's entry from the index, at the position (`number`, `at`) that `find` has
        returned. Neighboring tuples of entries are merged if they have become short."""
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
        """Return the index's entries, in batches, for the escaped keys from `low` up to but
        excluding `high`. A `high` of None means no upper bound. Later changes of the index do not
        affect the result."""
        if high is not None and high <= low:
            return []
        last = None if high is None else bisect_right(self._bounds, high)
        found = self._chunks[bisect_right(self._bounds, low) - 1 : last]
        if high is not None:
            found[-1] = found[-1][: bisect_left(found[-1], high)]
        found[0] = found[0][bisect_left(found[0], low) :]
        return found

    def release(self) -> Iterator[None]:
        """Free the index's memory, yielding between steps. It cannot be used afterwards."""
        while self._chunks:
            del self._chunks[-RELEASED_CHUNKS:], self._bounds[-RELEASED_CHUNKS:]
            yield
