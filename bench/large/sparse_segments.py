"""Fills the topic of a stopped broker with terabytes of segments that take little disk space.

The logs are those that batches of 4 KiB would have left, one record in each, a millisecond apart.
Catalogs and the newest segments are complete. All other files have their true size, but are holes,
except around the probes. So the scrub must be off, and whoever reads further than `VALID_BYTES`
from a probe finds damage, which takes the replica offline.
"""

from collections.abc import Callable
from pathlib import Path
from random import Random, SystemRandom
from typing import NamedTuple

from partitions.broker.recover.copies import opened
from partitions.broker.storage import PartitionLog, sidecar
from partitions.broker.storage.log.partition_log import POINTS_PER_RECORD
from partitions.broker.storage.offset_index import POINT_BYTES, START, IndexPoint, SparseIndex
from partitions.broker.storage.segment import Segment
from partitions.broker.storage.snapshot_manifest import encode_states
from partitions.broker.storage.states.log_states import StatesSnapshot
from partitions.broker.storage.syncing import encode_detail
from partitions.broker.storage.tables.catalog import CATALOG_NAME, CatalogRow, encode_row
from partitions.broker.storage.tables.pages import CHECKSUM_MASK, NONE_BELOW, PAGE, checksum_of
from partitions.broker.storage.tables.segment_tables import PAGE_BYTES
from partitions.protocol.log_config import segment_name
from partitions.protocol.records import Record, build_batch
from raftlog.disk.fs import OsFileSystem
from raftlog.disk.properties import read_properties
from raftlog.storage import Checkpoint
from raftlog.types import Entry, EntryKind, LogPosition
from raftlog.wal.wal import WAL_SEGMENT_BYTES

BATCH_BYTES = 4096
VALID_BYTES = 1024 * 1024
"""The most that a fetch at a probe may ask for."""
PROBES = 4
"""In each partition."""
FIRST_MS = 1_600_000_000_000
"""The timestamp of offset 0."""
_RECORD_BYTES = sidecar.FRAME_BYTES + POINTS_PER_RECORD * POINT_BYTES
_PAGE_RECORDS = PAGE_BYTES // _RECORD_BYTES
_PAGE_POINTS = _PAGE_RECORDS * POINTS_PER_RECORD
_VALUE = bytes(BATCH_BYTES - 70)


class Probe(NamedTuple):
    """A record that can be fetched by its offset, and found by its timestamp."""

    partition: int
    offset: int
    timestamp_ms: int


