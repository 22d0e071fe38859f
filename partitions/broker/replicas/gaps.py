"""Reads past a log's gaps, the runs of batches without records, to the next batch that has some."""

from typing import Final

from partitions.broker.storage import PartitionLog
from partitions.broker.storage.empty_batches import is_one_empty_batch
from partitions.protocol.records import parse_header, split_batches
from raftlog.thresholds import threshold
from raftlog.types import Buffer

GAPS_MAX: Final = 64
"""A replica remembers this many gaps. A reader needs one, while it passes it or waits at it."""
PASSING_BYTES = threshold(128 * 1024, tiny=(200,))
"""A long gap is read in steps of at least this size, however low the reader's limit is."""


class GapReader:
    """Reads a log in which a read has found nothing but empty batches.

    A gap may have any number of batches, in many files and objects, so reading it may take many
    iterations of the event loop. The part that is known to be empty is remembered. An interrupted
    read thus continues where it was, even if only the consumer's next Fetch repeats it.
    """

    __slots__ = ("_ends", "_log", "_snapshot")

    def __init__(self, log: PartitionLog) -> None:
        self._log = log
        self._ends: dict[int, int] = {}
        """The offset after each known gap, by its first offset, the least recently used first."""
        self._snapshot = log.snapshot()
        """The log's snapshot when the gaps were seen. A leader's may bring back compacted
        records."""

    def read(self, offset: int, max_bytes: int, end: int, at_least_one: bool) -> Buffer:
        """Return the first batches with records from `offset` on, or nothing if they do not fit.

        If there are none below `end`, return one empty batch that ends there. May raise WouldBlock.
        """
        start, reached = self._known_gap(offset)
        size = max_bytes if reached == offset else max(max_bytes, PASSING_BYTES)
        is_first_read = True
        while True:
            at = max(offset, min(reached, end - 1))
            found = self._log.read_batches(at, size, end, at_least_one=at_least_one, condenses=True)
            if not is_one_empty_batch(found):
                break
            reached = parse_header(found).next_offset
            self._remember(start, reached)
            if reached >= end:
                break
            if not is_first_read:
                # This raises WouldBlock. The caller's next attempt continues at `reached`.
                self._log.files.pause()
            is_first_read = False
        return found if size == max_bytes else _limited(found, max_bytes, at_least_one)

    def _known_gap(self, offset: int) -> tuple[int, int]:
        """Return the start and end of the known gap that has `offset`, or else `offset` twice."""
        snapshot = self._log.snapshot()
        if snapshot is not self._snapshot:
            self._snapshot = snapshot
            self._ends.clear()
        for start, end in self._ends.items():
            if start <= offset < end:
                return start, end
        return offset, offset

    def _remember(self, start: int, end: int) -> None:
        self._ends[start] = max(end, self._ends.pop(start, end))
        if len(self._ends) > GAPS_MAX:
            del self._ends[next(iter(self._ends))]


def _limited(batches: Buffer, max_bytes: int, at_least_one: bool) -> Buffer:
    """Return the whole batches within `max_bytes`; with `at_least_one`, the first in any case."""
    size = 0
    for header, _ in split_batches(batches):
        if size + header.size > max_bytes and (size or not at_least_one):
            break
        size += header.size
    return bytes(batches[:size])
