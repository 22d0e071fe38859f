"""Rebuilds the damaged index of a segment or of a compacted file from its batches.

A segment's index is in the POINTS records of its `.raft` file. New ones take exactly the place of
the damaged bytes, so no other record moves, and a crash while they are written leaves the same kind
of damage, or less.

A compacted file's index also has the only checksums of its batches' offsets. So it is only rebuilt
if what is left of it confirms that the new index is the same.
"""

from collections.abc import Container, Sequence
from contextlib import closing
from itertools import pairwise
from typing import Protocol

from partitions.broker.storage import sidecar
from partitions.broker.storage.compaction.files import CompactedFile
from partitions.broker.storage.compaction.index import IndexBuilder, is_same_index
from partitions.broker.storage.errors import ADVICE
from partitions.broker.storage.files import FileCache
from partitions.broker.storage.log import PartitionLog
from partitions.broker.storage.offset_index import POINT_BYTES, IndexPoint, SparseIndex
from partitions.broker.storage.segment import Segment
from partitions.broker.storage.sidecar import FRAME_BYTES, Points, Record, Truncate
from partitions.broker.storage.tables.pages import PageContents, decode_page, salvage
from partitions.protocol.records.header import HEADER_BYTES, parse_header, plausible
from raftlog.errors import CorruptLog
from raftlog.only_reads import only_reads


class Repair(Protocol):
    """Rebuilds the damaged index of one file: `find` on a thread, then `apply` on the event
    loop."""

    def find(self) -> None:
        """Compute the new index from the batches, on a thread. Raises CorruptLog if more than the
        index is damaged, and OSError."""

    @property
    def is_current(self) -> bool:
        """Whether the result of `find` still applies: not if the file was truncated or removed
        since."""

    def apply(self) -> None:
        """Overwrite the damaged bytes with what `find` has computed. Call this on the event loop;
        the log's next sync job makes it durable."""


@only_reads
def repair_of(log: PartitionLog, owner: object) -> Repair | None:
    """Return the Repair for a damaged index, or None if the log does not have that file. `owner` is
    the CompactedFile or SegmentTables that has reported the damage to `TableCache.on_damage`."""
    if isinstance(owner, CompactedFile):
        return _CompactedRepair(log, owner)
    for file in log.batch_files():
        if isinstance(file, Segment) and file.tables is owner:
            return _SidecarRepair(log, file)
    return None


def _patch(log: PartitionLog, path: str, patches: Sequence[tuple[int, bytes]]) -> None:
    for position, data in patches:
        log.sync.write(path, [data], position)
    if log.files.pool is not None:
        log.files.pool.drop(path)


class _CompactedRepair:
    def __init__(self, log: PartitionLog, file: CompactedFile) -> None:
        self._log = log
        self._file = file
        self._index = b""

    @property
    def is_current(self) -> bool:
        part = self._log.compacted
        is_sent = part.stream is not None and self._file.log_path in part.stream.paths
        return is_sent or self._file in part.files

    @only_reads
    def find(self) -> None:
        file = self._file
        index = IndexBuilder(file.base)
        with closing(file.files.fs.try_open(file.log_path)) as batches:
            while len(data := batches.pread(HEADER_BYTES, index.size)) == HEADER_BYTES:
                header = parse_header(data)
                if not plausible(header) or not file.base <= header.base_offset < file.end_offset:
                    raise file.corrupt(index.size, "this is not a batch")
                index.add(header)
        self._index = index.encode()
        with closing(file.files.fs.try_open(file.index_path)) as damaged:
            size = damaged.size()
            if size > len(self._index) or not is_same_index(self._index, damaged.pread(size, 0)):
                raise CorruptLog(f"{file.index_path} is damaged beyond repair. {ADVICE}")

    def apply(self) -> None:
        _patch(self._log, self._file.index_path, [(0, self._index)])


