"""A log that grows and is compacted again and again, next to a list of everything written."""

from random import Random
from typing import NamedTuple

from partitions.broker.storage.compaction.compact import compact
from partitions.broker.storage.compaction.index import decode_index, index_name
from partitions.broker.storage.compaction.job import (
    CompactionJob,
    CompactionResult,
    CompactionSource,
)
from partitions.broker.storage.states.transactions import AbortedTransaction
from partitions.protocol.records import (
    BatchHeader,
    Codec,
    ControlType,
    EndTxnMarker,
    Record,
    build_batch,
    build_end_txn_marker,
    iter_records,
    parse_header,
    set_append_time,
    split_batches,
    stamp,
)
from raftlog.testing.disk import VirtualDisk

DIRECTORY = "partitions/7-orders-3"
RETENTION_MS = 1_000
HORIZON = 0x40
PLAIN = -1


class Violation(AssertionError):
    """Compaction broke a promise."""


class Written(NamedTuple):
    """A record as it was written."""

    record: Record
    producer_id: int


def expect(condition: bool, text: str) -> None:
    """Raise Violation unless the condition holds."""
    if not condition:
        raise Violation(text)


class World:
    """Producers write keys, tombstones and transactions, in batches of all codecs."""

    def __init__(self, seed: int, *, key_map_bytes: int = 1 << 20, segment_bytes: int = 900):
        self.random = Random(seed)
        self.disk = VirtualDisk(self.random)
        self.disk.mkdir(DIRECTORY)
        self.disk.sync_directory("")
        self.disk.sync_directory("partitions")
        self.key_map_bytes = key_map_bytes
        self.segment_bytes = segment_bytes
        self.now_ms = 10_000
        self.drops_markers_at_once = False
        self.end = self.dirty_from = self.generation = 0
        self.sources: tuple[CompactionSource, ...] = ()
        self.records: dict[int, Written] = {}
        """Every record of a client, by offset."""
        self.headers: dict[int, BatchHeader] = {}
        """Every batch, by base offset."""
        self.open: dict[int, int] = {}
        """The first offset of every open transaction, by producer."""
        self.aborted: list[AbortedTransaction] = []
        self.first_compacted: dict[int, int] = {}
        """When a tombstone or marker was compacted for the first time, by offset."""

    # --- writing

    def append(self, batch: bytearray) -> bytes:
        """Stamp the next batch."""
        stamp(batch, self.end, 1 + self.end // 40)
        header = parse_header(batch)
        self.headers[self.end] = header
        self.end = header.next_offset
        return bytes(batch)

    def produce(self, records: list[Record], producer_id: int = PLAIN) -> bytes:
        """A batch of records, part of the producer's transaction if it has an id."""
        base = self.end
        transactional = producer_id != PLAIN
        if transactional:
            self.open.setdefault(producer_id, base)
        batch = build_batch(
            records,
            base_timestamp=records[0].timestamp,
            codec=self.random.choice(list(Codec)),
            producer_id=producer_id,
            producer_epoch=3 if transactional else -1,
            base_sequence=base if transactional else -1,
            transactional=transactional,
        )
        if self.random.random() < 0.1:
            set_append_time(batch, self.now_ms)
            records = [record._replace(timestamp=self.now_ms) for record in records]
        for number, record in enumerate(records):
            self.records[base + number] = Written(
                record._replace(offset=base + number), producer_id
            )
        return self.append(batch)

    def end_transaction(self, producer_id: int, outcome: ControlType) -> bytes:
        """Write the marker."""
        first = self.open.pop(producer_id)
        if outcome is ControlType.ABORT:
            self.aborted.append(AbortedTransaction(producer_id, first, self.end, first))
            for offset, written in list(self.records.items()):
                if offset >= first and written.producer_id == producer_id:
                    del self.records[offset]
        marker = EndTxnMarker(outcome, 5)
        return self.append(
            build_end_txn_marker(
                marker, producer_id=producer_id, producer_epoch=3, timestamp=self.now_ms
            )
        )

    def some_record(self) -> Record:
        """A record with one of a few keys."""
        random = self.random
        key = None if random.random() < 0.03 else b"k%d" % random.randrange(25)
        value = None if random.random() < 0.2 else random.randbytes(random.choice((3, 90, 300)))
        headers = (("h", b"x"),) if random.random() < 0.1 else ()
        self.now_ms += random.choice((0, 1, 100))
        return Record(-1, self.now_ms - random.randrange(50), key, value, headers)

    def some_batch(self) -> bytes:
        """A batch of records or a marker."""
        random = self.random
        producer_id = random.choice((PLAIN, PLAIN, 1, 2, 3))
        if producer_id in self.open and random.random() < 0.5:
            return self.end_transaction(producer_id, random.choice(list(ControlType)))
        return self.produce([self.some_record() for _ in range(random.randint(1, 9))], producer_id)

    def seal(self, batches: list[bytes]) -> None:
        """Write a file with these batches, which are the last ones."""
        base = parse_header(batches[0]).base_offset
        path = f"{DIRECTORY}/{base:020d}.log"
        file = self.disk.open(path, create=True)
        file.pwrite(batches, 0)
        file.sync()
        self.sources += (CompactionSource(path, base, self.end, file.size()),)

    def write(self) -> None:
        """Write a few files. All transactions end: only what is stable is compacted."""
        for _ in range(self.random.randint(1, 3)):
            self.seal([self.some_batch() for _ in range(self.random.randint(1, 12))])
        if self.open:
            outcomes = [(each, self.random.choice(list(ControlType))) for each in list(self.open)]
            self.seal([self.end_transaction(*each) for each in outcomes])

    # --- compacting

    def job(self) -> CompactionJob:
        """The next compaction."""
        return CompactionJob(
            directory=DIRECTORY,
            sources=self.sources,
            dirty_from=self.dirty_from,
            aborted=tuple(self.aborted),
            generation=self.generation + 1,
            now_ms=self.now_ms,
            delete_retention_ms=RETENTION_MS,
            segment_bytes=self.segment_bytes,
            key_map_bytes=self.key_map_bytes,
            bytes_per_second=float("inf"),
            drops_markers_at_once=self.drops_markers_at_once,
        )

    def compact(self) -> CompactionResult:
        """Compact, check the result, and use it instead of the sources."""
        result = compact(self.disk, self.job(), lambda seconds: None)
        self.check(result)
        self.adopt(result)
        return result

    def adopt(self, result: CompactionResult) -> None:
        """Use the new files, and remove all others."""
        self.sources = tuple(
            [
                CompactionSource(f"{DIRECTORY}/{s.name}", s.base, s.end, s.size)
                for s in result.segments
            ]
        )
        self.generation += 1
        self.dirty_from = self.end
        self.aborted.clear()
        kept = {source.path for source in self.sources}
        for name in self.disk.listdir(DIRECTORY):
            if name.endswith(".log") and f"{DIRECTORY}/{name}" not in kept:
                self.disk.unlink(f"{DIRECTORY}/{name}")

    def check(self, result: CompactionResult) -> None:
        """Compare the new files with everything that was written."""
        batches = self.batches_of(result)
        kept = [record for batch in batches for record in records_of(batch)]
        self.check_batches(batches)
        count = sum([parse_header(batch).records_count for batch in batches])
        expect(count == result.records_kept, "the result has a wrong count")
        for record in kept:
            original = self.records.get(record.offset)
            expect(original is not None, f"{record.offset} was aborted or never written")
            expect(original is None or original.record == record, f"{record} has changed")
        self.check_latest(kept)
        self.check_markers(batches)

    def check_latest(self, kept: list[Record]) -> None:
        """One record a key: the latest one, or none if that is an old tombstone. Records without
        a key all stay."""
        keyless = [w.record for w in self.records.values() if w.record.key is None]
        expect([each for each in kept if each.key is None] == keyless, "a keyless record is lost")
        kept = [record for record in kept if record.key is not None]
        latest = {w.record.key: w.record for w in self.records.values() if w.record.key is not None}
        expect(len({record.key for record in kept}) == len(kept), "a key has two records")
        there = {record.key: record for record in kept}
        for key, record in latest.items():
            if record.value is not None:
                expect(there.get(key) == record, f"{key!r} lost its latest value")
            else:
                self.check_age(record.offset, key in there, f"the tombstone of {key!r}")

    def check_age(self, offset: int, is_there: bool, what: str) -> None:
        """A tombstone or marker stays for RETENTION_MS after its first compaction."""
        first = self.first_compacted.setdefault(offset, self.now_ms)
        expect(is_there == (self.now_ms < first + RETENTION_MS), f"{what} is there: {is_there}")

    def check_markers(self, batches: list[memoryview]) -> None:
        """A marker stays as long as records of its transaction."""
        kept = {parse_header(batch).base_offset: parse_header(batch) for batch in batches}
        open_transactions = set()
        for base, original in self.headers.items():
            is_there = base in kept and kept[base].records_count > 0
            if not original.control:
                if is_there and original.transactional:
                    open_transactions.add(original.producer_id)
            elif original.producer_id in open_transactions:
                open_transactions.remove(original.producer_id)
                expect(is_there, f"marker {base} is missing, its records are there")
            elif self.drops_markers_at_once:
                is_last = original.next_offset == self.end
                expect(is_there == is_last, f"marker {base} is there: {is_there}")
            else:
                self.check_age(base, is_there, f"the marker at {base}")

    def check_batches(self, batches: list[memoryview]) -> None:
        """Batches keep what consumers and producers know them by."""
        originals = {each.last_offset: each for each in self.headers.values()}
        for header in map(parse_header, batches):
            original = originals[header.last_offset]
            for name in (
                "leader_epoch", "producer_id", "producer_epoch", "last_sequence", "transactional",
                "control",
            ):  # fmt: skip
                expect(getattr(header, name) == getattr(original, name), f"{name} has changed")
            first = original.base_offset if header.records_count else original.last_offset
            expect(header.base_offset == first, "a batch begins at another offset")
            expect(not header.records_count or header.codec == original.codec, "another codec")
        last = parse_header(batches[-1])
        expect(last.next_offset == self.end, "a consumer would wait at the last offsets for ever")

    def batches_of(self, result: CompactionResult) -> list[memoryview]:
        """All batches of the new files, which must continue each other."""
        offset = self.sources[0].base
        found = []
        for segment in result.segments:
            expect(segment.base == offset, "offsets are missing between files")
            offset = segment.end
            file = self.disk.open(f"{DIRECTORY}/{segment.name}")
            data = file.pread(1 << 30, 0)
            index = self.disk.open(f"{DIRECTORY}/{index_name(segment.name)}")
            decode_index(index.pread(1 << 30, 0), segment.name)
            expect(len(data) == segment.size, "a file has another size than its result says")
            batches = [batch for _, batch in split_batches(data)]
            records = [record for batch in batches for record in iter_records(batch)]
            latest = max([record.timestamp for record in records], default=-1)
            expect(latest == segment.max_timestamp, "the largest timestamp is wrong")
            expect(len(batches) == 1 or segment.size <= self.segment_bytes, "a file is too large")
            found += batches
        expect(offset == self.end, "offsets are missing at the end")
        return found


def records_of(batch: memoryview) -> list[Record]:
    """The records of a client's batch; none for a marker."""
    return [] if parse_header(batch).control else list(iter_records(batch))
