"""Changes at the start of a log: retention, trims, compaction, snapshots."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from partitions.storage import reading, retention
from partitions.storage.compaction.adoption import Compactable, find_compactable, matches
from partitions.storage.compaction.job import CompactedSegment, CompactionJob
from partitions.storage.compaction.stream import SnapshotStream
from partitions.storage.log.appending import GrowingLog
from partitions.storage.log.saved_states import StatesScan
from partitions.storage.recovery import installed_log
from partitions.storage.segment import Segment
from partitions.storage.snapshot_install import SnapshotReceiver
from partitions.storage.snapshot_manifest import (
    Manifest,
    encode_manifest,
)
from partitions.storage.states.log_states import StatesSnapshot
from partitions.storage.states.transactions import AbortedTransaction
from raftlog.types import (
    LogPosition,
    SnapshotMeta,
)

ABORTED_PER_TURN = 2000


class TrimmedLog(GrowingLog):
    """A log whose start moves."""

    __slots__ = ()

    @property
    def has_garbage(self) -> bool:
        """Are there files on disk that the next `sync_job` removes?"""
        return bool(self._garbage or self.compacted.garbage())

    # --- the log start

    def retention_target(self, now_ms: int, high_watermark: int) -> int | None:
        """The log start after retention by age and size, to propose as a trim; None for no
        change."""
        return retention.retention_target(
            self.batch_files(), self.config, self.log_start_offset, now_ms, high_watermark
        )

    def committed(self, index: int, offset: int) -> None:
        """Everything up to entry `index`, below `offset`, is committed: carry out trims."""
        first_control = self.states.controls.first_index
        for at, log_start_offset in self.states.committed(index, offset):
            self.apply_trim(log_start_offset, at)
        if 0 < first_control <= index:
            for segment in reversed(self._segments):
                if segment.last_index < first_control:
                    break
                segment.tables.committed(index)

    def apply_trim(self, offset: int, applied_index: int | None = None) -> None:
        """Apply a committed trim: move the log start up, at most to the end.

        Segments completely below it and up to `applied_index` (committed entries) are removed from
        the log at once, and from the disk with the next `sync_job`. Without `applied_index`, only
        segments that end with a data entry are removed: a trim implies that it is committed.
        """
        end = self._segments[-1].end_offset
        self.log_start_offset = max(self.log_start_offset, min(offset, end))
        if self.compacted.drop_below(self.log_start_offset):
            self._manifest = None
        active = self._segments[-1]
        if active.size and self._superfluous(active, applied_index) and self.sync.may_create():
            self._roll()
        dropped = 0
        for segment in self._segments[:-1]:
            if not self._superfluous(segment, applied_index):
                break
            dropped += 1
        if dropped:
            self._drop(dropped)

    def _superfluous(self, segment: Segment, applied_index: int | None) -> bool:
        if segment.end_offset > self.log_start_offset:
            return False
        if applied_index is None:
            return next(segment.tables.zeros(segment.last_index)) is None
        return segment.last_index <= applied_index

    def _drop(self, count: int) -> None:
        last = self._segments[count - 1]
        position = LogPosition(last.last_index, self.term(last.last_index), last.end_offset)
        self._meta = SnapshotMeta(position, self._configuration_at(position.index))
        self._garbage += self._segments[:count]
        del self._segments[:count]
        self.catalog.dropped(position.offset)
        self._runs.rebase(position)
        self._configurations = [at for at in self._configurations if at[0] > position.index]
        self._manifest = None

    # --- compaction

    def roll(self) -> None:
        """Begin a new segment, so that all entries up to now can be compacted."""
        if self._segments[-1].size:
            self._roll()

    @property
    def begins_without_time(self) -> bool:
        """Has the newest segment's first batch no timestamp? Appends do not close it by age."""
        return self._segments[-1].first_timestamp < 0 < self._segments[-1].size

    def roll_after(self, age_ms: int, now_ms: int) -> None:
        """The same if the segment's first batch is older than `age_ms`: without new batches, no
        append would do it. Clients may send old timestamps, so it happens ten times in `age_ms` at
        most."""
        active = self._segments[-1]
        is_old = active.size and active.began_ms(now_ms) < now_ms - age_ms
        if is_old and now_ms - self._rolled_ms >= age_ms // 10:
            self._rolled_ms = now_ms
            self._roll()

    def compactable(self, index: int, end_offset: int, newest_ms: int) -> Compactable:
        """What a compaction would read: sealed segments with entries up to `index`, which is
        committed, below `end_offset`, and without timestamps after `newest_ms`."""
        return find_compactable(self.compacted, self._segments, index, end_offset, newest_ms)

    def aborted_between(self, low: int, high: int) -> tuple[AbortedTransaction, ...]:
        """The aborted transactions with records at offsets `low` to `high` - 1, which are stable.
        There may be millions: after WouldBlock, the same call goes on where it was."""
        if self._aborted is None or self._aborted[:2] != (low, high):
            self._aborted = low, high, []
        found = self._aborted[2]
        rest = found[-1].last_offset + 1 if found else low
        for count, each in enumerate(reading.aborted_transactions(self._segments, rest, high), 1):
            found.append(each)
            if count == ABORTED_PER_TURN:
                self.files.pause()
        self._aborted = None
        return tuple(found)

    def adopt(self, job: CompactionJob, files: Sequence[CompactedSegment]) -> bool:
        """Replace the sources of a compaction by these files, durably with the next `sync_job`.

        False if the log has changed so that they cannot be used: then they are removed.
        """
        count = matches(self.compacted, self._segments, job, files)
        if count is None:
            self.compacted.discard(job.generation)
            return False
        self.compacted.replace(files)
        self.sync.names_changed()
        self._manifest = None
        if count:
            self._drop(count)
        return True

    # --- snapshots

    def manifest(self) -> bytes:
        """The snapshot at `snapshot().position`, see partitions.storage.snapshot_manifest."""
        if self._manifest is None:
            self._manifest = self._encoder()(self._states_at(self._meta.position.offset))
            self._scan = None
        return self._manifest

    def _encoder(self) -> Callable[[StatesSnapshot], bytes]:
        """Makes the manifest as of now from the states at its position, on any thread."""
        epochs, segments = self._runs.epochs(self._meta.position.index), self.compacted.segments
        manifest = partial(Manifest, self._birth, self._meta, self.log_start_offset, epochs)
        return lambda states: encode_manifest(manifest(states, segments))

    def _take_garbage(self) -> tuple[Callable[[], bytes], list[str]]:
        """For a sync job: what makes the manifest, and the files to remove after it."""
        encode, segments = self._encoder(), [*self._garbage, self._segments[0]]
        scan = StatesScan(self.files, self.path, self.config, segments, self._meta.position.offset)
        removed = [path for segment in self._garbage for path in segment.all_paths()]
        self._garbage, self._scan = [], None
        return lambda: encode(scan.run()), [*removed, *self.compacted.take_garbage()]

    def read_snapshot(self, cursor: int, max_bytes: int) -> tuple[SnapshotMeta, bytes, bool]:
        """(the snapshot's metadata, bytes from `cursor`, whether they are the last)."""
        stream = self.compacted.stream
        if stream is None or stream.meta != self._meta:
            stream = self.compacted.stream = SnapshotStream(
                self._meta, self.manifest(), self.compacted.files, self._all_epochs()
            )
        return stream.read(cursor, max_bytes)

    def snapshot_sent(self) -> None:
        """No follower receives the snapshot any more."""
        self.compacted.stream = None

    def receive_snapshot(self, meta: SnapshotMeta) -> SnapshotReceiver:
        """Receive a leader's snapshot; its `install` replaces this log, in place."""
        self._receive_no_more()
        self._receiver = SnapshotReceiver(self.sync, self.compacted, meta, self._installed)
        return self._receiver

    def _installed(self, manifest: Manifest) -> None:
        """Only segments from the snapshot's offset on, which were never committed, have names that
        the new log may need."""
        paths = self.compacted.all_paths()
        for segment in [*self._garbage, *self._segments]:
            if segment.base >= manifest.meta.position.offset:
                self.sync.remove(segment)
            else:
                paths += segment.all_paths()
        self.sync.installed(paths)
        loaded = installed_log(self.files, self.path, self.config, manifest)
        self._adopt(loaded, self.compacted.generation)
