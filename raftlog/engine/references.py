"""Decides which entries are written only to their group's file; see `raftlog.wal.references`.

A reference saves writing the bytes again, and costs a sync of one more file, for which all groups
wait. So it is chosen where it saves more than it costs:

- The first PARALLEL_SYNCS files of a sync need `min_bytes` each, the next ones twice as much, and
  so on. Further entries in one of these files cost nothing.
- The sync also writes what the file got before without references, so large appends must be a fair
  share of the group's bytes.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeGuard

from raftlog.engine.group import Group
from raftlog.ready import Ready
from raftlog.storage import DirectLog, FileEnd, GroupLog, ReferableLog
from raftlog.thresholds import threshold
from raftlog.types import Entry, EntryKind, Role
from raftlog.wal.wal import WAL_SEGMENT_BYTES, Wal

PARALLEL_SYNCS = threshold(8, tiny=(1, 2))
"""A host syncs this many groups' files concurrently, in addition to the write-ahead log."""
ENTRY_BYTES_MIN = 1024
"""A smaller payload is copied into the write-ahead log, because it is hardly longer than a
reference."""
BACKLOG_PER_BYTE = 8
"""Each byte of a large append justifies syncing this many earlier unsynced bytes of the same
file."""


class References:
    """Stages new entries in the write-ahead log: as copies, or, where that is cheaper, as
    references to the group's own file."""

    def __init__(self, wal: Wal, checkpoint: Callable[[Group], None]) -> None:
        self.min_bytes = 0
        """A group must append at least this much payload in one pass to be worth a sync of its own
        file. 0 turns references off."""
        self._wal = wal
        self._checkpoint = checkpoint
        self._referable: dict[type, bool] = {}
        self._direct: dict[type, bool] = {}

    def stage(self, group: Group, ready: Ready) -> None:
        """Stage a Ready's entries in the write-ahead log.

        To be staged as references, they are first appended to the group's log. `group.appended`
        then keeps the engine from appending them again.
        """
        entries, end = ready.entries, None
        if self.min_bytes and self._pays(group, ready):
            log = group.log
            if self._is_referable(log) and self._has_checkpoint(group):
                # A leader's consumers and lagging followers read what it has just written.
                if group.node.role is Role.FOLLOWER and self._is_direct(log):
                    log.append_direct(entries)
                else:
                    log.append(entries)
                group.appended = ready.number
                end = log.pin_end()
        if end is None:
            self._wal.stage_entries(group.id, entries)
        else:
            self._wal.stage_references(group.id, entries, end.file, self._positions(entries, end))

    def _is_referable(self, log: GroupLog) -> TypeGuard[ReferableLog]:
        """Return whether `log` is a ReferableLog. The result is cached by class, because on Python
        3.11 the check takes as long as an append."""
        if type(log) not in self._referable:
            self._referable[type(log)] = isinstance(log, ReferableLog)
        return self._referable[type(log)]

    def _is_direct(self, log: ReferableLog) -> TypeGuard[DirectLog]:
        if type(log) not in self._direct:
            self._direct[type(log)] = isinstance(log, DirectLog)
        return self._direct[type(log)]

    def _pays(self, group: Group, ready: Ready) -> bool:
        size = 0
        for entry in ready.entries:
            size += len(entry.payload)
        synced = self._wal.references.groups
        if ready.truncate_from or ready.snapshot is not None or not group.pause.is_running:
            return False  # the log is cut later
        if group.id in synced:
            return size >= min(self.min_bytes, ENTRY_BYTES_MIN)
        if size < self.min_bytes * (1 + len(synced) // PARALLEL_SYNCS):
            group.backlog_bytes += size
            return False
        backlog = min(group.backlog_bytes, WAL_SEGMENT_BYTES)  # checkpoints have synced the rest
        group.backlog_bytes = max(0, backlog - BACKLOG_PER_BYTE * size)
        return not group.backlog_bytes

    def _has_checkpoint(self, group: Group) -> bool:
        """Return whether the group has a checkpoint, and request one if not.

        References need one. Without it, a start creates the log anew and needs all its entries,
        even those whose files a trim has removed.
        """
        if self._wal.has_checkpoint(group.id):
            return True
        if not group.checkpoint_requested:
            group.checkpoint_requested = True
            self._checkpoint(group)
        return False

    def _positions(self, entries: Sequence[Entry], end: FileEnd) -> dict[int, int]:
        positions, position = {}, end.size
        least = min(self.min_bytes, ENTRY_BYTES_MIN)
        for entry in reversed(entries):
            if entry.index >= end.first_index and entry.kind is EntryKind.DATA:
                position -= len(entry.payload)
                if len(entry.payload) >= least:
                    positions[entry.index] = position
        return positions
