"""Decides when a payload is written only to its group's own file, with just a reference (a pointer
to those bytes) in the write-ahead log instead of a copy. See `raftlog.wal.references`.

A reference saves writing the bytes twice, but the group's file must then be synced together with
the write-ahead log, and all groups wait for that. So it is chosen where it saves more than it
costs:

- The first PARALLEL_SYNCS files of a sync need an append of `min_bytes` each, the next ones twice
  as much, and so on. Further entries in one of these files cost nothing.
- Syncing a file also writes its earlier unsynced entries, which the write-ahead log has copies of.
  So large appends must be a fair share of the group's bytes.
- While the disk's throughput holds writes back, bytes cost more than syncs, and much smaller
  appends get references too. `throughput_limit` finds out when that is so.
"""

from collections.abc import Callable, Sequence
from typing import TypeGuard

from raftlog.engine.group import Group
from raftlog.engine.throughput_limit import SMALL_APPEND_BYTES, DiskSample, ThroughputLimit
from raftlog.ready import Ready
from raftlog.storage import DirectLog, FileEnd, GroupLog, ReferableLog
from raftlog.thresholds import threshold
from raftlog.types import Entry, EntryKind, Role
from raftlog.wal.wal import WAL_SEGMENT_BYTES, Wal

PARALLEL_SYNCS = threshold(8, tiny=(1, 2))
"""How many groups' files are synced concurrently with the write-ahead log, when that only points to
payloads in them."""
ENTRY_BYTES_MIN = 1024
"""A payload below this size is always copied into the write-ahead log, because a record that points
to it in the group's own file would hardly be shorter."""
BACKLOG_PER_BYTE = 8
"""Writing a large append only to its group's file requires a sync of that file, which also flushes
the earlier unsynced bytes. Each byte of such an append is considered worth flushing this many
earlier ones; with more, it is copied into the write-ahead log."""


class References:
    """Adds new entries to the write-ahead log's next group commit: as copies, or, where that is
    cheaper, as records that only point to the payloads in the group's own file."""

    def __init__(self, wal: Wal, checkpoint: Callable[[Group], None]) -> None:
        self.min_bytes = 0
        """If a group appends at least this much payload at once, the write-ahead log may point to
        the bytes in the group's own file instead of copying them, at the cost of syncing that file.
        0 means that it always copies."""
        self.adapts = False
        """Whether appends below `min_bytes` get references while the disk's throughput is the
        limit."""
        self.limit = ThroughputLimit()
        self._wal = wal
        self._checkpoint = checkpoint
        self._referable: dict[type, bool] = {}
        self._direct: dict[type, bool] = {}

    def synced(self, now_us: int, sync_us: int, is_recycling: bool) -> None:
        """Note that a sync has ended. `sync_us` is the time spent waiting for syncs so far."""
        if self.adapts and self.limit.is_due(now_us, is_recycling):
            wal = self._wal.statistics()
            durable = wal.bytes + wal.referenced_bytes - wal.unsynced_bytes
            self.limit.add(DiskSample(now_us, wal.syncs, sync_us, wal.bytes, durable), is_recycling)

    def stage(self, group: Group, ready: Ready) -> None:
        """Add the new entries in `ready`, a batch of the group's Raft output, to the write-ahead
        log's next group commit.

        If the write-ahead log is only to point to their payloads instead of copying them, they are
        first appended to the group's log files. `group.appended` records that, so that they are not
        appended again.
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
        """Return whether `log` is a ReferableLog. The result is cached by class, because the check
        of a protocol is slow."""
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
        if len(synced) < self.limit.files and size >= SMALL_APPEND_BYTES:
            group.backlog_bytes = 0  # flushing it once is worth all the copies that are saved
            return True
        if size < self.min_bytes * (1 + len(synced) // PARALLEL_SYNCS):
            group.backlog_bytes += size
            return False
        backlog = min(group.backlog_bytes, WAL_SEGMENT_BYTES)  # checkpoints have synced the rest
        group.backlog_bytes = max(0, backlog - BACKLOG_PER_BYTE * size)
        return not group.backlog_bytes

    def _has_checkpoint(self, group: Group) -> bool:
        """Return whether the write-ahead log has a checkpoint of the group's own files, and request
        one if not.

        Until it has, payloads must be copied into the write-ahead log. Without a checkpoint,
        recovery rebuilds the group's log from all its entries, and could not follow pointers into
        files that have been deleted from the log's start.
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
