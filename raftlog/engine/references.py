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
  appends get references too. `ThroughputLimit` finds out when that is so.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple, TypeGuard

from raftlog.engine.group import Group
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
SMALL_APPEND_BYTES = 8 * 1024
SMALL_APPEND_FILES = threshold(64, tiny=(2, 8))
"""While the disk's throughput is the limit, an append of `SMALL_APPEND_BYTES` gets a reference, in
up to this many files per sync. A smaller one saves nothing, because the sync rewrites the file's
last page and its inode."""
TRIAL_FILES = 4
"""A trial of references begins with so few files per sync, because on a disk without spare IOPS
each one delays all writes."""

SAMPLE_US = threshold(1_000_000, tiny=(20_000, 200_000))
"""The least time between two samples of the disk's counters."""
BUSY_SHARE = 0.75
SLOW_SYNC_US = 8_000
"""The disk is saturated if syncs run for `BUSY_SHARE` of the time, and take this long on average.
Under group commit, even a fast disk is nearly always syncing."""
SPEEDUP_MAX = 2.25
"""References can about double the write rate. More than this means that the disk is faster now."""
SYNC_GROWTH_MAX = 6
"""If syncs take this many times as long as with copies, references count as a total loss. The rate
need not show it: a replica that the others outrun keeps up with fewer, larger syncs."""
SLOWDOWN = 0.8
"""Below this fraction of the rate with copies, references get no further files."""
COLLAPSE = 0.5
"""Below this fraction of the rate with copies, references stop unless they have gains to spend."""
CREDIT_FIRST = 2.0
CREDIT_MAX = 6.0
"""How far references may fall behind the rate with copies, at first and at most, in sample
intervals. The first syncs are slow because they also flush earlier writes."""
BACKOFF_MIN = 5
"""The first wait after references have not paid, in sample intervals. It is short, because noise
can end a trial too, and a replica that still copies falls behind those that have switched."""
DECISION_AGE_MAX = 600
"""After this many sample intervals, the other way is measured again: load and disk may change."""


class DiskSample(NamedTuple):
    """The write-ahead log's running totals at the end of a sync."""

    time_us: int
    syncs: int
    sync_us: int
    copied_bytes: int
    """The bytes written to the write-ahead log itself."""
    durable_bytes: int
    """The bytes made durable, as copies or by reference."""


def _rate(start: DiskSample, end: DiskSample) -> float:
    return (end.durable_bytes - start.durable_bytes) / (end.time_us - start.time_us)


def _mean_sync_us(start: DiskSample, end: DiskSample) -> float:
    return (end.sync_us - start.sync_us) / max(1, end.syncs - start.syncs)


def _shifted(sample: DiskSample, start: DiskSample, end: DiskSample) -> DiskSample:
    """Advance `sample` by all that happened from `start` to `end`, which then counts in no rate."""
    totals = zip(sample, start, end, strict=True)
    return DiskSample(*[total + after - before for total, before, after in totals])


def _is_saturated(start: DiskSample, end: DiskSample) -> bool:
    is_busy = end.sync_us - start.sync_us >= BUSY_SHARE * (end.time_us - start.time_us)
    return is_busy and _mean_sync_us(start, end) >= SLOW_SYNC_US


