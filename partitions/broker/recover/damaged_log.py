"""Reads what is left of a damaged partition: its directory, and its entries in the write-ahead log.

Nothing here changes a file. The result is in terms of offsets, because Raft's indexes cannot be
determined after lost batches, and a log that becomes the only replica does not need them.
"""

import re
from bisect import bisect_right
from collections.abc import Iterator
from contextlib import closing, suppress
from typing import NamedTuple

from partitions.broker.recover.batches import (
    CompactedScan,
    DamagedBytes,
    FileScan,
    IntactBatch,
    read,
    stamped,
)
from partitions.broker.replicas.creation import Creation
from partitions.broker.storage import PartitionLog, sidecar
from partitions.broker.storage.compaction.index import decode_index, index_name
from partitions.broker.storage.compaction.job import CompactedSegment
from partitions.broker.storage.remote.segments import RemoteSegment
from partitions.broker.storage.remote.tier import DropRemote, TierControl, Uploaded
from partitions.broker.storage.sidecar import (
    Aborted,
    Record,
    Seal,
    Start,
    Term,
    Truncate,
    ZeroEntry,
)
from partitions.broker.storage.snapshot_manifest import (
    MANIFEST_NAME,
    SnapshotManifest,
    decode_manifest,
    decode_states,
)
from partitions.broker.storage.states.controls import Control, decode_control
from partitions.broker.storage.states.log_states import StatesSnapshot
from partitions.broker.storage.states.transactions import AbortedTransaction
from partitions.broker.storage.tables import catalog, pages
from partitions.protocol.log_config import LogConfig, segment_name
from partitions.protocol.records import parse_header
from raftlog.core import decode_configuration
from raftlog.disk.overlay import OverlayFileSystem
from raftlog.errors import CorruptLog, Misconfigured
from raftlog.seams import FileSystem
from raftlog.types import Configuration, Entry, EntryKind, LogPosition, SnapshotMeta
from raftlog.wal.kept_entries import WalTail
from raftlog.wal.wal import RecoveredGroup

_SEGMENT = re.compile(r"(\d{20})\.(log|raft|producers)")
_COMPACTED = re.compile(r"(\d{20})\.(\d+)\.log")
_NO_END = 2**63 - 1


class OffsetGap(NamedTuple):
    """The offsets `base` to `end` - 1 have no intact batch."""

    base: int
    end: int
    damages: tuple[DamagedBytes, ...]
    """The bytes where the batches should be; none if the file is missing, or ends before the
    gap."""


