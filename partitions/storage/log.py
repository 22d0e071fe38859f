"""One partition's log: entries in segments, written by a Raft group and read by consumers.

Segments are contiguous, and only the last one grows. The class is a raftlog `GroupLog`:
`raftlog.storage` defines the names and contracts of those methods.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Self

from partitions.records import BatchHeader, end_of, parse_header
from partitions.records.scan import hides_time, latest_timestamp
from partitions.storage import reading, retention
from partitions.storage.compaction.adoption import Compactable, find_compactable, matches
from partitions.storage.compaction.job import CompactedSegment, CompactionJob
from partitions.storage.compaction.part import CompactedPart
from partitions.storage.compaction.receiving import Offload
from partitions.storage.compaction.stream import SnapshotStream
from partitions.storage.config import SPAN_MAX, LogConfig
from partitions.storage.errors import OffsetOutOfRange
from partitions.storage.files import FileCache
from partitions.storage.leader_epochs import TermRun, end_of_epoch
from partitions.storage.recovery import Loaded, create_log, load_log, states_at
from partitions.storage.segment import BatchFile, Segment, plausible
from partitions.storage.sidecar import (
    Aborted,
    Points,
    Record,
    Seal,
    Start,
    Term,
    Times,
    Truncate,
    ZeroEntry,
    encode,
)
from partitions.storage.snapshot_install import SnapshotReceiver
from partitions.storage.snapshot_manifest import (
    Manifest,
    encode_manifest,
    encode_recent,
    encode_states,
)
from partitions.storage.states.transactions import AbortedTransaction
from partitions.storage.syncing import SyncState, encode_detail
from raftlog.core import decode_configuration, encode_configuration
from raftlog.errors import Compacted, CorruptLog
from raftlog.seams import FileSystem
from raftlog.storage import Checkpoint
from raftlog.types import (
    Buffer,
    Configuration,
    Entry,
    EntryKind,
    LogPosition,
    SnapshotMeta,
)

POINTS_PER_RECORD = 64
_DATA = EntryKind.DATA


class PartitionLog:
    """The log of one partition."""

    __slots__ = (
        "compacted",
        "config",
        "files",
        "log_start_offset",
        "path",
        "producers",
        "states",
        "superseded",
        "sync",
        "transactions",
        "_birth",
        "_configurations",
        "_garbage",
        "_manifest",
        "_meta",
        "_receiver",
        "_rolled_ms",
        "_runs",
        "_segments",
        "_unsaved_bytes",
    )

    def __init__(self, files: FileCache, path: str, config: LogConfig, loaded: Loaded) -> None:
        """Used by `create` and `open`."""
        self.path = path
        self.config = config
        self.files = files
        self.sync = SyncState(files, path)
        self._rolled_ms = 0
        """Time of the last `roll_after`."""
        self._adopt(loaded, 0)

    def _adopt(self, loaded: Loaded, generation: int) -> None:
        self.superseded = loaded.superseded
        """The checkpoint for `open` belongs to a log that a snapshot has replaced since: the
        write-ahead log's records of this group before that must be ignored."""
        self._birth = loaded.birth
        self._meta = loaded.meta
        self._segments = loaded.segments
        self._runs = loaded.runs
        self.log_start_offset = loaded.log_start
        self.states = loaded.states
        self.producers = loaded.states.producers
        self.transactions = loaded.states.transactions
        self.compacted = CompactedPart(self.files, self.path, loaded.compacted, generation)
        self._receiver: SnapshotReceiver | None = None
        """A snapshot that is not installed yet."""
        self._garbage: list[Segment] = []
        self._manifest: bytes | None = None
        self._unsaved_bytes = self._segments[-1].size
        for segment in loaded.unsynced:
            self.sync.touch(segment.raft_path)
            if segment.size:
                self.sync.touch(segment.log_path)
        self._configurations = [
            (index, decode_configuration(zero.payload))
            for segment in self._segments
            for index, zero in sorted(segment.zeros.items())
            if zero.kind is EntryKind.CONFIG
        ]

    @classmethod
    def create(
        cls,
        fs: FileSystem,
        path: str,
        config: LogConfig,
        snapshot: SnapshotMeta,
        *,
        files: FileCache | None = None,
    ) -> Self:
        """Create an empty log above `snapshot`; existing files at `path` are removed.

        Nothing is synced: until the first `sync_job` has run (it also syncs the directory and
        its parent) the write-ahead log must be able to create the log again.
        """
        files = files or FileCache(fs)
        return cls(files, path, config, create_log(files, path, config, snapshot))

    @classmethod
    def open(
        cls,
        fs: FileSystem,
        path: str,
        config: LogConfig,
        checkpoint: Checkpoint | None,
        trusted_index: int | None,
        *,
        files: FileCache | None = None,
    ) -> Self:
        """Open the log up to its durable end; the rest is truncated.

        It ends at min(checkpoint, trusted_index), without a checkpoint at `trusted_index`, but
        never below where it begins: the position of a snapshot installed since may be higher. The
        replay of the write-ahead log must skip entries at or below `last()`, and entries above
        `last() + 1`, which a later truncation removes. `trusted_index` None is for reading a
        stopped broker's files: all well-formed entries are accepted, with the CRCs checked after
        the last point of the index. Raises CorruptLog naming the file.
        """
        files = files or FileCache(fs)
        return cls(files, path, config, load_log(files, path, config, checkpoint, trusted_index))

    # --- LogReader

    def snapshot(self) -> SnapshotMeta:
        """The snapshot below the first segment."""
        return self._meta

    def last(self) -> LogPosition:
        """The last entry."""
        active = self._segments[-1]
        return LogPosition(active.last_index, self._runs.last_term, active.end_offset)

    def term(self, index: int) -> int:
        if index != self._meta.position.index:
            self._check(index)
        return self._runs.term(index)

    def end_offset(self, index: int) -> int:
        """The offset after entry `index`; the last thousand entries need no read."""
        if index == self._meta.position.index:
            return self._meta.position.offset
        self._check(index)
        return self._segment_of(index).locate(index + 1).offset

    def read(self, low: int, high: int, max_bytes: int) -> list[Entry]:
        if low >= high:
            return []
        self._check(low)
        self._check(high - 1)
        out: list[Entry] = []
        while low < high:
            segment = self._segment_of(low)
            stop = min(high, segment.last_index + 1)
            more = segment.read_from(low, stop, max_bytes)
            self._check_terms(segment, more)
            size = sum(len(entry.payload) for entry in more)
            if out and size > max_bytes:
                return out
            out += more
            max_bytes -= size
            if more[-1].index + 1 < stop:
                return out
            low = stop
        return out

    def _check_terms(self, segment: Segment, entries: Sequence[Entry]) -> None:
        """Compare the leader epochs of batches, which are outside the CRC, with the sidecars'
        terms."""
        term = self._runs.term(entries[0].index)
        if term == self._runs.term(entries[-1].index):
            wrong = [entry.index for entry in entries if entry.term != term]
        else:
            wrong = [entry.index for entry in entries if entry.term != self._runs.term(entry.index)]
        if wrong:
            raise segment.entry_corrupt(wrong[0], "the leader epoch is not its entry's term")

    def configurations(self) -> list[tuple[int, Configuration]]:
        return list(self._configurations)

    def _check(self, index: int) -> None:
        if index <= self._meta.position.index:
            raise Compacted(f"{self.path}: entry {index} is at or below the snapshot")
        if index > self._segments[-1].last_index:
            raise IndexError(f"{self.path}: entry {index} is beyond the end")

    def _segment_of(self, index: int) -> Segment:
        for segment in reversed(self._segments):
            if index >= segment.first_index:
                return segment
        raise Compacted(f"{self.path}: entry {index} is at or below the snapshot")

    # --- append

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries, with one write to the segment and at most one to the sidecar.

        Raises CorruptLog if an entry does not continue the log or does not match its batch: this
        replica has diverged and must go offline. Raises ValueError for a gap in the indices.
        """
        if self._receiver is not None:
            self._receive_no_more()
        data: list[Buffer] = []
        side: list[Record] = []
        active = self._segments[-1]
        written = active.size
        for entry in entries:
            if entry.index != active.last_index + 1:
                raise ValueError(f"{self.path}: {entry.index} follows {active.last_index}")
            if entry.base != active.end_offset:
                raise self._diverged(entry, f"the next offset is {active.end_offset}")
            if entry.kind is _DATA:
                header = self._checked_header(entry)
                latest = header.max_timestamp
                if (latest < header.base_timestamp or latest < 0) and hides_time(header):
                    latest = latest_timestamp(entry.payload, header)
                if self._must_roll(active, entry, latest):
                    self._write(active, written, data, side)
                    active, data, side, written = self._roll(), [], [], 0
                if entry.term != self._runs.last_term:
                    side.append(self._new_term(entry))
                active.note_batch(entry.index, header, latest, self.config.index_interval_bytes)
                data.append(entry.payload)
                aborted = self.states.batch_appended(header, entry.payload)
                if aborted is not None:
                    active.aborted.append(Aborted(entry.index, aborted))
                    side.append(active.aborted[-1])
            else:
                side.append(self._zero(active, entry))
        self._write(active, written, data, side)

    def _checked_header(self, entry: Entry) -> BatchHeader:
        if len(entry.payload) < 61:
            raise self._diverged(entry, "its payload is too short for a batch")
        header = parse_header(entry.payload)
        if (
            header.base_offset != entry.base
            or header.last_offset_delta + 1 != entry.span
            or header.leader_epoch != entry.term
            or header.length + 12 != len(entry.payload)
            or not plausible(header)
        ):
            raise self._diverged(entry, "its batch header does not match, or is invalid")
        return header

    def _diverged(self, entry: Entry, text: str) -> CorruptLog:
        return CorruptLog(
            f"{self.path}: entry {entry.index} (term {entry.term}, offset {entry.base}, span "
            f"{entry.span}) cannot be appended: {text}. This replica differs from its leader"
        )

    def _must_roll(self, active: Segment, entry: Entry, latest: int) -> bool:
        if not active.size:
            return False
        if max(entry.base + entry.span - active.base, entry.index - active.first_index) > SPAN_MAX:
            return True
        # Timestamps and sizes are the client's choice, so it must not choose the number of files.
        config, first = self.config, active.first_timestamp
        return (
            active.size + len(entry.payload) > config.segment_bytes
            or (first >= 0 and latest - first > config.segment_ms >= 0)
        ) and self.sync.may_create()

    def _new_term(self, entry: Entry) -> Term:
        self.states.term_began()
        self._runs.append(TermRun(entry.index, entry.term, entry.base))
        return Term(entry.index, entry.term, entry.base)

    def _zero(self, active: Segment, entry: Entry) -> ZeroEntry:
        index, term, kind, base, _, payload = entry
        if term != self._runs.last_term:
            self._new_term(entry)
        zero = ZeroEntry(index, term, EntryKind(kind), base, active.size, bytes(payload))
        if kind is EntryKind.CONFIG:
            self._configurations.append((index, decode_configuration(zero.payload)))
        active.zeros[index] = zero
        active.extend(active.size, base)
        self.states.other_appended(entry)
        return zero

    def _write(
        self, active: Segment, position: int, data: list[Buffer], side: list[Record]
    ) -> None:
        if data:
            self._unsaved_bytes += active.size - position
            self.sync.write(active.log_path, data, position)
        if len(active.points) - active.points_saved >= POINTS_PER_RECORD:
            side.append(Points(active.points.encode(active.points_saved)))
            active.points_saved = len(active.points)
        if side:
            self._write_sidecar(active, side)

    def _write_sidecar(self, segment: Segment, records: Sequence[Record]) -> None:
        frames = [encode(record, segment.salt) for record in records]
        self.sync.write(segment.raft_path, frames, segment.side_size)
        segment.side_size += sum(map(len, frames))

    def _roll(self) -> Segment:
        """Seal the active segment and open the next; both are synced by the next sync job."""
        old = self._segments[-1]
        records: list[Record] = []
        if len(old.points) > old.points_saved:
            records.append(Points(old.points.encode(old.points_saved)))
            old.points_saved = len(old.points)
        records.append(Seal(old.last_index, old.end_offset, old.size, old.max_timestamp))
        self._write_sidecar(old, records)
        last = self.last()
        configuration = encode_configuration(self._configuration_at(last.index))
        start = Start(self._birth, last.offset, last.index, last.term, configuration)
        new = Segment(self.files, self.path, start)
        new.next_point = self.config.index_interval_bytes
        table = encode_states(self.states.snapshot(last.offset))
        self.sync.create(f"{new.path}.producers", [table])
        new.side_size = self.sync.create(new.raft_path, new.opening())
        self._segments.append(new)
        return new

    def _configuration_at(self, index: int) -> Configuration:
        for at, configuration in reversed(self._configurations):
            if at <= index:
                return configuration
        return self._meta.configuration

    # --- truncate

    def truncate(self, first: int) -> None:
        """Remove entries from `first` on. Beyond the end, it only reverts producer state of
        proposed batches that were never written.

        A cut below the last checkpoint must be durable in the write-ahead log before this.
        """
        if first <= self._meta.position.index:
            raise ValueError(f"{self.path}: cannot cut at {first}, at or below the snapshot")
        self.producers.forget_unwritten()
        if first > self._segments[-1].last_index:
            return
        while self._segments[-1].first_index >= first and len(self._segments) > 1:
            self.sync.remove(self._segments.pop())
        active = self._segments[-1]
        if first <= active.last_index:
            place = active.locate(first)
            self.sync.cut(active.log_path, place.position, active.size)
            active.cut(first, place)
            active.next_point = active.last_point + self.config.index_interval_bytes
        place = active.locate(first)
        self._write_sidecar(active, [Truncate(first, place.offset, place.position)])
        self._runs.cut(first)
        while self._configurations and self._configurations[-1][0] >= first:
            self._configurations.pop()
        if not self.states.truncated(first, place.offset):
            segments = [*self._garbage, *self._segments]
            saved = states_at(self.files, self.path, self.config, segments, place.offset)
            self.states.restore(saved, self.controls())

    # --- durability

    def checkpoint(self) -> Checkpoint:
        active = self._segments[-1]
        detail = encode_detail(self._birth, active.base, active.size, active.side_size)
        return Checkpoint(self.last(), detail)

    def close(self) -> None:
        """Release files; nothing is synced. The directory may be removed afterwards.

        Waits for a sync job that changes names in the directory.
        """
        self.sync.close()
        self._receive_no_more()
        for segment in [*self._garbage, *self._segments]:
            self.sync.forget(segment)
        self.compacted.close()

    def sync_job(self) -> Callable[[], None]:
        """A job that makes all entries durable. It also removes trimmed segments, durably."""
        producers = self._recent_producers()
        if not self.has_garbage:
            return self.sync.job(producers=producers)
        manifest = self._manifest = self._encode_manifest(self._garbage)
        removed = [path for segment in self._garbage for path in segment.all_paths()]
        self._garbage = []
        return self.sync.job(manifest, [*removed, *self.compacted.take_garbage()], producers)

    def save_times(self, segment: Segment) -> None:
        """Record that the segment needs no `time_check` again; durable with the next job."""
        count = segment.points_saved if segment.times_changed else 0
        record = Times(segment.max_timestamp, segment.points.encode_times(count))
        self._write_sidecar(segment, [record])
        segment.times_saved = True

    def _recent_producers(self) -> Callable[[], bytes] | None:
        """Save the producer table if opening the log would otherwise need many batch headers."""
        if self._unsaved_bytes < self.config.producers_save_bytes:
            return None
        self._unsaved_bytes = 0
        last = self.last()
        return partial(encode_recent, last, self.states.copy(last.offset))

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
        for at, log_start_offset in self.states.committed(index, offset):
            self.apply_trim(log_start_offset, at)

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
            return segment.last_index not in segment.zeros
        return segment.last_index <= applied_index

    def _drop(self, count: int) -> None:
        last = self._segments[count - 1]
        position = LogPosition(last.last_index, self.term(last.last_index), last.end_offset)
        self._meta = SnapshotMeta(position, self._configuration_at(position.index))
        self._garbage += self._segments[:count]
        del self._segments[:count]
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
        """The aborted transactions with records at offsets `low` to `high` - 1."""
        return tuple(reading.aborted_transactions(self._segments, low, high))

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
            self._manifest = self._encode_manifest(self._garbage)
        return self._manifest

    def _encode_manifest(self, garbage: Sequence[Segment]) -> bytes:
        offset = self._meta.position.offset
        segments = [*garbage, *self._segments]
        table = states_at(self.files, self.path, self.config, segments, offset)
        return encode_manifest(
            Manifest(
                self._birth,
                self._meta,
                self.log_start_offset,
                self._runs.epochs(self._meta.position.index),
                table,
                self.compacted.segments,
            )
        )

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

    def receive_snapshot(
        self, meta: SnapshotMeta, offload: Offload | None = None
    ) -> SnapshotReceiver:
        """Receive a leader's snapshot; its `install` replaces this log, in place.

        With `offload`, its files are synced in the background while they arrive.
        """
        self._receive_no_more()
        self._receiver = SnapshotReceiver(self.sync, self.compacted, meta, self._installed, offload)
        return self._receiver

    def _receive_no_more(self) -> None:
        if self._receiver is not None:
            self._receiver.discard()
            self._receiver = None

    def _installed(self) -> None:
        for segment in [*self._garbage, *self._segments]:
            self.sync.remove(segment)
        loaded = load_log(self.files, self.path, self.config, None, 0)
        self._adopt(loaded, self.compacted.generation)

    # --- reads of consumers

    @property
    def end(self) -> int:
        """The next offset to be assigned."""
        return self._segments[-1].end_offset

    @property
    def size_bytes(self) -> int:
        """Bytes of all batches."""
        return sum(segment.size for segment in self._segments) + self.compacted.size_bytes

    def batch_files(self) -> list[BatchFile]:
        """The compacted files and the segments, oldest first; the last one grows."""
        return [*self.compacted.files, *self._segments]

    @property
    def epoch_cache(self) -> tuple[tuple[int, int], ...]:
        """(leader epoch, start offset), both rising (KIP-101)."""
        return self._runs.epochs()

    def end_of_epoch(self, epoch: int) -> tuple[int, int] | None:
        """(largest epoch <= `epoch`, its end offset); None when undefined (KIP-101, KIP-279)."""
        found = end_of_epoch(self._runs.epochs(), epoch, self.end)
        return None if found[0] < 0 else found

    def controls(self) -> list[Entry]:
        """The CONTROL entries above the snapshot, oldest first."""
        return [entry for segment in self._segments for entry in segment.controls()]

    def read_batches(
        self, offset: int, max_bytes: int, end_offset: int, *, at_least_one: bool = True
    ) -> Buffer:
        """Whole batches from the first one that ends after `offset`, all below `end_offset`.

        At most `max_bytes` (and some 2,000 batches), but with `at_least_one` the first batch
        whatever its size; empty at the end. One file's bytes at a time. Raises OffsetOutOfRange,
        and CorruptLog for a batch that differs from the written one.
        """
        if not self.log_start_offset <= offset <= self.end:
            raise OffsetOutOfRange(offset, self.log_start_offset, self.end)
        if offset >= end_offset:
            return b""
        below = offset < self._meta.position.offset
        segments = self.batch_files() if below else self._segments
        return reading.read_batches(
            segments, self._all_epochs(), offset, max_bytes, end_offset, at_least_one
        )

    def _all_epochs(self) -> tuple[tuple[int, int], ...]:
        """The epochs, with that of the snapshot if there is no earlier one."""
        epochs, position = self._runs.epochs(), self._meta.position
        if not epochs or epochs[0][1] > position.offset:
            return ((position.term, position.offset), *epochs)
        return epochs

    def aborted_transactions(self, offset: int, batches: Buffer) -> Sequence[AbortedTransaction]:
        """The aborted transactions with records in `batches`, which were read from `offset` on."""
        if not any(segment.aborted for segment in self._segments):
            return ()
        return reading.aborted_transactions(self._segments, offset, end_of(batches))

    def offset_for_timestamp(self, timestamp_ms: int) -> tuple[int, int] | None:
        """(timestamp, offset) of the first record at or after `timestamp_ms`.

        The only look-up that decodes records. Raises KafkaError if a batch cannot be decompressed.
        """
        return reading.find_time(self.batch_files(), timestamp_ms, self.log_start_offset)

    def max_timestamp(self, end_offset: int | None = None) -> tuple[int, int] | None:
        """(timestamp, offset) of the first record with the largest timestamp (KIP-734).

        With `end_offset`, which must be the end of a batch, only records before it count.
        """
        end = self.end if end_offset is None else end_offset
        return reading.latest_time(self.batch_files(), self.log_start_offset, end)
