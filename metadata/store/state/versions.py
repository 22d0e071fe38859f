"""All versions of all keys, in memory, each packed into one bytes object.

The versions are stored in many short tuples, because one large dictionary or list would pause the
event loop when it grows or when the garbage collector scans it.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from typing import Final

from metadata.store.state.index import Batch
from metadata.store.state.packing import cost_of

CHUNK_MAX: Final = 56


class Versions:
    """Packed versions by sequence number: from 1, in the order of their writes."""

    __slots__ = ("_chunks", "_firsts", "_frozen", "_numbers", "_tail", "_tail_first", "next")

    def __init__(self) -> None:
        self.next = 1
        self._chunks: list[Batch] = []
        self._numbers: list[Sequence[int]] = []
        """The sequence numbers of the versions in each chunk."""
        self._firsts = array("Q")
        """The lowest sequence number that belongs to each chunk, for a binary search."""
        self._tail: list[bytes] = []
        """The newest versions, with consecutive numbers. At CHUNK_MAX they become a tuple, and a
        new list begins."""
        self._tail_first = 1
        self._frozen: Versions | None = None

    def add(self, packed: bytes) -> None:
        """Append a packed version of a key. It gets the sequence number `self.next`, which then
        rises by one."""
        self._tail.append(packed)
        self.next += 1
        if len(self._tail) == CHUNK_MAX:
            self._seal()

    def _seal(self) -> None:
        self._chunks.append(tuple(self._tail))
        self._numbers.append(range(self._tail_first, self.next))
        self._firsts.append(self._tail_first)
        self._tail, self._tail_first, self._frozen = [], self.next, None

    def get(self, number: int) -> bytes | None:
        """Return the packed version of a key that has this sequence number, or None if it was
        removed or `number` is 0. The number must have been assigned already."""
        if number >= self._tail_first:
            return self._tail[number - self._tail_first]
        chunk = bisect_right(self._firsts, number) - 1
        if chunk < 0:
            return None
        numbers = self._numbers[chunk]
        at = number - numbers.start if type(numbers) is range else bisect_left(numbers, number)
        return self._chunks[chunk][at] if at < len(numbers) and numbers[at] == number else None

    def between(self, start: int, stop: int) -> list[Batch]:
        """Return the versions with numbers from `start` to before `stop`. Later changes do not
        affect the result."""
        tail = self._tail_first
        if start >= tail:
            return [tuple(self._tail[start - tail : stop - tail])]
        first = max(0, bisect_right(self._firsts, start) - 1)
        found = self._chunks[first : bisect_left(self._firsts, stop)]
        if found:
            found[-1] = found[-1][: bisect_left(self._numbers[first + len(found) - 1], stop)]
            found[0] = found[0][bisect_left(self._numbers[first], start) :]
        if stop > tail:
            found.append(tuple(self._tail[: stop - tail]))
        return found

    def remove(self, numbers: list[int]) -> list[bytes]:
        """Remove the versions with these sorted numbers, and return those that still existed."""
        if numbers and numbers[-1] >= self._tail_first:
            self._seal()
        self._frozen, removed, end = None, list[bytes](), len(numbers)
        while end and (chunk := bisect_right(self._firsts, numbers[end - 1]) - 1) >= 0:
            start = bisect_left(numbers, self._firsts[chunk], 0, end)
            own, versions = array("Q", self._numbers[chunk]), list(self._chunks[chunk])
            for number in numbers[start:end]:
                at = bisect_left(own, number)
                if at < len(own) and own[at] == number:
                    del own[at]
                    removed.append(versions.pop(at))
            self._store(chunk, own, tuple(versions))
            end = start
        return removed

    def _store(self, chunk: int, numbers: array[int], versions: Batch) -> None:
        """Replace the tuple of key versions at index `chunk`, and merge it with its neighbors if
        they are short. `numbers` are the sequence numbers of `versions`."""
        if versions:
            self._chunks[chunk], self._numbers[chunk] = versions, numbers
            self._merge(chunk + 1)
        else:
            del self._chunks[chunk], self._numbers[chunk], self._firsts[chunk]
        self._merge(chunk)

    def _merge(self, right: int) -> None:
        chunks, numbers, left = self._chunks, self._numbers, right - 1
        if 0 < right < len(chunks) and len(chunks[left]) + len(chunks[right]) <= CHUNK_MAX:
            chunks[left] += chunks[right]
            numbers[left] = array("Q", [*numbers[left], *numbers[right]])
            del chunks[right], numbers[right], self._firsts[right]

    def frozen(self) -> Versions:
        """Return a read-only copy, which keeps the current versions even if they are removed
        here."""
        if self._frozen is None:
            copy = self._frozen = Versions()
            copy._chunks, copy._numbers = self._chunks[:], self._numbers[:]
            copy._firsts, copy._tail, copy._tail_first = (
                self._firsts[:],
                self._tail,
                self._tail_first,
            )
        return self._frozen

    def release(self) -> Iterator[int]:
        """Free all versions in steps, and yield how many bytes of the quota each step frees. This
        object cannot be used afterwards."""
        self._frozen = None
        while self._chunks:
            del self._numbers[-1]
            yield sum(map(cost_of, self._chunks.pop()))