class Remains:
    """Everything that can still be read of a damaged replica. Creating it raises Misconfigured if
    no log can be made from that, or OSError."""

    def __init__(
        self, fs: FileSystem, path: str, creation: Creation, known: RecoveredGroup, tail: WalTail
    ) -> None:
        self.path = path
        self._fs = fs
        self._names = fs.listdir(path)
        self._term_max = known.hard_state.term
        self._terms: list[tuple[int, int]] = []
        """The (offset, term) at which each term begins. Both numbers rise."""
        self._zeros: list[Entry] = []
        self._sealed: dict[int, int] = {}
        """The end offset of each segment that is known to be complete, by base offset."""
        self._starts: dict[int, Start] = {}
        self.aborted: list[AbortedTransaction] = []
        """Those that can still be read from the sidecars."""
        self.unsure: set[int] = set()
        """The base offsets of the segments whose sidecars are damaged or missing."""
        self.bases = sorted({int(x[1]) for x in map(_SEGMENT.fullmatch, self._names) if x})
        for base in self.bases:
            self._read_sidecar(base)
        self.has_manifest = True
        self.manifest = self._manifest(creation)
        start = self.manifest.meta.position
        self.bases = [base for base in self.bases if base >= start.offset]
        self._join(known, tail, start)
        self.last_index = max(known.last_index, start.index, self.manifest.tier.index)
        self.controls = [
            entry
            for entry in self._zeros
            if entry.kind is EntryKind.CONTROL and self._is_due(entry)
        ]

    # --- what the small files say

    def _content(self, name: str) -> bytes:
        if name in self._names:
            with suppress(IsADirectoryError), closing(self._fs.open(f"{self.path}/{name}")) as file:
                return read(file, file.size(), 0)
        return b""

    def _read_sidecar(self, base: int) -> None:
        data = self._content(f"{segment_name(base)}.raft")
        found = pages.salvage(data, sidecar.salt_of(base), len(sidecar.MAGIC))
        records = [record for _, _, record in found]
        if not records or None in records:
            self.unsure.add(base)
            records = _merged(self._described(base), records)
        for record in records:
            self._take(base, record)

    def _described(self, base: int) -> list[Record]:
        """Return the essential Raft metadata of the segment at offset `base`, such as its start
        position and terms. It is read from the log's catalog file, which duplicates that part of
        each segment's own metadata file (`.raft`)."""
        rows = [
            catalog.decode_row(x) for _, x in catalog.frames(self._content(catalog.CATALOG_NAME))
        ]
        for row in [row for row in rows if row.start.base == base][-1:]:
            return [row.start, *row.terms, *row.kept]
        return []

    def _take(self, base: int, record: Record | None) -> None:
        match record:
            case Start():
                self._starts[base] = record
                self._note_term(base, record.previous_term)
                self._add(_configuration_at(record))
            case ZeroEntry(index, term, kind, offset, _, payload):
                self._note_term(offset, term)
                self._add(Entry(index, term, kind, offset, 0, payload))
            case Term(_, term, offset):
                self._note_term(offset, term)
            case Aborted(_, transaction):
                self.aborted.append(transaction)
            case Seal(_, end, _, _):
                self._sealed[base] = end
            case Truncate(first, offset, _):
                self._sealed.pop(base, None)
                self._zeros = [entry for entry in self._zeros if entry.index < first]
                self._terms = [each for each in self._terms if each[0] < offset]
                self.aborted = [each for each in self.aborted if each.last_offset < offset]

    def _note_term(self, offset: int, term: int) -> None:
        if not self._terms or (offset >= self._terms[-1][0] and term > self._terms[-1][1]):
            self._terms.append((offset, term))

    def _add(self, entry: Entry) -> None:
        if entry.kind in (EntryKind.CONFIG, EntryKind.CONTROL):
            self._zeros.append(entry)

    def table_at(self, base: int) -> StatesSnapshot | None:
        """Return the producers and open transactions at the start of the segment `base`, or None if
        its `.producers` file is damaged or missing."""
        with suppress(CorruptLog):
            return decode_states(self._content(f"{segment_name(base)}.producers"), "")
        return None

    def _manifest(self, creation: Creation) -> SnapshotManifest:
        data = self._content(MANIFEST_NAME)
        with suppress(CorruptLog):
            return decode_manifest(data, "")
        compacted = [found for found in map(_COMPACTED.fullmatch, self._names) if found]
        start = creation.restored[0] if creation.restored else None
        new = PartitionLog.create(
            OverlayFileSystem(self._fs),
            "new",
            LogConfig(),
            creation.snapshot(),
            restored_start=start,
        )
        first = decode_manifest(new.manifest(), "")
        controls = [_control(x) for x in self._zeros if x.kind is EntryKind.CONTROL]
        is_tiered = any(isinstance(each, TierControl) for each in controls)
        uploads = [each.segments[0].base for each in controls if isinstance(each, Uploaded)]
        names_all = not is_tiered or first.log_start in (*uploads, *self.bases[:1])
        # A log that was never trimmed or compacted has no manifest, and needs none.
        if MANIFEST_NAME not in self._names and not compacted and names_all:
            return first
        self.has_manifest = False
        if is_tiered or not self.bases:
            raise Misconfigured(
                f"{self.path}/{MANIFEST_NAME} is damaged or missing, so the older records cannot "
                "be found. If they are in object storage, use `quorate topic restore`"
            )
        return self._guessed(first, compacted)

    def _guessed(self, first: SnapshotManifest, compacted: list[re.Match[str]]) -> SnapshotManifest:
        """Reconstruct the log's lost manifest (its start offset and its list of compacted files)
        from the names of the files. If files of several compactions exist, the oldest are in use:
        had a later compaction taken effect, it would have removed them."""
        base, start = self.bases[0], self._starts.get(self.bases[0])
        generation = min((int(found[2]) for found in compacted), default=0)
        names = {int(x[1]): x[0] for x in compacted if int(x[2]) == generation and int(x[1]) < base}
        ends = [*sorted(names)[1:], base]
        segments = [
            CompactedSegment(names[low], low, high, 0, -1)
            for low, high in zip(sorted(names), ends, strict=False)
        ]
        position = LogPosition(0, start.previous_term if start else 0, base)
        return first._replace(
            meta=SnapshotMeta(position, first.meta.configuration),
            log_start=min(names, default=base),
            states=self.table_at(base) or StatesSnapshot(base, {}, {}),
            segments=tuple(segments),
        )

    def _join(self, known: RecoveredGroup, tail: WalTail, start: LogPosition) -> None:
        """Decide at which offset the segment files end, and the entries of the write-ahead log take
        over."""
        entries = tail.entries
        if any(entry.index == start.index and entry.term != start.term for entry in entries):
            entries = []  # a leader's snapshot has replaced them
        self._tail = [entry for entry in entries if entry.index > start.index]
        self._lost = tail.lost
        checkpoint = known.checkpoint.position if known.checkpoint else None
        is_exact = checkpoint is not None and checkpoint.index == known.trusted
        self._end = max(start.offset, checkpoint.offset if checkpoint and is_exact else 0)
        """The log is known to have had all offsets below this one."""
        self._files_end = _NO_END
        if tail.continues(known.trusted):
            self._zeros = [entry for entry in self._zeros if entry.index <= known.trusted]
            if self._tail or is_exact or not known.trusted:
                self._end = self._files_end = self._tail[0].base if self._tail else self._end
            self.aborted = [each for each in self.aborted if each.last_offset < self._files_end]
        else:
            self._end = max([self._end, *self._sealed.values()])
        last = self._zeros[-1].index if self._zeros else 0
        for entry in self._tail:
            if entry.index > last:
                self._add(entry)

    def _is_due(self, entry: Entry) -> bool:
        """Return whether a control entry (a Raft entry without records) has to be copied from a
        damaged log to its replacement, because the log's snapshot does not include the entry's
        effect yet."""
        applied = self.manifest.tier.index if isinstance(_control(entry), TierControl) else 0
        return entry.index > max(applied, self.manifest.meta.position.index)

    @property
    def configuration(self) -> Configuration:
        """The newest Raft configuration that can still be read of the replica."""
        start = self.manifest.meta.position.index
        for entry in reversed(self._zeros):
            if entry.kind is EntryKind.CONFIG and entry.index > start:
                return decode_configuration(entry.payload)
        return self.manifest.meta.configuration

    @property
    def size_bytes(self) -> int:
        """An estimate of the disk space that the rebuilt log needs."""
        size = sum(len(entry.payload) for entry in self._tail)
        for name in self._names:
            with suppress(IsADirectoryError), closing(self._fs.open(f"{self.path}/{name}")) as file:
                size += file.size()
        return size

    def remote(self, base: int, end: int) -> list[RemoteSegment]:
        """Return the segments in the object store that hold some of the offsets `base` to `end` -
        1."""
        found: list[RemoteSegment] = []
        for segment in self.manifest.tier.segments.since(base):
            if segment.base >= end:
                break
            found.append(segment)
        for control in map(_control, self.controls):
            if isinstance(control, Uploaded):
                found += [x for x in control.segments if x.base < end and x.end > base]
            elif isinstance(control, DropRemote):
                found.clear()
        return found

    def segment_of(self, offset: int) -> int:
        """Return the base offset of the last segment that begins at or before `offset`, or -1 if
        there is none."""
        return [-1, *self.bases][bisect_right(self.bases, offset)]

    # --- the batches

    def compacted(self, segment: CompactedSegment) -> Iterator[IntactBatch | OffsetGap]:
        """Yield the intact batches and the gaps of a compacted file. A gap may be wider than what
        was lost, since compaction leaves gaps too."""
        index, size, offset, damages = None, 0, segment.base, []
        with suppress(CorruptLog):
            index = decode_index(self._content(index_name(segment.name)), "")
        if segment.name in self._names:
            path = f"{self.path}/{segment.name}"
            with suppress(IsADirectoryError), closing(self._fs.open(path)) as file:
                size = file.size()
                for found in CompactedScan(file, path, segment.base, segment.end, index):
                    if isinstance(found, DamagedBytes):
                        damages.append(found)
                        continue
                    if damages and offset < found.header.base_offset:
                        yield OffsetGap(offset, found.header.base_offset, tuple(damages))
                    offset, damages = found.header.next_offset, []
                    yield found
        if (damages or size < segment.size) and offset < segment.end:
            yield OffsetGap(offset, segment.end, tuple(damages))

    def batches(self) -> Iterator[IntactBatch | OffsetGap]:
        """Yield the damaged log's intact batches, and the ranges of lost offsets between them, in
        offset order from the position of the log's snapshot on. Leader epochs are corrected so that
        they never fall."""
        position = self.manifest.meta.position
        offset, epoch, damages = position.offset, position.term, []
        for found in self._found():
            if isinstance(found, DamagedBytes):
                damages.append(found)
            elif (header := found.header).base_offset >= offset:
                if header.base_offset > offset:
                    yield OffsetGap(offset, header.base_offset, tuple(damages))
                epoch = max(epoch, min(header.leader_epoch, self._term_max))
                offset, damages = header.next_offset, []
                yield stamped(found.data, header.base_offset, epoch)
        end = max(self._end, self._tail[-1].end if self._tail else 0)
        if damages and self._files_end == _NO_END:
            yield OffsetGap(offset, max(offset + sum(map(_span, damages)), end), tuple(damages))
        elif offset < end:
            yield OffsetGap(offset, end, tuple(damages))

    def _found(self) -> Iterator[IntactBatch | DamagedBytes]:
        for base, following in zip(self.bases, [*self.bases[1:], _NO_END], strict=False):
            name = f"{segment_name(base)}.log"
            end = min(following, self._sealed.get(base, _NO_END), self._files_end)
            if name in self._names:
                path = f"{self.path}/{name}"
                with suppress(IsADirectoryError), closing(self._fs.open(path)) as file:
                    yield from map(self._with_term, FileScan(file, path, base, end))
        for entry in self._tail:
            if entry.kind is EntryKind.DATA and entry.index not in self._lost:
                yield stamped(entry.payload, entry.base, entry.term)

    def _with_term(self, found: IntactBatch | DamagedBytes) -> IntactBatch | DamagedBytes:
        """Correct a batch's leader epoch, which its CRC does not cover, from the Raft terms in the
        segment's `.raft` metadata file, if that file is intact."""
        if isinstance(found, DamagedBytes):
            return found
        offset = found.header.base_offset
        count = bisect_right(self._terms, offset, key=lambda each: each[0])
        base = self.segment_of(offset)
        if not count or base in self.unsure or (base not in self._sealed and offset >= self._end):
            return found
        return stamped(found.data, offset, self._terms[count - 1][1])


