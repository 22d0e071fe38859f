"""A log whose records have keys, with compactions at any time, next to a list of its entries."""

from random import Random

from partitions.broker.storage import PartitionLog
from partitions.broker.storage.compaction.compact import attempt
from partitions.broker.storage.compaction.job import (
    CompactionFailure,
    CompactionJob,
    CompactionResult,
)
from partitions.protocol.records import Record, build_batch, iter_records, split_batches
from raftlog.testing.disk import VirtualDisk
from raftlog.types import Entry, EntryKind
from tests.kits.broker.storage import TINY, Modelled

ALL = 1 << 62
NOW_MS = 5_000


class CompactingLog(Modelled):
    """The list keeps all records, also those that a compaction removes."""

    def __init__(self, seed: int = 1) -> None:
        super().__init__(VirtualDisk(Random(seed)), TINY)
        self.random = Random(seed)
        self.now_ms = NOW_MS
        self.running: CompactionJob | None = None
        self.adopted = 0

    def produce(self, count: int = 1) -> None:
        """Append batches of a few keys."""
        for _ in range(count):
            base = self.last.offset
            records = [
                Record(-1, NOW_MS + self.random.randrange(300), b"k%d" % key, b"%d" % (base + at))
                for at, key in enumerate(self.random.choices(range(8), k=self.random.randint(1, 4)))
            ]
            payload = build_batch(
                records, base_timestamp=NOW_MS, base_offset=base, leader_epoch=self.term
            )
            index = self.last.index + 1
            self.append(Entry(index, self.term, EntryKind.DATA, base, len(records), bytes(payload)))

    def reopen(self) -> None:
        """The process of a compaction may live on for a while; nobody waits for its result."""
        super().reopen()
        job, self.running = self.running, None
        self.now_ms += 1_000
        if job is not None and self.random.random() < 0.5:
            self.finish(job)

    # --- compaction

    def begin(self, *, roll: bool = True) -> CompactionJob | None:
        """Begin to compact everything that is there, if there is anything."""
        self.committed = self.last.index
        if roll:
            self.log.roll()
        found = self.log.compactable(self.committed, ALL, ALL)
        if not found.sources:
            return None
        self.now_ms += 10  # two compactions of a log never begin in the same millisecond
        return CompactionJob(
            directory=self.log.path,
            sources=found.sources,
            dirty_from=found.dirty_from,
            aborted=(),
            generation=self.log.compacted.begin(self.now_ms),
            now_ms=NOW_MS,
            delete_retention_ms=ALL,
            segment_bytes=200,
            key_map_bytes=1 << 20,
            bytes_per_second=float("inf"),
        )

    def finish(self, job: CompactionJob) -> CompactionResult | CompactionFailure:
        """Do the work, in the other process."""
        return attempt(self.disk, job, lambda seconds: None)

    def finish_running(self) -> None:
        """Finish a compaction that began earlier. The log may have removed its sources since."""
        assert self.running is not None
        job, self.running = self.running, None
        result = self.finish(job)
        if isinstance(result, CompactionFailure):
            assert "No such file" in result.reason
            self.log.compacted.discard(job.generation)
        else:
            self.adopted += self.log.adopt(job, result.segments)

    def compact(self) -> None:
        """Begin, finish and adopt."""
        job = self.begin()
        assert job is not None
        result = self.finish(job)
        assert isinstance(result, CompactionResult)
        assert self.log.adopt(job, result.segments)

    # --- snapshots

    def follow(self) -> None:
        """Install the snapshot of a leader that has compacted all these entries, and more."""
        leader = CompactingLog(self.random.randrange(1 << 32))
        leader.append(*self.entries)
        leader.term = self.term + 1
        leader.produce(self.random.randint(1, 20))
        leader.log.apply_trim(self.log.log_start_offset, 0)
        leader.compact()
        receive(self.log, leader.log, stream(leader.log, self.random.choice((100, 1000))))
        self.entries, self.term = leader.entries, leader.term
        self.committed = self.last.index

    # --- what consumers see

    def written(self) -> list[Record]:
        """All records from the log start on."""
        entries = [entry for entry in self.entries if entry.kind is EntryKind.DATA]
        records = [record for entry in entries for record in iter_records(entry.payload)]
        return [record for record in records if record.offset >= self.log.log_start_offset]

    def check_batches(self, entries: list[Entry]) -> None:
        """Nothing is missing but earlier values, from whichever offset it is read."""
        written = self.written()
        seen = consume(self.log)
        assert [record for record in written if record in seen] == seen
        latest = {record.key: record for record in written}
        assert {record.key: record for record in seen} == latest
        start = self.log.snapshot().position.offset
        assert [r for r in seen if r.offset >= start] == [r for r in written if r.offset >= start]
        offsets = range(self.log.log_start_offset, self.log.end)
        for offset in self.random.sample(offsets, min(len(offsets), 9)):
            first = split_batches(self.log.read_batches(offset, 1, ALL))[0][0]
            assert first.next_offset > offset
            assert not [record for record in seen if offset <= record.offset < first.base_offset]
        self.check_times(seen)

    def check_times(self, seen: list[Record]) -> None:
        """Look-ups by time find what is there."""
        for asked in range(NOW_MS - 10, NOW_MS + 320, 30):
            found = [(r.timestamp, r.offset) for r in seen if r.timestamp >= asked]
            assert self.log.offset_for_timestamp(asked) == (found[0] if found else None)
        latest = max([record.timestamp for record in seen], default=None)
        found = [(r.timestamp, r.offset) for r in seen if r.timestamp == latest]
        assert self.log.max_timestamp() == (found[0] if found else None)


def stream(log: PartitionLog, step: int = 300) -> list[bytes]:
    """The whole snapshot in chunks."""
    chunks, cursor, done = [], 0, False
    while not done:
        _, data, done = log.read_snapshot(cursor, step)
        chunks.append(data)
        cursor += len(data)
    return chunks


def receive(log: PartitionLog, source: PartitionLog, chunks: list[bytes]) -> None:
    """Install the snapshot."""
    sink, cursor = log.receive_snapshot(source.snapshot()), 0
    for chunk in chunks:
        cursor = sink.write(cursor, chunk)
    sink.install()


def consume(log: PartitionLog) -> list[Record]:
    """All records, as a consumer gets them."""
    offset, records = log.log_start_offset, list[Record]()
    while offset < log.end:
        found = split_batches(log.read_batches(offset, 300, ALL))
        assert found, f"nothing to read at {offset}"
        for header, batch in found:
            records += [record for record in iter_records(batch) if record.offset >= offset]
            offset = header.next_offset
    return records


def random_compaction_step(model: CompactingLog, random: Random) -> None:
    """One of the things that happen to a compacted log."""
    action = random.randrange(17)
    if action < 6:
        model.produce(random.randint(1, 6))
    elif action < 8 and model.running is None:
        model.running = model.begin(roll=random.random() < 0.5)
    elif action < 11 and model.running is not None:
        model.finish_running()
    elif action < 12:
        model.term += 1
        model.append(model.make(random.choice((EntryKind.NOOP, EntryKind.CONFIG))))
    elif action < 13:
        low = max(model.log.snapshot().position.index, model.committed)
        if model.last.index > low:
            model.truncate(random.randint(low + 1, model.last.index))
            model.term += 1
    elif action < 14:
        model.crash(kill=random.random() < 0.5)
    elif action < 15:
        offset = random.randint(model.log.log_start_offset, model.last.offset)
        model.committed = model.last.index
        model.log.apply_trim(offset, model.committed)
    elif action < 16 and model.checkpoint is not None:
        model.follow()
    else:
        model.save()
