"""Finds the changes of a range of keys in the history, for watches that are behind.

The history is in the order of writes. The first watch that needs a block of it sorts that block by
key, and all later ones only search it. The index is not part of the replicated state.
"""

from bisect import bisect_left
from itertools import chain
from typing import Final

from metadata.store.state.index import Batch
from metadata.store.state.packing import name_in
from metadata.store.state.versions import Versions

BLOCK_VERSIONS: Final = 512
BLOCKS_AT_ONCE_MAX: Final = 256
"""One search looks into at most this many blocks, and sorts at most one."""


class HistoryIndex:
    """Blocks of versions with consecutive sequence numbers, each sorted by key."""

    def __init__(self, versions: Versions) -> None:
        self._versions = versions
        self._blocks: dict[int, Batch] = {}
        """By the first sequence number."""

    def search(self, low: bytes, high: bytes | None, start: int) -> tuple[list[bytes], int]:
        """Search the versions from number `start` on for the names from `low` to before `high`.

        Return the first few, perhaps with some from before `start`, and the number before which the
        search has stopped.
        """
        stop = start - start % BLOCK_VERSIONS
        for _ in range(BLOCKS_AT_ONCE_MAX):
            first, stop = stop, stop + BLOCK_VERSIONS
            if stop > self._versions.next:  # This block still grows.
                stop = self._versions.next
                rest = chain.from_iterable(self._versions.between(max(first, start), stop))
                return [each for each in rest if low <= each and (not high or each < high)], stop
            is_new = first not in self._blocks
            if is_new:
                unsorted = chain.from_iterable(self._versions.between(max(first, 1), stop))
                self._blocks[first] = tuple(sorted(unsorted, key=name_in))
            block = self._blocks[first]
            found = block[bisect_left(block, low) : bisect_left(block, high) if high else None]
            if found or is_new:
                return list(found), stop
        return [], stop

    def forget(self, before: int) -> None:
        """Drop the blocks with versions below this number, so that these can be freed."""
        self._blocks = {first: block for first, block in self._blocks.items() if first >= before}
