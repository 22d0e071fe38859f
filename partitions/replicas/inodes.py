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
"""A segment has its records and its sidecar."""


class InodeBudget:
    """The inodes of the file system that has the smallest part of its reserve to spare."""

    def __init__(self) -> None:
        self.free = self.reserve = 0
        """Both are 0 if no file system has a limit."""
        self.writes = 0
        """The number of writes that were admitted. The owner counts them."""
        self.unchecked_until = sys.maxsize
        """Until `writes` reaches this number, the reserve is safe without another reading."""
        self._durable = self._seen = 0
        """How many of the writes are durable, and were so at the last reading."""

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
        """Are there writes whose files the last reading may lack?"""
        return bool(self.reserve) and self.writes > self._seen

    def are_durable(self, writes: int) -> None:
        """The files of the first so many writes exist, so the next reading includes them."""
        self._durable = max(self._durable, writes)

    def is_below(self, share: float) -> bool:
        """Would one more segment leave less than this share of the reserve?"""
        return bool(self.reserve) and self.free - SEGMENT_FILES < self.reserve * share

    def admits_write(self, share: float) -> bool:
        """Does this share of the reserve stay free, even if every write begins a segment?"""
        unseen = SEGMENT_FILES * (self.writes + 1 - self._seen)
        return not self.reserve or self.free - unseen >= self.reserve * share
