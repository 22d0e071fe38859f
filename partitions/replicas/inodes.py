"""Keeps a reserve of inodes on a broker's file systems, as `full_disk` does for bytes.

Any write may begin a segment, and one request may write to thousands of partitions. So each write
counts as new files until it is durable, and the file system has been read again. New replicas stop
at twice the reserve, so that a wide topic does not stop the writes to the others.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable
from typing import Final

from raftlog.volumes import Volume

SEGMENT_FILES: Final = 2
"""A new segment takes this many inodes: one for its records, and one for its `.raft` sidecar."""


class InodeBudget:
    """Tracks the free inodes of the broker's file system that has the fewest, relative to its
    reserve."""

    def __init__(self) -> None:
        self.free = self.reserve = 0
        """The numbers of free and of reserved inodes are both 0 if no file system limits its
        inodes."""
        self.writes = 0
        """This is the number of admitted writes. `DiskGuard` increments it."""
        self.unchecked_until = sys.maxsize
        """Until the count of admitted writes (`writes`) reaches this number, they cannot use up the
        reserved inodes, so the free inodes need not be measured again."""
        self._durable = self._seen = 0
        """`_durable` counts the admitted writes that are durable. `_seen` is the value that it had
        when the free inodes were last measured."""

    def update(self, volumes: Iterable[Volume]) -> None:
        """Take a new reading of the file systems."""
        limited = [each for each in volumes if each.total_inodes]
        self.free, self.reserve, self.unchecked_until = 0, 0, sys.maxsize
        self._seen = self._durable
        if limited:
            scarcest = min(limited, key=lambda each: each.free_inodes / each.reserved_inodes)
            self.free, self.reserve = scarcest.free_inodes, scarcest.reserved_inodes
            self.unchecked_until = self._seen + (self.free - self.reserve) // (2 * SEGMENT_FILES)

    @property
    def has_unseen_writes(self) -> bool:
        """Whether some admitted writes may have created files that the last reading of free inodes
        missed."""
        return bool(self.reserve) and self.writes > self._seen

    def are_durable(self, writes: int) -> None:
        """Record that the first `writes` admitted writes are durable, so that the next reading
        includes their files."""
        self._durable = max(self._durable, writes)

    def is_below(self, share: float) -> bool:
        """Return whether one more segment would leave less than `share` times the reserve of inodes
        free."""
        return bool(self.reserve) and self.free - SEGMENT_FILES < self.reserve * share

    def admits_write(self, share: float) -> bool:
        """Return whether `share` times the reserve of inodes stays free after one more write, even
        if every write since the last reading begins a segment."""
        unseen = SEGMENT_FILES * (self.writes + 1 - self._seen)
        return not self.reserve or self.free - unseen >= self.reserve * share