class ThroughputLimit:
    """Finds out whether the disk's throughput limits writes, so that small appends need references.

    A disk that has run out of IOPS has the same slow syncs, but references make it several times
    slower. Only trying tells the two apart. So when the disk is saturated, the write rate is noted
    as the baseline, and references are used for as long as they keep up with it. They need not
    raise it, since the other replicas' disks may hold it down. Nor need the disk stay saturated:
    references that relieve it would then switch themselves off.

    The baseline leaves out the times when the write-ahead log is being recycled. That syncs the
    files of all groups, and so saturates a disk that lacks only IOPS. A trial would then add syncs
    at the worst moment, and be compared with a rate that is too low.
    """

    def __init__(self) -> None:
        self.files = 0
        """In how many files per sync small appends get references now. It doubles with each sample
        in which the rate holds up."""
        self._samples: list[DiskSample] = []
        """The last three samples, none from before the last switch."""
        self._recycling_since: DiskSample | None = None
        self._baseline = self._baseline_sync_us = 0.0
        self._credit = 0.0
        self._backoff = BACKOFF_MIN
        self._expires_us = 0
        self._retry_us: int | None = None

    def is_due(self, now_us: int, is_recycling: bool) -> bool:
        """Return whether `add` needs a sample: once per interval, and around each recycling."""
        if is_recycling and not self.files:
            return self._recycling_since is None
        return self._recycling_since is not None or self._has_interval_passed(now_us)

    def add(self, sample: DiskSample, is_recycling: bool) -> None:
        """Update `files` with a sample that is due."""
        if is_recycling and not self.files:
            self._recycling_since = sample
            return
        if (since := self._recycling_since) is not None:
            self._recycling_since = None
            self._samples = [_shifted(each, since, sample) for each in self._samples]
        if self._has_interval_passed(sample.time_us):
            self._decide(sample)

    def _has_interval_passed(self, now_us: int) -> bool:
        return not self._samples or now_us - self._samples[-1].time_us >= SAMPLE_US

    def _decide(self, sample: DiskSample) -> None:
        samples = self._samples = [*self._samples[-2:], sample]
        if self.files:
            if not self._still_pays(samples[0], samples[-2], sample):
                self.files, self._samples = 0, [sample]
            elif self._speedup(samples[-2], sample) >= SLOWDOWN:
                self.files = min(2 * self.files, SMALL_APPEND_FILES)
        elif len(samples) == 3 and self._is_worth_trying(samples[0], samples[1], sample):
            self.files, self._samples = min(TRIAL_FILES, SMALL_APPEND_FILES), [sample]
            self._baseline, self._credit = _rate(samples[0], sample), CREDIT_FIRST
            self._baseline_sync_us = _mean_sync_us(samples[1], sample)
            self._expires_us = sample.time_us + DECISION_AGE_MAX * SAMPLE_US

    def _is_worth_trying(self, first: DiskSample, previous: DiskSample, last: DiskSample) -> bool:
        if self._retry_us is not None and last.time_us < self._retry_us:
            return False
        # If a sync carries only a few small appends, it is not their bytes that make it slow.
        least_bytes = 4 * SMALL_APPEND_BYTES * (last.syncs - first.syncs)
        if last.copied_bytes - first.copied_bytes < least_bytes or not _rate(first, last):
            return False
        return _is_saturated(first, previous) and _is_saturated(previous, last)

    def _speedup(self, start: DiskSample, end: DiskSample) -> float:
        if _mean_sync_us(start, end) > SYNC_GROWTH_MAX * self._baseline_sync_us:
            return 0.0
        return _rate(start, end) / self._baseline

    def _still_pays(self, first: DiskSample, previous: DiskSample, last: DiskSample) -> bool:
        """Add the last interval's gain or loss to the credit, and return whether to go on."""
        speedup = self._speedup(previous, last)
        self._credit += (speedup - 1) * (last.time_us - previous.time_us) / SAMPLE_US
        if self._credit >= CREDIT_MAX:
            self._credit, self._backoff = CREDIT_MAX, BACKOFF_MIN
        has_collapsed = speedup < COLLAPSE
        if self._credit < 0 or (has_collapsed and self._credit < CREDIT_FIRST):
            has_load_ended = has_collapsed and not _is_saturated(previous, last)
            if not has_load_ended:
                self._retry_us = last.time_us + self._backoff * SAMPLE_US
                self._backoff = min(4 * self._backoff, DECISION_AGE_MAX)
            return False
        is_disk_faster = _rate(first, last) > SPEEDUP_MAX * self._baseline
        return not is_disk_faster and last.time_us < self._expires_us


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
