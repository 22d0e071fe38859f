"""One partition's log: entries in segments, written by a Raft group and read by consumers.

Segments are contiguous, and only the last one grows. `PartitionLog` is a raftlog `GroupLog`:
`raftlog.storage` defines the names and contracts of those methods. It owns the list of segments and
the log's start, and decides when they change. Its collaborators have the other state:

    sync       which files have unsynced writes, and the jobs that make them durable
    states     producers, transactions, and commands that wait for their commit
    catalog    the summary of sealed segments, which spares a start their sidecars
    compacted  the files that compaction has made of the oldest segments
    tier       the segments in the object store

An exception in a method ends the process, unless `partitions.broker.assembly.protected` names it as
a read.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from functools import partial
from itertools import chain
from typing import Self

from partitions.broker.storage import reading, retention
from partitions.broker.storage.arrivals import latest_arrival, saved_arrivals
from partitions.broker.storage.compaction.adoption import Compactable, DirtySegments, matches
from partitions.broker.storage.compaction.job import CompactedSegment, CompactionJob
from partitions.broker.storage.compaction.part import CompactedPart
from partitions.broker.storage.compaction.stream import SnapshotStream
from partitions.broker.storage.early_writes import PIECE_BYTES
from partitions.broker.storage.errors import OffsetOutOfRange
from partitions.broker.storage.files import FileCache
from partitions.broker.storage.leader_epochs import TermRun, end_of_epoch
from partitions.broker.storage.log.saved_states import FoundStates, Source, StatesScan, sources_of
from partitions.broker.storage.log.segment_producers import (
    SegmentProducers,
    is_worth_saving,
    replay_cost,
)
from partitions.broker.storage.log.segment_times import SegmentTimes
from partitions.broker.storage.recovery import Loaded, create_log, installed_log, load_log
from partitions.broker.storage.remote.reading import RemotePart
from partitions.broker.storage.remote.tier import NO_TIER, LocalTrim, TierControl, Uploaded
from partitions.broker.storage.segment import TAIL_ENTRIES, BatchFile, FilePosition, Segment
from partitions.broker.storage.sidecar import (
    Aborted,
    Record,
    Start,
    Term,
    Times,
    Truncate,
    ZeroEntry,
)
from partitions.broker.storage.snapshot_install import SnapshotReceiver
from partitions.broker.storage.snapshot_manifest import (
    SnapshotManifest,
    encode_recent,
    manifest_parts,
)
from partitions.broker.storage.states.controls import Trim, arrival_in
from partitions.broker.storage.states.transactions import AbortedTransaction
from partitions.broker.storage.syncing import SyncState, encode_detail
from partitions.broker.storage.tables.catalog import Catalog
from partitions.protocol.log_config import SPAN_MAX, LogConfig
from partitions.protocol.records import BatchHeader, end_of, parse_header
from partitions.protocol.records.header import plausible
from partitions.protocol.records.scan import hides_time, latest_timestamp
from partitions.protocol.rolling import is_full
from raftlog.core import decode_configuration, encode_configuration
from raftlog.errors import Compacted, CorruptLog, Diverged
from raftlog.only_reads import only_reads
from raftlog.seams import FileSystem
from raftlog.storage import Checkpoint, FileEnd
from raftlog.thresholds import threshold
from raftlog.types import Buffer, Configuration, Entry, EntryKind, LogPosition, SnapshotMeta

POINTS_PER_RECORD = threshold(64, tiny=(2,))
ABORTED_PER_TURN = threshold(2000, tiny=(1,))
UNSAVED_TIERING_MAX = threshold(64, tiny=(2,))
"""After this many committed entries about tiered storage, the log saves their combined effect in
`log.snapshot`, so that it need not keep them in memory."""
DIRECT_BYTES_MIN = threshold(256 * 1024, tiny=(1, 1000))
"""Only an append of at least this size bypasses the page cache. A smaller one gains nothing."""
DIRECT_FREE_BYTES = threshold(64 * 1024 * 1024, tiny=(0,))
"""Appends within this many bytes of a segment's size limit do not use direct I/O. So the event loop
need not wait for a queued direct write when it rolls the segment."""
_DATA = EntryKind.DATA


class PartitionLog:
    """The log of one partition replica: Raft entries by index, and record batches by offset.

    The boundaries of a tiered log, from old to new:

        log_start_offset    consumers can read from here
        local_start_offset  records below this are only in the object store
        snapshot().position the Raft log begins; local records below are in compacted files
        end                 the next record gets this offset
    """

    __slots__ = (
        "birth",
        "catalog",
        "compacted",
        "config",
        "files",
        "index_bytes",
        "log_start_offset",
        "path",
        "producers",
        "states",
        "superseded",
        "sync",
        "tier",
        "transactions",
        "trim_check",
        "_aborted",
        "_committed_index",
        "_configurations",
        "_dirty",
        "_garbage",
        "_leaving",
        "_manifest",
        "_meta",
        "_receiver",
        "_rolled_ms",
        "_runs",
        "_scan",
        "_sealed_bytes",
        "_segment_producers",
        "_segments",
        "_side_bytes",
        "_tier_saved",
        "_tier_unsaved",
        "_times",
        "_unsaved_bytes",
        "_unsaved_from",
        "_with_aborted",
    )

    def __init__(self, files: FileCache, path: str, config: LogConfig, loaded: Loaded) -> None:
        """Use `create` or `open`."""
        self.path = path
        self.config = config
        self.files = files
        self.sync = SyncState(files, path, loaded.has_durable_names)
        self.index_bytes: Callable[[], int] | None = None
        """For a delay topic, returns the size of its index of delayed records. That index and the
        control entries then count towards the log's size."""
        self._rolled_ms = 0
        """When `roll_after` last rolled the active segment."""
        self._adopt(loaded, 0)

    def _adopt(self, loaded: Loaded, generation: int) -> None:
        self.superseded = loaded.superseded
        """Whether a leader's snapshot has replaced the log since the checkpoint from which it was
        opened. The group's records in the write-ahead log from before that snapshot must be
        ignored."""
        self.birth = loaded.birth
        """The identity of the log's files: the (index, term) at which it was created, or last
        replaced by a snapshot."""
        self.catalog = loaded.catalog or Catalog(self.files, self.path, loaded.birth)
        self._meta = loaded.meta
        self._segments = loaded.segments
        self._runs = loaded.runs
        self.log_start_offset = loaded.log_start
        self.tier = loaded.tier
        self._tier_saved = self._tier_unsaved = 0
        """The index of the last entry about tiered storage whose effect `log.snapshot` has, and the
        number of such entries applied since."""
        self.states = loaded.states
        self.producers = loaded.states.producers
        self.transactions = loaded.states.transactions
        self.compacted = CompactedPart(self.files, self.path, loaded.compacted, generation)
        self._receiver: SnapshotReceiver | None = None
        self._aborted: tuple[int, int, list[AbortedTransaction]] | None = None
        """The range and the results so far of an `aborted_between` that raised WouldBlock."""
        self._garbage: list[Segment] = []
        self._leaving: list[Source] = []
        """Dropped segments that pending sync jobs will delete. Until such a job has saved the
        producers' state in `log.snapshot`, rebuilding that state may still need their batches."""
        self._manifest: list[bytes] | None = None
        self._scan: StatesScan | None = None
        """The latest rebuild of the producers' state at an earlier offset, which a retry after
        WouldBlock continues. It is kept until the log is truncated or loses files."""
        self._segment_producers = SegmentProducers(loaded.segments, loaded.tabled)
        self.trim_check: StatesScan | None = None
        """The scan that must succeed before trimmed segments can leave the log; see `apply_trim`.
        The log's owner runs it in the background, and then calls `trim_checked`."""
        self._committed_index = 0
        self._unsaved_from = self._segments[-1].first_index
        self._unsaved_bytes = self._segments[-1].size
        """What `log.producers` does not cover: the entries from `_unsaved_from` on, which have
        `_unsaved_bytes` of batches."""
        self._summarize()
        for segment in loaded.unsynced:
            self.sync.touch(segment.raft_path)
            if segment.size and not loaded.has_durable_batches:
                self.sync.touch(segment.log_path)
        self._configurations = [
            (zero.index, decode_configuration(zero.payload))
            for segment in self._segments
            for zero in segment.tables.kept
            if zero.kind is EntryKind.CONFIG
        ]

    def _summarize(self) -> None:
        """Compute the totals that spare requests a walk over all segments.

        Rolls and trims only update them.
        """
        sealed = self._segments[:-1]
        self._sealed_bytes = sum([segment.size for segment in sealed])
        self._with_aborted = [segment for segment in sealed if segment.tables.has_aborted]
        """The sealed segments with aborted transactions, and then the active segment."""
        self._with_aborted += self._segments[-1:]
        self._side_bytes = sum([segment.side_size for segment in self._segments])
        """The size of all sidecars."""
        self._times = SegmentTimes(self._segments)
        self._dirty = DirtySegments()

    @classmethod
    def create(
        cls,
        fs: FileSystem,
        path: str,
        config: LogConfig,
        snapshot: SnapshotMeta,
        *,
        files: FileCache | None = None,
        restored_start: int | None = None,
    ) -> Self:
        """Create an empty log that begins after `snapshot`, removing any files at `path`.

        Nothing is synced: until the first `sync_job` has run (it also syncs the directory and its
        parent) the write-ahead log must be able to create the log again.

        `restored_start` is for a log that is restored from tiered storage, and must be passed to
        `open` too. It becomes the log start offset, and the records from there up to `snapshot` are
        in the object store.
        """
        files = files or FileCache(fs)
        loaded = create_log(files, path, config, snapshot)
        return cls(files, path, config, loaded.restored_from(restored_start))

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
        restored_start: int | None = None,
    ) -> Self:
        """Open an existing log, and truncate it to the last entry that is known to be durable.

        Raises CorruptLog, which names the damaged file.

        That entry is the one of the log's `checkpoint` or `trusted_index`, whichever is lower; the
        latter accounts for truncations since the checkpoint. Without a checkpoint it is
        `trusted_index`. But the log never ends before its own snapshot, which may have been
        installed after the checkpoint.

        The caller then replays the write-ahead log. It must skip entries at or below `last()`, and
        entries above `last() + 1`, which a later truncation removes.

        With `trusted_index` None, which is for reading a stopped broker's files, all well-formed
        entries are accepted. CRCs are then checked after the last point of the sparse index.
        """
        files = files or FileCache(fs)
        loaded = load_log(files, path, config, checkpoint, trusted_index)
        if trusted_index is not None and loaded.meta.position.index > trusted_index:
            # A killed process may have renamed the manifest without syncing the directory.
            files.fs.sync_directory(path)
        return cls(files, path, config, loaded.restored_from(restored_start))

    # --- what the log consists of

    @only_reads
    def snapshot(self) -> SnapshotMeta:
        """Return the position and Raft configuration just before the first segment."""
        return self._meta

    @only_reads
    def last(self) -> LogPosition:
        """Return the index, term and end offset of the last entry."""
        active = self._segments[-1]
        return LogPosition(active.last_index, self._runs.last_term, active.end_offset)

    @property
    @only_reads
    def end(self) -> int:
        """The log end offset, which the next record gets."""
        return self._segments[-1].end_offset

    @property
    @only_reads
    def size_bytes(self) -> int:
        """The bytes of all batches on this disk, plus a delay topic's control entries and index."""
        size = self.batch_bytes
        return size if self.index_bytes is None else size + self._side_bytes + self.index_bytes()

    @property
    @only_reads
    def batch_bytes(self) -> int:
        """The bytes of all batches on this disk."""
        return self._sealed_bytes + self._segments[-1].size + self.compacted.size_bytes

    @only_reads
    def _bytes_beside(self, file: BatchFile) -> int:
        """Return the bytes besides its batches with which a file counts towards the log's size.

        Only a delay topic's segment has any: its sidecar, and for the last segment also the index
        of delayed records.
        """
        if self.index_bytes is None or not isinstance(file, Segment):
            return 0
        return file.side_size + (self.index_bytes() if file is self._segments[-1] else 0)

    @property
    @only_reads
    def local_start_offset(self) -> int:
        """The first offset that is read from this disk; earlier ones are in the object store."""
        first = self.compacted.files[0] if self.compacted.files else self._segments[0]
        return max(self.log_start_offset, min(first.base, self.tier.reach))

    @property
    @only_reads
    def is_restoring(self) -> bool:
        """Whether a restore from tiered storage has yet to add some of its segments to this log."""
        return max(self.tier.end, self.log_start_offset) < self.tier.restored_end

    @property
    @only_reads
    def segments(self) -> Sequence[Segment]:
        """The log's segments, oldest first. Only the last one is appended to."""
        return self._segments

    @property
    @only_reads
    def files_start(self) -> int:
        """The base offset of the oldest local file, which may be below the log start offset."""
        return (self.compacted.files[0] if self.compacted.files else self._segments[0]).base

    @only_reads
    def file_at(self, offset: int) -> BatchFile:
        """Return the last local file that begins at or before `offset`, an offset of the log."""
        is_compacted = offset < self._segments[0].base and self.compacted.files
        files: Sequence[BatchFile] = self.compacted.files if is_compacted else self._segments
        return files[max(0, bisect_right(files, offset, key=lambda file: file.base) - 1)]

    @only_reads
    def batch_files(self) -> list[BatchFile]:
        """Return the compacted files and then the segments, oldest first."""
        return [*self.compacted.files, *self._segments]

    @only_reads
    def files_between(self, low: int, high: int) -> list[BatchFile]:
        """Return those of `batch_files` that have any of the offsets `low` to `high` - 1."""
        return [*_between(self.compacted.files, low, high), *_between(self._segments, low, high)]

    @only_reads
    def files_after(self, offset: int) -> list[BatchFile]:
        """Return those of `batch_files` that end after `offset`."""
        files, segments = self.compacted.files, self._segments
        return [
            *files[bisect_right(files, offset, key=lambda file: file.end_offset) :],
            *segments[bisect_right(segments, offset, key=lambda segment: segment.end_offset) :],
        ]

    @only_reads
    def unverified_segments(self) -> Sequence[Segment]:
        """Return the segments from the first that is active or has not had `save_times`."""
        return self._segments[len(self._times) :]

    @property
    @only_reads
    def epoch_cache(self) -> tuple[tuple[int, int], ...]:
        """Kafka's leader epoch cache (KIP-101): pairs of epoch and start offset, both rising."""
        return self._runs.epochs()

    @only_reads
    def end_of_epoch(self, epoch: int) -> tuple[int, int] | None:
        """Return the largest leader epoch up to `epoch`, and the offset at which it ends.

        None stands for Kafka's undefined epoch (KIP-101, KIP-279).
        """
        found = end_of_epoch(self._runs.epochs(), epoch, self.end)
        return None if found[0] < 0 else found

    @only_reads
    def controls(self) -> list[Entry]:
        """Return the CONTROL entries that must be applied again after a restart, oldest first."""
        return [entry for segment in self._segments for entry in segment.controls()]

    @only_reads
    def all_epochs(self) -> tuple[tuple[int, int], ...]:
        """Return (leader epoch, start offset) pairs that cover every segment.

        The snapshot's term comes first if no known epoch begins that early.
        """
        epochs, position = self._runs.epochs(), self._meta.position
        if not epochs or epochs[0][1] > position.offset:
            return ((position.term, position.offset), *epochs)
        return epochs

    def _configuration_at(self, index: int) -> Configuration:
        for at, configuration in reversed(self._configurations):
            if at <= index:
                return configuration
        return self._meta.configuration

    # --- reads of consumers: batches by offset, offsets by time

    @only_reads
    def read_batches(
        self,
        offset: int,
        max_bytes: int,
        end_offset: int,
        *,
        at_least_one: bool = True,
        condenses: bool = False,
    ) -> Buffer:
        """Return whole batches, from the first that ends after `offset`, all below `end_offset`.

        The result comes from one file, and has at most `max_bytes` and some 2,000 batches. With
        `at_least_one`, it has the first batch whatever its size. It is empty at the log's end.
        With `condenses`, only its last batch can be without records (`empty_batches`).

        Raises OffsetOutOfRange, and CorruptLog for a batch that differs from the written one. A
        read from tiered storage raises WouldBlock even outside `nowait`.
        """
        if not self.log_start_offset <= offset <= self.end:
            raise OffsetOutOfRange(offset, self.log_start_offset, self.end)
        if offset >= end_offset:
            return b""
        below = offset < self._meta.position.offset
        while below and offset < self.local_start_offset:
            found, offset = self._remote().read_batches(
                offset, max_bytes, end_offset, at_least_one, condenses
            )
            if found is not None or offset >= end_offset:
                return found or b""
        segments = self.batch_files() if below else self._segments
        return reading.read_batches(
            segments, self.all_epochs(), offset, max_bytes, end_offset, at_least_one, condenses
        )

    @only_reads
    def _remote(self) -> RemotePart:
        return RemotePart(self.files, self.tier, self.log_start_offset, self.local_start_offset)

    @only_reads
    def aborted_transactions(self, offset: int, batches: Buffer) -> Sequence[AbortedTransaction]:
        """Return the aborted transactions with records in `batches`, as read at `offset`."""
        if offset < self._meta.position.offset and offset < self.local_start_offset and batches:
            if parse_header(batches).base_offset < self.local_start_offset:
                return self._remote().aborted_transactions(offset, batches)
        if not reading.may_have_aborted(self._with_aborted, offset):
            return ()
        return list(reading.aborted_transactions(self._with_aborted, offset, end_of(batches)))

    @only_reads
    def offset_for_timestamp(
        self, timestamp_ms: int, search: reading.TimeSearch | None = None
    ) -> tuple[int, int] | None:
        """Return the timestamp and offset of the first record at or after `timestamp_ms`, or None.

        Only look-ups by time decode records. Raises KafkaError if a batch cannot be decompressed.
        """
        search = search or reading.TimeSearch()
        files: Iterable[BatchFile] = chain(self.compacted.files, self._times.since(timestamp_ms))
        if self.log_start_offset < self.local_start_offset:
            files = chain(self._remote().files_since(search.passed, timestamp_ms), files)
        return reading.find_time(files, timestamp_ms, self.log_start_offset, search)

    @only_reads
    def max_timestamp(
        self, end_offset: int | None = None, search: reading.TimeSearch | None = None
    ) -> tuple[int, int] | None:
        """Return the timestamp and offset of the first record with the largest timestamp (KIP-734).

        With `end_offset`, which must be the end of a batch, only records before it count.
        """
        end = self.end if end_offset is None else end_offset
        search = search or reading.TimeSearch()
        # A retry keeps the range of its first attempt, although the log may have grown.
        high = min(end, search.high) if search.low == self.log_start_offset else end
        segments = self._times.for_latest(self.log_start_offset, high)
        files: list[BatchFile] = [*self.compacted.files, *segments]
        if self.log_start_offset < self.local_start_offset:
            files[:0] = self._remote().latest_files()
        return reading.latest_time(files, self.log_start_offset, end, search)

    # --- reads of Raft: entries and their terms, by index

    def term(self, index: int) -> int:
        if index != self._meta.position.index:
            self._check(index)
        return self._runs.term(index)

    def end_offset(self, index: int) -> int:
        """Return the offset after entry `index`. The last thousand entries need no disk read."""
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
        """Raise CorruptLog if a batch's leader epoch, which no CRC covers, is not its term."""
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
        if index >= self._segments[-1].first_index:
            return self._segments[-1]
        count = bisect_right(self._segments, index, key=lambda segment: segment.first_index)
        if count:
            return self._segments[count - 1]
        raise Compacted(f"{self.path}: entry {index} is at or below the snapshot")

    def nowait(self) -> AbstractContextManager[None]:
        """Return a context in which reads raise WouldBlock instead of waiting for the disk."""
        return self.files.nowait()

    def _states_at(self, offset: int) -> FoundStates:
        """Rebuild the producers and transactions as of `offset`, by scanning batches.

        Inside `nowait`, the scan runs in the background, and this raises WouldBlock until it is
        complete.
        """
        scan, reactor = self._scan, self.files.reactor
        may_wait = reactor is None or self.files.may_wait
        if scan is None or scan.offset != offset or (may_wait and scan.result is None):
            count = bisect_right(self._segments, offset, key=lambda segment: segment.base)
            scan = self._scan = self._new_scan(self._segments[:count], offset)
        if reactor is None or may_wait:
            return scan.result or scan.run()
        return scan.get(reactor, self._position_after)

    def _new_scan(self, segments: Sequence[Segment], offset: int) -> StatesScan:
        sources = sources_of(self._garbage, dropped=True) + sources_of(segments)
        return StatesScan(self.files, self.path, self.config, sources, self._leaving, offset)

    def _position_after(self, position: LogPosition) -> FilePosition | None:
        """Return where the entry at `position` ends in its segment; None if the log lacks it."""
        if not self._meta.position.index < position.index <= self._segments[-1].last_index:
            return None
        file_position = self._segment_of(position.index).locate(position.index + 1)
        is_same = (self._runs.term(position.index), file_position.offset) == position[1:]
        return file_position if is_same else None

    # --- appends

    def append(self, entries: Sequence[Entry], *, may_queue: bool = False) -> None:
        """Append entries, with one write to the segment and at most one to its sidecar.

        With `may_queue`, a large write may be left to the next sync, which uses direct I/O.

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
                    self._write(active, written, data, side, False)
                    active, data, side, written = self._roll(), [], [], 0
                if entry.term != self._runs.last_term:
                    side.append(self._new_term(entry))
                active.note_batch(entry.index, header, latest, self.config.index_interval_bytes)
                data.append(entry.payload)
                aborted = self.states.batch_appended(header, entry.payload)
                if aborted is not None:
                    side.append(record := Aborted(entry.index, aborted))
                    active.tables.add(record)
            else:
                if self._arrives_too_late(active, arrival_in(entry.kind, entry.payload)):
                    self._write(active, written, data, side, False)
                    active, data, side, written = self._roll(), [], [], 0
                side.append(self._zero(active, entry))
        is_direct = (
            may_queue
            and written + DIRECT_BYTES_MIN <= active.size
            and active.size + DIRECT_FREE_BYTES <= self.config.segment_bytes
        )
        self._write(active, written, data, side, is_direct)

    def append_direct(self, entries: Sequence[Entry]) -> None:
        """Append entries that are synced next, so large batches may bypass the page cache.

        See `raftlog.storage.DirectLog`.
        """
        self.append(entries, may_queue=True)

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
        return Diverged(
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
        size = active.size
        if self.index_bytes is not None:
            # Copies of kept records would keep a partly trimmed segment young for ever.
            size += (
                config.segment_bytes if active.base < self.log_start_offset else active.side_size
            )
        return is_full(config, size + len(entry.payload), first, latest) and self.sync.may_create()

    def _arrives_too_late(self, active: Segment, arrived_ms: int) -> bool:
        """Return whether batches that arrive then must begin the next segment. Otherwise a stream
        of equal, old timestamps would keep one segment young until it is full, and a clock that is
        behind would make the segment's earlier records older."""
        if arrived_ms < 0 or not active.size:
            return False
        if arrived_ms < active.arrival_before(active.end_offset):
            return self.sync.may_create()
        began_ms = max(active.first_timestamp, active.arrival_before(active.base + 1))
        return is_full(self.config, 0, began_ms, arrived_ms) and self.sync.may_create()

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
        active.tables.add(zero)
        active.extend(active.size, base)
        self.states.other_appended(entry)
        return zero

    def _write(
        self,
        active: Segment,
        position: int,
        data: list[Buffer],
        side: list[Record],
        is_direct: bool,
    ) -> None:
        if data:
            self._unsaved_bytes += active.size - position
            if is_direct:
                self.sync.write_direct(active.log_path, data, position)
            else:
                self.sync.write(active.log_path, data, position)
                if position // PIECE_BYTES < active.size // PIECE_BYTES:
                    self.sync.write_early(active.log_path, active.size)
            if not position and self._may_save_times(active):
                side.append(Times(active.max_timestamp, b""))
                active.times_saved = True
        has_new_point = active.next_point - self.config.index_interval_bytes >= position
        if has_new_point and active.tables.unsaved_points >= POINTS_PER_RECORD:
            side.append(active.tables.take_points())
        if side:
            self._write_sidecar(active, side)

    def _may_save_times(self, active: Segment) -> bool:
        """Return whether a new segment may be marked as needing no `time_check` at a restart.

        A restart takes that mark to cover the compacted files too. So if there are any, the
        previous segment must have the mark as well.
        """
        tables = self.files.tables
        if active.times_saved or not (tables.allows_times or tables.has_catalogs()):
            return False
        return not self.compacted.files or any(each.times_saved for each in self._segments[-2:])

    def _write_sidecar(self, segment: Segment, records: Sequence[Record]) -> None:
        frames = segment.frames(records)
        self.sync.write(segment.raft_path, frames, segment.side_size)
        size = sum(map(len, frames))
        segment.side_size += size
        self._side_bytes += size
        segment.tables.grown(segment.side_size)

    def _roll(self) -> Segment:
        """Seal the active segment and open the next; both are synced by the next sync job."""
        old = self._segments[-1]
        self.sync.finish_writes(old.log_path)  # other processes read sealed segments
        points = [old.tables.take_points()] if old.tables.unsaved_points else []
        self._write_sidecar(old, [*points, old.seal()])
        old.tables.close_page(old.side_size)
        self.catalog.describe_later(old)
        last = self.last()
        configuration = encode_configuration(self._configuration_at(last.index))
        start = Start(self.birth, last.offset, last.index, last.term, configuration)
        new = Segment(self.files, self.path, start)
        new.follow(old)
        new.next_point = self.config.index_interval_bytes
        self._segment_producers.rolled(old, new, self.states, self.sync)
        new.side_size = self.sync.create(new.raft_path, new.opening())
        self._segments.append(new)
        self._sealed_bytes += old.size
        self._side_bytes += new.side_size
        self._times.extend()
        if not old.tables.has_aborted:
            self._with_aborted.pop()
        self._with_aborted.append(new)
        self._forget_tails()
        return new

    def _forget_tails(self) -> None:
        """Free the cached file positions of all but the log's newest entries."""
        segments, newest = self._segments, self._segments[-1].last_index - TAIL_ENTRIES
        count = bisect_left(segments, newest, key=lambda segment: segment.last_index)
        while count and segments[count - 1].forget_tail():
            count -= 1

    def save_times(self, segment: Segment) -> None:
        """Save in the sidecar that the index has the real timestamps, with any corrections.

        Later restarts then skip the segment's `time_check`. The next sync job makes this durable.
        """
        tables = segment.tables
        count = tables.points_saved if tables.is_resident else 0
        record = Times(segment.max_timestamp, tables.fresh.points.encode_times(count))
        self._write_sidecar(segment, [record])
        segment.times_saved = True
        self._times.extend()
        if segment is not self._segments[-1]:
            self.catalog.describe_later(segment)

    # --- truncations

    def prepare_truncate(self, first: int) -> None:
        """Read from the disk what `truncate(first)` needs, so that it finds that in memory."""
        if self._meta.position.index < first <= self._segments[-1].last_index:
            active = self._segment_of(max(first - 1, self._segments[0].first_index))
            file_position = active.plan_cut(first).end
            if not self.states.can_revert(file_position.offset):
                self._states_at(file_position.offset)

    def truncate(self, first: int) -> None:
        """Remove the entries from index `first` on.

        The producers' state is also reverted for batches that were proposed but never written, even
        if `first` is beyond the log's end.

        A truncation below the last checkpoint must be durable in the write-ahead log before this
        call.
        """
        if first <= self._meta.position.index:
            raise ValueError(
                f"{self.path}: cannot truncate the log at entry {first}, which is at or below the "
                "snapshot"
            )
        self.producers.forget_unwritten()
        if first > self._segments[-1].last_index:
            return
        # The segment with the last surviving entry becomes the active one. The first segment always
        # stays, even if it loses all its entries. `plan_cut` reads before any file is changed.
        active = self._segment_of(max(first - 1, self._segments[0].first_index))
        cut = active.plan_cut(first)
        if active is not self._segments[-1]:
            while active is not self._segments[-1]:
                self.sync.remove(self._segments.pop())
            self.catalog.truncated([active], active.base)
            self._segment_producers.truncated(active)
            self._summarize()
        file_position = cut.end
        self.sync.cut(active.log_path, file_position.position, active.size)
        active.cut(cut, self.config.index_interval_bytes)
        # The sidecar is never truncated here. A TRUNCATE record cancels its earlier records.
        self._write_sidecar(active, [Truncate(first, file_position.offset, file_position.position)])
        self._runs.cut(first)
        while self._configurations and self._configurations[-1][0] >= first:
            self._configurations.pop()
        # Only recent batches can be undone in memory. Otherwise the producers and transactions are
        # rebuilt from a saved table and the surviving batches.
        if not self.states.truncated(first, file_position.offset):
            self.states.restore(self._states_at(file_position.offset).states, self.controls())
        self._scan = None

    # --- the log's start

    @property
    @only_reads
    def has_garbage(self) -> bool:
        """Whether the next `sync_job` must write a new `log.snapshot`.

        It must if there are files to delete, or many unsaved entries about tiered storage.
        """
        is_due = self._tier_unsaved >= UNSAVED_TIERING_MAX
        return bool(self._garbage or self.compacted.garbage()) or is_due

    @only_reads
    def retention_target(
        self, now_ms: int, high_watermark: int, aged_end: int = 0, limits: LogConfig | None = None
    ) -> int | None:
        """Return the log start offset that retention calls for, or None for no change. `limits`
        takes the place of the log's own settings.

        Nothing is deleted here: the leader proposes an entry that moves the log start there. The
        replica has had the records below `aged_end` for longer than `retention.ms`.
        """
        if self.is_restoring:
            return None
        config, start = limits or self.config, self.log_start_offset
        if self.tier.segments:
            local = self.files_after(self.tier.end)
            return retention.tiered_retention_target(
                self.tier, local, config, start, now_ms, high_watermark, aged_end
            )
        files: Iterable[BatchFile] = chain(self.compacted.files, self._segments)
        size, beside = self.size_bytes, self._bytes_beside
        return retention.retention_target(
            files,
            config,
            start,
            now_ms,
            high_watermark,
            size_bytes=size,
            aged_end=aged_end,
            beside=beside,
        )

    def committed(self, index: int, offset: int) -> None:
        """Apply the CONTROL entries up to the new commit index, whose entry ends at `offset`."""
        self._committed_index = index
        first_control = self.states.controls.first_index
        for at, control in self.states.committed(index, offset):
            start = control.log_start if isinstance(control, Trim) else self._tiering(at, control)
            self.apply_trim(start, at)
        if 0 < first_control <= index:
            for segment in reversed(self._segments):
                if segment.last_index < first_control:
                    break
                segment.tables.committed(index)

    def _tiering(self, index: int, control: TierControl) -> int:
        """Apply a committed entry about tiered storage; return the log start it calls for, or 0."""
        self._tier_unsaved += 1
        # The manifest may already include this entry's effect, although the entry is still in a
        # segment and is applied again after a restart.
        if index <= self.tier.index:
            return 0
        tier = self.tier._replace(index=index)
        if isinstance(control, Uploaded):
            self.tier = tier.with_uploaded(control)
            return control.log_start
        if isinstance(control, LocalTrim):
            self.tier = tier.with_local_start(control.local_start)
            return 0
        start = max(control.drop_remote_below, tier.local_start, self.local_start_offset)
        self.tier = NO_TIER._replace(index=index)
        return start

    def apply_local_trim(self, offset: int, applied_index: int) -> None:
        """Remove the local segments below `offset` whose records are in the object store.

        No log entry is needed, so a replica with a full disk can do this on its own.
        """
        if self.tier.end:
            self.tier = self.tier.with_local_start(offset)
            self.apply_trim(0, applied_index)

    def apply_trim(self, offset: int, applied_index: int | None = None) -> None:
        """Raise the log start to `offset` (at most to the end), and drop unneeded segments.

        A segment is unneeded if all its entries are committed, and it lies completely below the log
        start or below what local retention keeps. It leaves the log at once, and the disk with the
        next `sync_job`. With `offset` 0, only this dropping happens.

        Entries up to `applied_index` count as committed. Without it, only segments that end with a
        batch are dropped: a batch below the new log start must be committed.

        The new `log.snapshot` needs the producers' state at the start of the first segment that
        stays. If that segment has no `.producers` file, the state must be rebuilt from the segments
        since the last such file. These stay until `trim_check` has read them: a damaged one, once
        dropped, would leave the log without a valid `log.snapshot`.
        """
        end = self._segments[-1].end_offset
        self.log_start_offset = max(self.log_start_offset, min(offset, end))
        self.tier = self.tier.trimmed(self.log_start_offset)
        # A segment must stay while it has an unapplied entry about tiered storage: the manifest
        # that replaces the segment would lack that entry's effect.
        if applied_index is not None:
            applied_index = self.states.controls.before_tiering(applied_index)
        if self.compacted.drop_below(max(self.log_start_offset, self.tier.local_start)):
            self._manifest = None
        active = self._segments[-1]
        # The active segment is never dropped. If all its records may go, roll it first.
        if active.size and self._superfluous(active, applied_index) and self.sync.may_create():
            self._segment_producers.save_next()
            self._roll()
        dropped = 0
        sealed = len(self._segments) - 1
        while dropped < sealed and self._superfluous(self._segments[dropped], applied_index):
            dropped += 1
        known = dropped
        while known and not self._segment_producers.is_known(self._segments[known].base):
            known -= 1
        if known:
            self._drop(known)
        if known < dropped and self.trim_check is None:
            segments = self._segments[: dropped - known + 1]
            self.trim_check = self._new_scan(segments, segments[-1].base)

    def trim_checked(self, check: StatesScan, applied_index: int) -> None:
        """Drop the segments that `check`, the present `trim_check`, has read without damage.

        After damage they stay, unread, until a trim reaches a segment with a table of producers.
        A new segment gets one at once, so that no start or truncation has to read the damage.
        """
        if check.result is not None:
            self.trim_check, self._segment_producers.verified_offset = None, check.offset
            self.apply_trim(0, applied_index)
        elif self.sync.may_create():
            self._segment_producers.save_next()
            self.roll()

    def _superfluous(self, segment: Segment, applied_index: int | None) -> bool:
        """Return whether the segment's records may leave this disk, and it is all committed."""
        if segment.end_offset > max(self.log_start_offset, self.tier.local_start):
            return False
        if applied_index is None:
            return next(segment.tables.zeros(segment.last_index)) is None
        return segment.last_index <= applied_index

    def _drop(self, count: int) -> None:
        """Drop the oldest `count` segments, and advance the snapshot position past them.

        Their files stay until a sync job has made the new `log.snapshot` durable, so a crash finds
        either the old log or the new one.
        """
        last = self._segments[count - 1]
        position = LogPosition(last.last_index, self.term(last.last_index), last.end_offset)
        self._meta = SnapshotMeta(position, self._configuration_at(position.index))
        dropped = self._segments[:count]
        self._garbage += dropped
        self._segment_producers.dropped(dropped)
        self.trim_check = None
        del self._segments[:count]
        self._sealed_bytes -= sum([segment.size for segment in dropped])
        self._side_bytes -= sum([segment.side_size for segment in dropped])
        kept = bisect_left(self._with_aborted, position.offset, key=lambda segment: segment.base)
        del self._with_aborted[:kept]
        self._times.dropped(count)
        self._dirty = DirtySegments()
        self.catalog.dropped(position.offset)
        self._runs.rebase(position, min(self.log_start_offset, self.files_start))
        self._configurations = [at for at in self._configurations if at[0] > position.index]
        self._manifest = None

    # --- compaction

    def roll(self) -> None:
        """Seal the active segment unless it is empty, so that it can be compacted or uploaded."""
        if self._segments[-1].size:
            self._roll()

    @property
    @only_reads
    def begins_without_time(self) -> bool:
        """Whether the active segment's first batch has no timestamp, so appends cannot age it."""
        return self._segments[-1].first_timestamp < 0 < self._segments[-1].size

    def roll_after(self, age_ms: int, now_ms: int) -> None:
        """Roll the active segment if its first batch is older than `age_ms`, even in an idle log.

        Clients may send old timestamps, so this rolls at most ten times within `age_ms`.
        """
        active = self._segments[-1]
        is_old = active.size and active.began_ms(now_ms) < now_ms - age_ms
        if is_old and abs(now_ms - self._rolled_ms) >= age_ms // 10:
            self._rolled_ms = now_ms
            self._roll()

    @only_reads
    def compactable(self, index: int, end_offset: int, newest_ms: int) -> Compactable:
        """Return the files that a compaction would read now.

        It takes sealed segments that end at or before the committed entry `index` and `end_offset`,
        and have no timestamp after `newest_ms`.
        """
        if self.trim_check is not None:
            index = -1  # The first segments are deleted, and may be damaged.
        return self._dirty.compactable(self.compacted, self._segments, index, end_offset, newest_ms)

    @only_reads
    def aborted_between(
        self, low: int, high: int, count_max: int = -1
    ) -> tuple[AbortedTransaction, ...]:
        """Return the aborted transactions with records at offsets `low` to `high` - 1.

        These offsets must be below the last stable offset. There may be millions of results, so
        after WouldBlock a call with the same arguments continues where it was. The result is
        in the order of the markers. If it has `count_max` items, there may be more.
        """
        if self._aborted is None or self._aborted[:2] != (low, high):
            self._aborted = low, high, []
        found = self._aborted[2]
        rest = found[-1].last_offset + 1 if found else low
        for count, each in enumerate(reading.aborted_transactions(self._segments, rest, high), 1):
            found.append(each)
            if 0 <= count_max <= len(found):
                break
            if count == ABORTED_PER_TURN:
                self.files.pause()
        self._aborted = None
        return tuple(found)

    def adopt(self, job: CompactionJob, files: Sequence[CompactedSegment]) -> bool:
        """Replace the sources of the compaction `job` by its new `files`.

        The next `sync_job` makes that durable, and only then deletes the sources.

        Returns False, and discards the new files, if the log has changed so that they do not fit.
        """
        count = matches(self.compacted, self._segments, job, files)
        if count is None:
            self.compacted.discard(job.generation)
            return False
        arrivals = [latest_arrival(self.files_between(each.base, each.end)) for each in files]
        self.compacted.replace(files, arrivals)
        self.sync.names_changed()
        self._manifest = None
        if count:
            self._drop(count)
        return True

    # --- snapshots

    def manifest(self) -> bytes:
        """Return the manifest, encoded as in `log.snapshot`; see `snapshot_manifest`."""
        return b"".join(self._manifest_parts())

    def _manifest_parts(self) -> list[bytes]:
        if self._manifest is None:
            self._manifest = self._encoder()(self._states_at(self._meta.position.offset))
            self._scan = None
        return self._manifest

    def _encoder(self) -> Callable[[FoundStates], list[bytes]]:
        """Return an encoder of `log.snapshot` for the log as it is now, to run on any thread.

        It takes the producers' state at the snapshot's position.
        """
        epochs, segments = self._runs.epochs(self._meta.position.index), self.compacted.segments
        manifest = partial(SnapshotManifest, self.birth, self._meta, self.log_start_offset, epochs)
        tier, arrivals = self.tier, saved_arrivals([*self.compacted.files, self._segments[0]])
        return lambda found: manifest_parts(
            manifest(found.states, segments, tier, arrivals), found.encoded
        )

    def _take_garbage(self) -> tuple[Callable[[], bytes], list[str]]:
        """Return a sync job's encoder of `log.snapshot`, and what to delete once it is durable."""
        if not self.sync.owes_manifest:
            self._leaving = []
        encode = self._encoder()
        # The scan may need the batches of the dropped segments. It runs in the job, before the
        # manifest is written and so before they are deleted.
        scan = self._new_scan(self._segments[:1], self._meta.position.offset)
        self._leaving = self._leaving + sources_of(self._garbage, dropped=True)
        removed = [path for segment in self._garbage for path in segment.all_paths()]
        self._garbage, self._scan = [], None
        self._forget_tiering()
        return lambda: b"".join(encode(scan.run())), [*removed, *self.compacted.take_garbage()]

    def _forget_tiering(self) -> None:
        """Forget the applied entries about tiered storage; the next sync job saves their effect.

        `log.catalog` will lack those entries too. That is safe, because only later jobs write it
        without them.
        """
        if self._tier_unsaved:
            for segment in reversed(self._segments):
                if segment.last_index < self._tier_saved:
                    break
                segment.tables.tier_saved(self.tier.index)
        self._tier_saved, self._tier_unsaved = self.tier.index, 0

    def read_snapshot(self, cursor: int, max_bytes: int) -> tuple[SnapshotMeta, bytes, bool]:
        """Return the snapshot's metadata, its bytes from `cursor` on, and whether they end it."""
        stream = self.compacted.stream
        if stream is None or stream.meta != self._meta:
            stream = self.compacted.stream = SnapshotStream(
                self._meta, self._manifest_parts(), self.compacted.files, self.all_epochs()
            )
        return stream.read(cursor, max_bytes)

    def snapshot_sent(self) -> None:
        """Allow the snapshot's files to be deleted again, because no follower receives them now."""
        self.compacted.stream = None

    def receive_snapshot(self, meta: SnapshotMeta) -> SnapshotReceiver:
        """Return a receiver for a leader's snapshot, whose `install` replaces this log."""
        self._receive_no_more()
        self._receiver = SnapshotReceiver(self.sync, self.compacted, meta, self._installed)
        return self._receiver

    def _installed(self, manifest: SnapshotManifest) -> None:
        """Switch to the log that an installed snapshot describes, and delete the old log's files.

        Segments from the snapshot's offset on were never committed. The new log may need their
        names, so they are deleted at once; all other files are deleted in the background.
        """
        paths = self.compacted.all_paths()
        for segment in [*self._garbage, *self._segments]:
            if segment.base >= manifest.meta.position.offset:
                self.sync.remove(segment)
            else:
                paths += segment.all_paths()
        self.sync.installed(paths)
        loaded = installed_log(self.files, self.path, self.config, manifest)
        self._adopt(loaded, self.compacted.generation)

    def _receive_no_more(self) -> None:
        if self._receiver is not None:
            self._receiver.discard()
            self._receiver = None

    # --- durability

    def checkpoint(self) -> Checkpoint:
        active = self._segments[-1]
        detail = encode_detail(self.birth, active.base, active.size, active.side_size)
        return Checkpoint(self.last(), detail)

    def pin_end(self) -> FileEnd | None:
        """Keep the active segment open, so that the write-ahead log can refer to its batches.

        That saves copying them. Returns None if it cannot. See `raftlog.storage.ReferableLog`.
        """
        active = self._segments[-1]
        file = self.sync.pin(active.log_path)
        if file is None:
            return None
        # The folder may go out of reach before the name is synced, while the group commit becomes
        # durable.
        first_index = active.first_index if file.has_durable_name else active.last_index + 1
        return FileEnd(file, first_index, active.size)

    def close(self) -> None:
        """Close the files without a sync. The directory may go once running sync jobs end."""
        self.sync.close()
        self._receive_no_more()
        for segment in [*self._garbage, *self._segments]:
            self.sync.forget(segment)
        self.compacted.close()

    def sync_job(self) -> Callable[[], None]:
        """Return a job for the storage thread that makes all present entries durable.

        If the log has dropped segments, the job also writes a new `log.snapshot`, and then has
        their files deleted.
        """
        producers = self._recent_producers()
        self.sync.also(
            self.catalog.job(self._segments, self._runs, partial(self.sync.touch, recent_bytes=0))
        )
        tables = self._segment_producers.take(self._committed_index, self._segments[0])
        if not self.has_garbage:
            return self.sync.job(producers=producers, segment_tables=tables)
        manifest, removed = self._take_garbage()
        return self.sync.job(manifest, removed, producers, tables)

    def _recent_producers(self) -> Callable[[], bytes] | None:
        """Return an encoder of `log.producers`, or None while a restart can cheaply do without."""
        if self._unsaved_bytes < self.config.producers_save_bytes:
            return None
        last = self.last()
        cost = replay_cost(last.index + 1 - self._unsaved_from, self._unsaved_bytes)
        if not is_worth_saving(len(self.producers), cost):
            return None
        self._unsaved_from, self._unsaved_bytes = last.index + 1, 0
        return partial(encode_recent, last, self.states.copy(last.offset))


@only_reads
def _between(files: Sequence[BatchFile], low: int, high: int) -> Sequence[BatchFile]:
    first = bisect_right(files, low, key=lambda file: file.end_offset)
    return files[first : bisect_left(files, high, key=lambda file: file.base)]