def generate(data: Path, topic: str, segments: int, segment_bytes: int) -> list[Probe]:
    """Spread `segments` over the partitions of an empty topic in the directory `data`.

    Its broker has the only replicas, and has led them. Each partition also gets two small segments.
    """
    probes: list[Probe] = []

    def fill(log: PartitionLog, partitions: int) -> Checkpoint:
        if log.end:
            raise ValueError(f"{data} has no empty topic {topic}")
        partition = int(log.path.rpartition("-")[2])
        count = len(range(partition, segments, partitions))
        checkpoint, offsets = _fill(data / log.path, log, count, segment_bytes // BATCH_BYTES)
        probes.extend([Probe(partition, offset, FIRST_MS + offset) for offset in offsets])
        return checkpoint

    extend_logs(data, topic, fill)
    return probes


def extend_logs(data: Path, topic: str, fill: Callable[[PartitionLog, int], Checkpoint]) -> None:
    """In a stopped broker's directory, call `fill(log, number of partitions)` for each log of a
    topic, and record the end that it returns."""
    fs = OsFileSystem(str(data))
    found = opened(fs, read_properties(fs), WAL_SEGMENT_BYTES, None, SystemRandom())
    logs = {
        group: log
        for group, log in found.logs.items()
        if isinstance(log, PartitionLog) and found.copies[group].topic == topic
    }
    is_done = False
    try:
        if not logs or not all(log.last().term for log in logs.values()):
            raise ValueError(f"{data} has no topic {topic} whose partitions have had a leader")
        for group, log in logs.items():
            checkpoint = fill(log, len(logs))
            found.wal.stage_reset(group, log.snapshot()._replace(position=checkpoint.position))
            found.wal.stage_checkpoint(group, checkpoint)
        is_done = True
    finally:
        found.close(clean=is_done)


def _batch(offset: int, term: int) -> bytes:
    time = FIRST_MS + offset
    records = [Record(value=_VALUE, timestamp=time)]
    batch = bytes(build_batch(records, base_timestamp=time, base_offset=offset, leader_epoch=term))
    assert len(batch) == BATCH_BYTES
    return batch


def _fill(
    directory: Path, log: PartitionLog, count: int, batches: int
) -> tuple[Checkpoint, list[int]]:
    """Add `count` segments of so many batches; returns the log's end, and the probes' offsets."""
    index, term, _ = log.last()
    log.append([Entry(index + 1, term, EntryKind.DATA, 0, 1, _batch(0, term))])
    log.roll()
    first, second = log.batch_files()
    assert isinstance(first, Segment) and isinstance(second, Segment)
    log.save_times(first)
    log.sync_job()()
    random, start, rows, offsets = Random(directory.name), second.start, [], []
    probed = {number * (count - 1) // (PROBES - 1) for number in range(PROBES)}
    for number in range(count):
        segment = _Sparse(directory, start, batches)
        rows.append(encode_row(segment.write()))
        if number in probed:
            offsets.append(segment.make_valid(random.randrange(batches)))
        start = start._replace(
            base=start.base + batches, previous_index=start.previous_index + batches
        )
    with (directory / CATALOG_NAME).open("ab") as catalog:
        catalog.writelines(rows)
    active = _Sparse(directory, start, 1)
    active.write_active()
    position = LogPosition(start.previous_index + 1, term, start.base + 1)
    detail = encode_detail(start.birth, start.base, BATCH_BYTES, len(active.head))
    return Checkpoint(position, detail), offsets


class _Sparse:
    """One segment. Every batch but the first is a point; the last points are not in the sidecar."""

    def __init__(self, directory: Path, start: sidecar.Start, batches: int) -> None:
        self._stem = directory / segment_name(start.base)
        self._start = start
        self._batches = batches
        self._records = (batches - 1) // POINTS_PER_RECORD
        self._salt = sidecar.salt_of(start.base)
        self._opening: list[sidecar.Record] = [start, sidecar.Times(FIRST_MS + start.base, b"")]
        self._tail = b""
        self.head = sidecar.MAGIC + b"".join([self._encode(each) for each in self._opening])

    def write_active(self) -> None:
        """The files of a segment that is not sealed."""
        self._create(".raft", self.head, len(self.head))
        self._create(".log", _batch(self._start.base, self._start.previous_term), BATCH_BYTES)
        self._write_producers()

    def write(self) -> CatalogRow:
        """The files of a sealed segment, and its row."""
        start, batches = self._start, self._batches
        end, size = start.base + batches, batches * BATCH_BYTES
        seal = sidecar.Seal(start.previous_index + batches, end, size, FIRST_MS + end - 1)
        self._create(".raft", b"", self._position(self._records) + len(self._encode(seal)))
        self._create(".log", b"", size)
        self._write_producers()
        return CatalogRow(start, self._pages(seal), [], [], seal, FIRST_MS + start.base, True)

    def _pages(self, seal: sidecar.Seal) -> bytes:
        self._tail = self._encode(seal)
        firsts, pages = range(0, max(1, self._records), _PAGE_RECORDS), []
        for first in firsts:
            stop = min(first + _PAGE_RECORDS, self._records)
            is_last = first == firsts[-1]
            others = [*([] if first else self._opening), *([seal] if is_last else [])]
            checksum = sum(checksum_of(each, self._encode(each)) for each in others) & CHECKSUM_MASK
            end = self._position(stop) + is_last * len(self._tail)
            limit = self._start.previous_index + 2 + stop * POINTS_PER_RECORD
            point = self._point(1 + first * POINTS_PER_RECORD) if stop else START
            pages.append(PAGE.pack(end, checksum, limit, *point, 0, 0, NONE_BELOW, -1, 0))
        return b"".join(pages)

    def make_valid(self, number: int) -> int:
        """Write what a look-up of this batch reads; returns its offset."""
        first = min(max(0, number - 1) // _PAGE_POINTS * _PAGE_RECORDS, self._records)
        low = max(0, first - _PAGE_RECORDS)  # the last points may be those of the page before
        records = range(low, min(first + _PAGE_RECORDS, self._records))
        self._write(".raft", 0, self.head)
        self._write(".raft", self._position(low), b"".join(map(self._points, records)))
        self._write(".raft", self._position(self._records), self._tail)
        begin = max(0, number - POINTS_PER_RECORD)
        stop = min(number + VALID_BYTES // BATCH_BYTES + POINTS_PER_RECORD, self._batches)
        base, term = self._start.base, self._start.previous_term
        data = b"".join([_batch(base + each, term) for each in range(begin, stop)])
        self._write(".log", begin * BATCH_BYTES, data)
        return base + number

    def _point(self, number: int) -> IndexPoint:
        return IndexPoint(
            number, number, number * BATCH_BYTES, FIRST_MS + self._start.base + number - 1
        )

    def _points(self, record: int) -> bytes:
        points = SparseIndex()
        for number in range(POINTS_PER_RECORD):
            points.add(*self._point(1 + record * POINTS_PER_RECORD + number))
        return self._encode(sidecar.Points(points.encode(0)))

    def _position(self, record: int) -> int:
        return len(self.head) + record * _RECORD_BYTES

    def _encode(self, record: sidecar.Record) -> bytes:
        return sidecar.encode(record, self._salt)

    def _write_producers(self) -> None:
        states = encode_states(StatesSnapshot(self._start.base, {}, {}))
        self._create(".producers", states, len(states))

    def _create(self, suffix: str, data: bytes, size: int) -> None:
        with self._stem.with_suffix(suffix).open("wb") as file:
            file.write(data)
            file.truncate(size)

    def _write(self, suffix: str, position: int, data: bytes) -> None:
        with self._stem.with_suffix(suffix).open("r+b") as file:
            file.seek(position)
            file.write(data)
