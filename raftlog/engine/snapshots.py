"""Takes, sends and receives snapshots of an in-memory state over a `SegmentLog`.

The loop keeps running while a snapshot is taken. Its parts are collected over many turns, and
written in batches on the background thread, next to the existing snapshot. Compacting the log is a
separate step: the log is kept until all reachable followers have passed the snapshot, or the next
one is due. So a follower that is a little behind gets entries, and only one that was away gets the
snapshot. The log holds at most the entries of two snapshots, plus those that arrived while one was
taken.

After a large snapshot, the next one is not due before the log has grown by a part of its size. So
the work for snapshots is proportional to the entries, whatever the size of the state.

A snapshot can be interrupted:

- The leader's snapshot is installed: the one under way is dropped, even if it is written.
- The group is removed or goes offline, the engine stops, or the process ends: the file is left over
  until it is overwritten or the log is opened again. It gets its final name only when the log is
  compacted.
- The disk is full, or the state cannot be saved: the log is not compacted, and the next snapshot is
  attempted when it is due.
"""

from collections.abc import Callable, Iterator
from functools import partial

from raftlog.disk.segment_log import SegmentLog
from raftlog.disk.snapshot_file import SnapshotDiskFull, SnapshotWriter
from raftlog.engine.engine import Engine
from raftlog.engine.group import Group
from raftlog.errors import CannotSave, CorruptLog
from raftlog.logs import get_logger
from raftlog.types import SnapshotMeta

log = get_logger()

SNAPSHOT_BYTES_MAX = 1024 * 1024 * 1024
"""A snapshot that is received into memory may have at most this size."""
PAUSE_US = 1_000
"""A state machine is serialized for a snapshot one part at a time. After each part, the event loop
gets this long for other work."""
BATCH_BYTES = 1024 * 1024
"""A snapshot's parts are written in batches of this size. One batch is collected while another is
written."""
LEAD = 4
"""While a large snapshot is being taken, the state is serialized at least this many times as fast
as new commands are applied, in bytes. Until it is done, the old values that those commands replace
must stay in memory."""
HURRY_US = 8_000
"""If serializing a snapshot falls behind the commands being applied, it may block the event loop
for up to this long at a time to catch up. If that is not enough, a `StepwiseMachine` delays its
commands."""
LARGE_BYTES = 16 * 1024 * 1024
GROWTH = 0.5
"""After a snapshot of `LARGE_BYTES` or more, the log must grow by this fraction of the snapshot's
size before the next one is due."""
GROWTH_WHILE_SENT = 2.0
SENT_US = 30_000_000
"""For this long after a snapshot chunk was sent to a follower, the log must grow by
`GROWTH_WHILE_SENT` times the snapshot's size before a new one is taken, because that would restart
the follower's transfer. This holds for small snapshots too: they may be due more often than a slow
link can carry one."""
AHEAD_BYTES = 4 * 1024 * 1024
"""A large snapshot is read this far ahead of a follower, on the background thread."""
ENTRY_BYTES = 1024
"""In deciding whether the log has grown enough for a new snapshot, each entry counts as this many
bytes in addition to its payload, for the time it takes to replay it."""


class _PendingSnapshot:
    """Holds a snapshot that is still being collected from the state machine or written to disk."""

    __slots__ = ("batch", "batch_bytes", "collected_bytes", "parts", "stalled", "writer", "writing")

    def __init__(self, writer: SnapshotWriter) -> None:
        self.writer = writer
        self.parts: Iterator[bytes] | None = None
        """The pieces of the serialized state that are still to be added; None once all have
        been."""
        self.batch: list[bytes] = []
        self.batch_bytes = self.collected_bytes = 0
        self.writing = False
        self.stalled = False
        """True while the next batch of data is full, and waits for the previous one to be
        written."""