class _SidecarRepair:
    def __init__(self, log: PartitionLog, segment: Segment) -> None:
        self._log = log
        self._segment = segment
        self._patches: list[tuple[int, bytes]] = []
        """Each patch is a byte position in the segment's `.raft` file, and the bytes to write
        there."""
        tables = segment.tables
        self._version = tables.version
        self._checksum = tables.checksum
        self._ends = {*tables.page_ends, segment.described}
        """The `.raft` file is read in pages that begin at these byte positions, so no rebuilt
        record may span one of them."""
        self._side_size, self._size = segment.side_size, segment.size
        self._limit = segment.last_index + 1 - segment.first_index
        """The index points from this Raft index on (relative to the segment's first) are not in the
        `.raft` file yet, so the repair must not write them."""
        if tables.unsaved_points:
            self._limit = tables.fresh.points.point(tables.points_saved).index

    @property
    def is_current(self) -> bool:
        segment = self._segment
        return segment.tables.version == self._version and segment in self._log.batch_files()

    def apply(self) -> None:
        _patch(self._log, self._segment.raft_path, self._patches)
        self._segment.tables.version += 1

    @only_reads
    def find(self) -> None:
        files = FileCache(self._log.files.fs)
        copy = Segment(files, self._log.path, self._segment.start)
        try:
            self._find(copy, files.read(copy.raft_path, self._side_size, 0))
        finally:
            for path in copy.all_paths():
                files.forget(path)

    def _find(self, copy: Segment, data: bytes) -> None:
        begin = len(sidecar.MAGIC)
        whole, checksum = decode_page(data, copy.salt, copy.first_index, begin)
        if checksum != self._checksum or len(data) < self._side_size:
            raise CorruptLog(f"{copy.raft_path}: more than its index is damaged. {ADVICE}")
        parts = list(salvage(data, copy.salt, begin))
        before = PageContents(copy.first_index)
        for number, (start, end, record) in enumerate(parts):
            if record is not None:
                before.take(record)
                continue
            last = before.points.point(len(before.points) - 1)
            limit = self._limit_before([each[2] for each in parts[number:]], copy.first_index)
            choice = self._boundaries(copy, whole.zeros, last, limit) or [last]
            ends = [start, *sorted(each for each in self._ends if start < each < end), end]
            for low, high in pairwise(ends):
                first, stop = [len(choice) * (at - start) // (end - start) for at in (low, high)]
                records = _fill(high - low, choice[first : max(stop, first + 1)])
                for each in records:
                    before.take(each)
                self._patches.append((low, b"".join(copy.frames(records))))

    def _limit_before(self, later: Sequence[Record | None], first_index: int) -> int:
        """Return the Raft index, relative to the segment's first, below which rebuilt index points
        must stay. `later` are the records that follow the damaged bytes in the `.raft` file, whose
        points and truncations they must not overlap."""
        limits = [each.first - first_index for each in later if isinstance(each, Truncate)]
        points = SparseIndex()
        points.extend(next((r.columns for r in later if isinstance(r, Points) and r.columns), b""))
        return min([self._limit, *limits, *([points.point(0).index] if len(points) else [])])

    def _boundaries(
        self, copy: Segment, zeros: Container[int], last: IndexPoint, limit: int
    ) -> list[IndexPoint]:
        """Read the segment's batches after the index point `last`, and return a new point for each
        of them. Stop at the Raft index `limit`, which is relative to the segment's first."""
        found: list[IndexPoint] = []
        index, latest = last.index, last.max_before
        if index >= limit:
            return found
        for position, header in copy.headers(last.position, self._size, copy.base + last.offset):
            while copy.first_index + index in zeros:
                index += 1
            if index >= limit:
                break
            if position > last.position:
                found.append(IndexPoint(index, header.base_offset - copy.base, position, latest))
            copy.check_batch(position, header)
            index, latest = index + 1, max(latest, copy.latest_of(position, header))
        return found


def _fill(size: int, choice: Sequence[IndexPoint]) -> list[Points]:
    """Return records of the sparse index that take exactly `size` bytes, to overwrite a damaged
    range of a `.raft` file. Their points are chosen evenly from `choice`. Points may repeat, and
    records may be empty."""
    records = next(
        count
        for count in range(1, POINT_BYTES + 1)
        if (size - count * FRAME_BYTES) % POINT_BYTES == 0
    )
    count = (size - records * FRAME_BYTES) // POINT_BYTES
    if count < 0:
        raise CorruptLog(
            f"a segment's sidecar file cannot be repaired: its {size} damaged bytes cannot have "
            f"been index entries, the only part that can be rebuilt. {ADVICE}"
        )
    points = SparseIndex()
    for number in range(count):
        points.add(*choice[number * len(choice) // count])
    return [Points(points.encode(0)), *[Points(b"")] * (records - 1)]
