"""An index on a real log and a virtual disk, beside a plain model of the waiting records."""

from random import Random

from partitions.broker.delays.batches import stamp_times
from partitions.broker.delays.index import Indexes, IndexLimits
from partitions.broker.delays.progress import NO_PROGRESS, decode_progress, encode_progress
from partitions.broker.storage import FileCache
from partitions.broker.storage.readers.pool import ReadLimits, ReadPool
from partitions.protocol.log_config import LogConfig
from partitions.protocol.records import Codec, ControlType, Record, build_batch
from raftlog.errors import WouldBlock
from raftlog.testing.disk import VirtualDisk
from raftlog.testing.reactor import VirtualReactor
from tests.kits.broker.storage import PATH, Modelled, marker

NOW = 1_700_000_000_000
SMALL = IndexLimits(
    run_offsets=12,
    run_bytes=600,
    page_records=5,
    chunk_bytes=90,
    merged_runs=3,
    write_bytes=400,
    turn_records=7,
    turn_bytes=400,
    recent_bytes=2500,
    held_bytes=2500,
)
CONFIG = LogConfig(segment_bytes=20_000, segment_ms=10**13, index_interval_bytes=500)


class Logs(Modelled):
    """Each start is a new process with a small cache."""

    def __init__(self, disk, reactor):
        self.reactor = reactor
        super().__init__(disk, CONFIG)

    def _files(self):
        self.process = self.reactor.process(f"broker at {self.reactor.now_us()}")
        pool = ReadPool(self.disk, self.process, ReadLimits(chunk_bytes=512))
        files = FileCache(self.disk, pool=pool)
        files.tables.limit_bytes = 20_000
        return files


class IndexRig:
    def __init__(self, seed=0, limits=SMALL):
        self.random = Random(seed)
        self.reactor = VirtualReactor(seed)
        self.disk = VirtualDisk(Random(seed), 512)
        self.limits = limits
        self.logs = Logs(self.disk, self.reactor)
        self.logs.save()
        self.progress = NO_PROGRESS
        self.records = {}
        """The due time and the value of those that are committed and not done, by offset."""
        self.transactions = {}
        self.start = 0
        self.corrupt = []
        self.changes = []
        self.open()

    @property
    def log(self):
        return self.logs.log

    def stable(self):
        return max(self.start, self.log.transactions.stable_offset(self.log.end))

    def open(self):
        files = self.log.files
        files.use_background(self.logs.process)
        self.indexes = Indexes(files=files, reactor=self.logs.process, limits=self.limits)
        self.index = self.indexes.open(
            log=self.log,
            stable_offset=self.stable,
            on_change=lambda: self.changes.append(self.reactor.now_us()),
            on_corrupt=self.corrupt.append,
        )
        self.index.advance(self.progress)

    def restart(self, *, kill=True, meanwhile=lambda: None):
        self.logs.process.crash()
        self.disk.kill() if kill else self.disk.crash()
        meanwhile()
        self.logs.reopen()
        self.log.committed(self.logs.last.index, self.log.end)
        self.log.apply_trim(self.start, self.logs.last.index)
        self.open()

    def _append(self, payload, span):
        self.logs.append(self.logs.make()._replace(payload=bytes(payload), span=span))
        self.log.committed(self.logs.last.index, self.log.end)
        self.index.wake()

    def produce(self, dues, *, codec=Codec.NONE, producer=-1, size=0):
        base = self.log.end
        made = {at: (due, b"%d" % at + b"." * size) for at, due in enumerate(dues, base)}
        batch = build_batch(
            [
                Record(value=value, headers=(("deliver-at", b"%d" % due),))
                for due, value in made.values()
            ],
            base_timestamp=5,
            codec=codec,
            base_offset=base,
            leader_epoch=self.logs.term,
            producer_id=producer,
            producer_epoch=0 if producer >= 0 else -1,
            base_sequence=0 if producer >= 0 else -1,
            transactional=producer >= 0,
        )
        stamp_times(batch, NOW, 0)
        (self.records if producer < 0 else self.transactions.setdefault(producer, {})).update(made)
        self._append(batch, len(made))

    def end_transaction(self, producer, *, commit):
        made = self.transactions.pop(producer)
        if commit:
            self.records.update(made)
        kind = ControlType.COMMIT if commit else ControlType.ABORT
        self._append(marker(self.log.end, self.logs.term, producer, kind), 1)

    def trim(self, offset):
        self.start = offset
        self.log.apply_trim(offset, self.logs.last.index)
        self.records = {at: each for at, each in self.records.items() if at >= offset}
        self.index.wake()

    def expected(self):
        stable = self.stable()
        return sorted((due, at, value) for at, (due, value) in self.records.items() if at < stable)

    def settle(self):
        self.reactor.run_until(self.reactor.now_us() + 4_000_000)

    def ask(self, read):
        """The answer of a read that is done again until the index has one."""
        for _ in range(10_000):
            try:
                found = read()
            except WouldBlock as blocked:
                woken = []
                blocked.wait(woken.append)
                assert self.reactor.run_until(woken.__len__)
                continue
            if found is not None:
                return found
            self.changes.clear()
            assert self.reactor.run_until(self.changes.__len__), "no answer, and no call later"
        raise AssertionError("the read gets no further")

    def deliver(self, now_ms, most=1000, share=1.0):
        due = self.ask(lambda: self.index.due(now_ms, most, 1 << 20))
        records = due.records[: round(len(due.records) * share)]
        self.progress = decode_progress(encode_progress(due.progress(len(records))))
        if records:
            assert self.ask(lambda: self.index.covered(self.progress)) == records
        self.index.advance(self.progress)
        for each in records:
            assert each.due_ms <= now_ms
            assert self.records.pop(each.offset) == (each.due_ms, each.record().value)
        return records

    def listed(self):
        found = []

        def page():
            return self.index.listed(found[-1][:2] if found else None, 9, 300)

        while more := self.ask(page):
            found += more
        return [(each.due_ms, each.offset, each.record().value) for each in found]

    def check(self, now_ms=NOW):
        self.settle()
        expected = self.expected()
        assert self.listed() == expected
        overdue = sum(due <= now_ms for due, _, _ in expected)
        assert self.ask(lambda: self.index.counts(now_ms)) == (len(expected), overdue, 0)
        first = min([at for _, at, _ in expected], default=self.stable())
        assert self.ask(self.index.first_waiting_offset) == first
        assert not self.corrupt

    def files(self):
        return [f"{PATH}/{name}" for name in self.disk.listdir(PATH) if name.endswith(".due")]