class SnapshotScheduler:
    """Decides when to take a snapshot and when to compact the log, and reads the snapshot for
    followers."""

    def __init__(
        self,
        save: Callable[[], bytes | Iterator[bytes]],
        *,
        max_entries: int,
        max_bytes: int,
    ) -> None:
        """`save()` returns the state machine's serialized state, whole or in parts. After
        construction, call `adopt` with the Raft log, and then `start`.

        A snapshot is due after `max_entries` entries or `max_bytes` bytes of payloads.
        """
        self._save = save
        self._max_entries = max_entries
        self._max_bytes = max_bytes
        self._last = 0
        """The newest snapshot, or the last attempt to take one, was at this index."""
        self._unsaved_bytes = 0
        self._size = 0
        """Of the newest snapshot, in bytes."""
        self._sent_until_us = 0
        self._pending: _PendingSnapshot | None = None
        self._written: SnapshotMeta | None = None
        """A snapshot that is durable, but up to which the log has not been compacted yet."""
        self._log: SegmentLog
        self._engine: Engine
        self._group: Group
        self.free_bytes_min: Callable[[], int] = lambda: 0
        self.failed = ""
        """Why the last snapshot failed; empty if it succeeded."""

    def adopt(self, log: SegmentLog) -> None:
        """Use `log` from now on, and take its snapshot as the latest one. The state machine must
        have been restored from that snapshot."""
        self._log, self._last = log, log.snapshot().position.index
        self._size = log.snapshot_size()

    def start(self, engine: Engine, group: Group) -> None:
        """Attach the scheduler to the engine and the group, which is now running."""
        self._engine, self._group = engine, group

    def applied(self, payload_bytes: int) -> None:
        """Count the payload of an applied entry towards the size at which the next snapshot is
        due."""
        self._unsaved_bytes += payload_bytes

    def update(self, index: int) -> None:
        """Take a snapshot or compact the log if either is due, now that the state includes all
        entries up to `index`."""
        due = self._is_due(index)
        if self._written is not None and (due or self._all_passed(self._written)):
            self._cut(self._written)
        if due and self._pending is None:
            self._take(index)

    def hasten(self, wanted: int, index: int) -> bool:
        """Take a snapshot and compact the log early, so that the log starts at index `wanted` or
        later. `index` is the last applied entry.

        The snapshot is written in the background, so call this repeatedly until it returns True.
        """
        if not self._engine.runs(self._group):
            return True
        if self._written is not None:
            self._cut(self._written)
        if self._pending is None and self._last < wanted:
            self._take(index)
        if self._pending is not None:
            return False
        self._engine.checkpoint(self._group)  # without any, a restart begins an empty log
        return True

    def _is_due(self, index: int) -> bool:
        entries = index - self._last
        if entries < self._max_entries and self._unsaved_bytes < self._max_bytes:
            return False
        grown_bytes = self._unsaved_bytes + entries * ENTRY_BYTES
        if self._now_us() < self._sent_until_us:
            return grown_bytes >= self._size * GROWTH_WHILE_SENT
        return self._size < LARGE_BYTES or grown_bytes >= self._size * GROWTH

    def _now_us(self) -> int:
        return self._engine.reactor.now_us()

    def _take(self, index: int) -> None:
        meta = SnapshotMeta(self._log.position(index), self._group.node.configuration_at(index))
        pending = _PendingSnapshot(self._log.snapshot_writer(meta))
        self._pending, self._last, self._unsaved_bytes = pending, index, 0
        try:
            state = self._save()
        except CannotSave as error:
            self._give_up(error)
            return
        if isinstance(state, bytes):
            pending.batch.append(state)
            self._write(pending)
        else:
            pending.parts = state
            self._collect(pending)  # now: the first part captures the state

    def _give_up(self, error: CannotSave) -> None:
        self._pending, self.failed = None, str(error)
        log.error("no snapshot was taken, and the log grows", reason=str(error))

    def _collect(self, pending: _PendingSnapshot) -> None:
        if not self._goes_on(pending):
            return
        try:
            self._fill(pending)
        except CannotSave as error:
            self._give_up(error)
            return
        if pending.parts is not None and pending.batch_bytes < BATCH_BYTES:
            self._collect_later(pending)
        elif pending.writing:
            pending.stalled = True
        else:
            self._write(pending)

    def _fill(self, pending: _PendingSnapshot) -> None:
        """Serialize the next part of the state into the snapshot's write buffer. Serialize several
        if the snapshot is falling behind the commands that are applied meanwhile."""
        assert pending.parts is not None
        until_us = self._now_us() + HURRY_US
        for part in pending.parts:
            pending.batch.append(part)
            pending.batch_bytes += len(part)
            pending.collected_bytes += len(part)
            leads = self._size < LARGE_BYTES or pending.collected_bytes > LEAD * self._unsaved_bytes
            if leads or pending.batch_bytes >= 2 * BATCH_BYTES or self._now_us() >= until_us:
                return
        pending.parts = None

    def _collect_later(self, pending: _PendingSnapshot) -> None:
        self._engine.reactor.call_at(self._now_us() + PAUSE_US, partial(self._collect, pending))

    def _goes_on(self, pending: _PendingSnapshot) -> bool:
        return self._pending is pending and self._engine.runs(self._group)

    def _write(self, pending: _PendingSnapshot) -> None:
        last = pending.parts is None
        pending.writer.free_bytes_min = self.free_bytes_min()
        job = partial(pending.writer.write, pending.batch, last=last)
        pending.batch, pending.batch_bytes = [], 0
        pending.writing, pending.stalled = True, False
        self._engine.reactor.offload(job, partial(self._wrote, pending, last), background=True)
        if not last:
            self._collect_later(pending)

    def _wrote(self, pending: _PendingSnapshot, last: bool, error: BaseException | None) -> None:
        if isinstance(error, CorruptLog):
            self._group.take_offline(str(error))
            return
        if error is not None and not isinstance(error, SnapshotDiskFull):
            raise error  # ends the process, even if this snapshot is no longer needed
        if not self._goes_on(pending):
            return
        pending.writing = False
        if error is not None:
            self._pending, self.failed = None, str(error)
        elif last:
            self._pending, self.failed, self._size = None, "", pending.writer.data_bytes
            meta = self._written = pending.writer.meta
            if self._all_passed(meta):
                self._cut(meta)
        elif pending.stalled:
            self._write(pending)

    def _all_passed(self, meta: SnapshotMeta) -> bool:
        return self._group.node.slowest_live_match >= meta.position.index

    def _cut(self, meta: SnapshotMeta) -> None:
        self._written = None
        # Entries are deleted only here, when the snapshot that replaces them is durable.
        self._log.compact(meta)
        self._release()
        self._group.node.snapshot_taken(meta)

    def _release(self) -> None:
        self._engine.reactor.offload(self._log.release_job(), _released, background=True)

    def read(self, cursor: int, max_bytes: int) -> tuple[SnapshotMeta, bytes, bool]:
        """Return a chunk of the newest snapshot, as `Application.read_snapshot` does. Raises
        CorruptLog.

        The last chunk is returned only if all before it were intact. So a follower never installs a
        snapshot that has changed on the disk.
        """
        self._sent_until_us = self._now_us() + SENT_US
        if self._size >= LARGE_BYTES and not cursor % AHEAD_BYTES:
            job = self._log.read_ahead_job(cursor + AHEAD_BYTES, AHEAD_BYTES)
            self._engine.reactor.offload(job, _released, background=True)
        return self._log.read_snapshot(cursor, max_bytes)

    @property
    def under_way(self) -> bool:
        """Return whether a snapshot is being collected or written."""
        return self._pending is not None

    @property
    def lags(self) -> bool:
        """Return whether applying commands should pause, because a large snapshot is being
        serialized too slowly: the old values that the commands replace would pile up in memory."""
        pending = self._pending
        if pending is None or pending.parts is None or self._size < LARGE_BYTES:
            return False
        return (LEAD - 1) * (self._unsaved_bytes - BATCH_BYTES) > pending.collected_bytes

    def forget(self) -> None:
        """Drop the snapshot under way, because a newer one is about to replace the state."""
        self._pending = self._written = None

    def install(self, meta: SnapshotMeta, data: bytes | SnapshotWriter) -> None:
        """Durably replace the log by a snapshot from the leader. The caller replaces the state."""
        self._log.install(meta, data)
        self._release()
        self._last, self._unsaved_bytes = meta.position.index, 0
        self._size = self._log.snapshot_size()


