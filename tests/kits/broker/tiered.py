"""A modelled log with an object store in memory, and a stand-in for the leader's work."""

from random import Random

from partitions.broker.storage import reading
from partitions.broker.storage.log.uploads import UploadPlanner
from partitions.broker.storage.readers.budget import ReadBudget
from partitions.broker.storage.remote.objects import Packer
from partitions.broker.storage.remote.reader import RemoteReader
from partitions.broker.storage.remote.segments import RemoteSegment
from partitions.broker.storage.remote.tier import LocalTrim, Uploaded
from partitions.broker.storage.states.controls import encode_tiering
from partitions.protocol.log_config import LogConfig
from partitions.protocol.records import end_of, split_batches
from partitions.testing.object_store import MemoryBucket, MemoryObjectStore
from raftlog.errors import WouldBlock
from raftlog.testing.disk import VirtualDisk
from raftlog.testing.reactor import VirtualReactor
from raftlog.types import EntryKind
from tests.kits.broker.storage import TINY, Modelled, states_of

PREFIX = "cluster/orders-0123/3"
LARGE = LogConfig(segment_bytes=1 << 30)


def rows(count, first=0, *, size=1000):
    """Descriptions of segments with ten offsets each, whose time is their first offset."""
    bases = range(10 * first, 10 * (first + count), 10)
    return [RemoteSegment(PREFIX, at, at + 10, 1, 0, size, at, at, 100, 0) for at in bases]


class Tiered(Modelled):
    """Each start has a new reader, with an empty cache."""

    def __init__(self, config=TINY, bucket=None, seed=1):
        self.reactor = VirtualReactor(seed)
        self.bucket = bucket or MemoryBucket()
        sector_bytes = 65536 if config is LARGE else 512
        super().__init__(VirtualDisk(Random(seed), sector_bytes), config, has_catalog=True)

    def _files(self):
        files, process = super()._files(), self.reactor.process("broker")
        self.reader = files.remote = RemoteReader(
            process, ReadBudget(process), MemoryObjectStore(process, self.bucket)
        )
        return files

    def fill(self, count, **fields):
        """Committed batches, in a sealed segment."""
        for _ in range(count):
            self.append(self.make(**fields))
        self.log.roll()
        self.commit()

    def commit(self):
        self.committed = self.last.index
        self.log.committed(self.last.index, self.last.offset)

    def propose(self, control):
        self.append(self.make(EntryKind.CONTROL)._replace(payload=encode_tiering(control)))

    def upload(self, part_bytes=1 << 23):
        """Write the next objects; returns their description, or None."""
        stable = self.log.transactions.stable_offset(self.last.offset)
        plan = UploadPlanner(self.log).next_upload(stable)
        if plan is None:
            return None
        packer = Packer(self.disk, plan, PREFIX, self.term, self.last.index)
        starts = range(0, packer.size, part_bytes)
        parts = [packer.read(at, min(part_bytes, packer.size - at)) for at in starts]
        segment, index = packer.finish()
        self.bucket.objects[packer.data_key] = b"".join(parts)
        self.bucket.objects[segment.index_key] = index
        return segment

    def move_all(self):
        """Upload all sealed segments, and remove their local copies."""
        while (segment := self.upload()) is not None:
            self.propose(Uploaded(self.log.log_start_offset, (segment,)))
            self.commit()
        self.propose(LocalTrim(self.log.tier.end))
        self.commit()

    def sleep(self, duration_us):
        self.reactor.run_until(self.reactor.now_us() + duration_us)

    def begin(self, operation, found):
        """Do it again after each wait; its result or the failure is appended to `found`."""

        def attempt(failure=None):
            try:
                found.append(failure or operation())
            except WouldBlock as blocked:
                blocked.wait(attempt)

        attempt()

    def run(self, operation):
        found = []
        self.begin(operation, found)
        assert self.reactor.run_until(lambda: bool(found))
        return found[0]

    def read(self, offset, max_bytes=400):
        return self.run(lambda: bytes(self.log.read_batches(offset, max_bytes, self.log.end)))

    def replay(self, max_bytes=400):
        """All that a consumer gets from the log's start on."""
        offset, parts = self.log.log_start_offset, []
        while offset < self.log.end:
            parts.append(self.read(offset, max_bytes))
            offset = end_of(parts[-1])
        return b"".join(parts)

    def written(self):
        start = self.log.log_start_offset
        return b"".join([each.payload for each in self.entries if each.span and each.end > start])

    def check_consumers(self, random):
        """Batches, aborted transactions and look-ups by time are as if all were local."""
        log, start = self.log, self.log.log_start_offset
        assert self.replay(random.choice((1, 400, 10_000))) == self.written()
        aborted = states_of(self.entries, self.config)[1]
        for offset in range(start, log.transactions.stable_offset(log.end), 3):
            self._check_aborted(offset, aborted)
        times = [
            (header.base_timestamp + at, header.base_offset + at)
            for header, _ in split_batches(self.written())
            for at in range(header.records_count)
            if header.base_offset + at >= start
        ]
        wanted, search = random.randrange(990, 1600), reading.TimeSearch()
        expected = next((each for each in times if each[0] >= wanted), None)
        assert self.run(lambda: log.offset_for_timestamp(wanted, search)) == expected
        search = reading.TimeSearch()
        expected = max(times, key=lambda each: each[0], default=None)
        assert self.run(lambda: log.max_timestamp(None, search)) == expected

    def _check_aborted(self, offset, aborted):
        stable = self.log.transactions.stable_offset(self.log.end)
        data = self.run(lambda: self.log.read_batches(offset, 300, stable))
        found = self.log.aborted_transactions(offset, data)
        expected = [each for each in aborted if each[1] < end_of(data) and each[2] >= offset]
        assert [each[:3] for each in found] == expected