def _control(entry: Entry) -> Control:
    """Decode a control entry. Its checksum was right, so if that fails, a later release has written
    it, and Misconfigured is raised."""
    try:
        return decode_control(entry.payload)
    except CorruptLog as error:
        raise Misconfigured(str(error)) from None


def _span(damage: DamagedBytes) -> int:
    """Return how many offsets a damaged batch covers, if its header's last offset delta and record
    count agree on that. Otherwise return 0."""
    header = parse_header(damage.head) if damage.head else None
    return header.span if header and header.span == header.records_count else 0


def _configuration_at(start: Start) -> Entry:
    index, term = start.previous_index, start.previous_term
    return Entry(index, term, EntryKind.CONFIG, start.base, 0, start.configuration)


def _merged(described: list[Record], own: list[Record | None]) -> list[Record | None]:
    """Merge the metadata records `own` of a segment's damaged `.raft` file with their second copies
    `described` from the log's catalog file, in the order of their Raft indexes."""
    lost = [record for record in described if record not in own]
    lost.sort(key=_index_of, reverse=True)
    merged: list[Record | None] = []
    for record in own:
        while lost and record is not None and _index_of(lost[-1]) < _index_of(record):
            merged.append(lost.pop())
        merged.append(record)
    return [*merged, *reversed(lost)]


def _index_of(record: Record) -> int:
    return record.index if isinstance(record, ZeroEntry | Term) else 0