def _released(error: BaseException | None) -> None:
    if error is not None:
        raise error


class BufferedSnapshot:
    """Buffers a received snapshot in memory until it is complete. It implements `SnapshotSink`."""

    def __init__(self, meta: SnapshotMeta, install: Callable[[SnapshotMeta, bytes], None]) -> None:
        """`install(meta, data)` is called with the complete snapshot. It must durably replace
        the state machine's state and its Raft log, and raise ValueError for bytes that it cannot
        read."""
        self._meta = meta
        self._install = install
        self._data = bytearray()

    def write(self, cursor: int, data: bytes) -> None:
        """Add the chunk `data` to the snapshot being received, at byte `cursor`. A repeated chunk
        overwrites the same bytes. Raises ValueError for a gap, or if the snapshot is too large."""
        if cursor + len(data) > SNAPSHOT_BYTES_MAX:
            raise ValueError(f"the snapshot is larger than the limit of {SNAPSHOT_BYTES_MAX} bytes")
        if cursor > len(self._data):
            raise ValueError(
                f"snapshot chunk at byte {cursor} does not follow {len(self._data)} bytes received"
            )
        self._data[cursor : cursor + len(data)] = data

    def install(self) -> None:
        """Durably replace the state machine's state and its log by the snapshot that was
        received."""
        self._install(self._meta, bytes(self._data))
