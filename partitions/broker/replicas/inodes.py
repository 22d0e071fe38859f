"""Keeps some inodes free by refusing writes in time, as `full_disk` does for bytes.

Any write may begin a log segment, and one request may write to thousands of partitions. So each
write is assumed to create files until it is durable, and the free inodes have been measured again.
New replicas are refused already at twice the reserved number, so that creating a topic with many
partitions does not stop the writes to other topics.
"""

import sys
from collections.abc import Iterable
from typing import Final

from raftlog.volumes import Volume

SEGMENT_FILES: Final = 2
"""A new log segment takes this many inodes: one for its file of records, and one for the `.raft`
file that accompanies it."""


class InodeBudget:
    """Tracks free inodes, so that writes can be refused while a reserve of inodes is still free. Of
    the broker's file systems, it follows the one with the fewest free inodes relative to its
    reserve."""

    def __init__(self) -> None:
        self.free = self.reserve = 0
        """The numbers of free and of reserved inodes are both 0 if no file system limits its
        inodes."""
        self.writes = 0
        """The writes that `DiskGuard` has admitted since the start, each of which may use
        inodes."""
        self.unchecked_until = sys.maxsize
        """Until the count of admitted writes (`writes`) reaches this number, they cannot use up the
        reserved inodes, so the free inodes need not be measured again."""
        self._durable = self._seen = 0
        """`_durable` counts the accepted writes that are durable. `_seen` is the value that it had
        when the free inodes were last measured, so that measurement includes the files of that many
        writes."""

    def update(self, volumes: Iterable[Volume]) -> None:
        """Update the numbers of free and reserved inodes from `volumes`, a new measurement of the
        broker's file systems."""
        limited = [each for each in volumes if each.total_inodes]
        self.free, self.reserve, self.unchecked_until = 0, 0, sys.maxsize
        self._seen = self._durable
        if limited:
            scarcest = min(limited, key=lambda each: each.free_inodes / each.reserved_inodes)
            self.free, self.reserve = scarcest.free_inodes, scarcest.reserved_inodes
            self.unchecked_until = self._seen + (self.free - self.reserve) // (2 * SEGMENT_FILES)

    @property
    def has_unseen_writes(self) -> bool:
        """Whether some accepted writes may have created files since the free inodes were last
        measured, so that the measured number may be too high."""
        return bool(self.reserve) and self.writes > self._seen

    def are_durable(self, writes: int) -> None:
        """Record that the first `writes` writes accepted since the broker started are durable. Any
        files that they created then show in the next measurement of free inodes."""
        self._durable = max(self._durable, writes)

    def is_below(self, share: float) -> bool:
        """Return whether creating one more log segment would leave fewer free inodes than `share`
        times the number that the broker keeps in reserve."""
        return bool(self.reserve) and self.free - SEGMENT_FILES < self.reserve * share

    def admits_write(self, share: float) -> bool:
        """Return whether one more write still leaves `share` times the reserved number of inodes
        free. This assumes the worst case: that every write since the free inodes were last measured
        creates a log segment."""
        unseen = SEGMENT_FILES * (self.writes + 1 - self._seen)
        return not self.reserve or self.free - unseen >= self.reserve * share
