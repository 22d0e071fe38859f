"""Look-ups by time that are interrupted again and again find the same records."""

from random import Random

import pytest

from partitions.broker.storage import FileCache, PartitionLog, reading
from partitions.broker.storage.readers.pool import ReadLimits, ReadPool
from partitions.protocol.log_config import LogConfig
from raftlog.errors import WouldBlock
from raftlog.testing.disk import VirtualDisk
from raftlog.testing.reactor import VirtualReactor
from raftlog.types import Entry, EntryKind
from tests.kits.broker.storage import CREATION, PATH, batch


class ColdLog:
    """A record for each of the times."""

    def __init__(self, times, segment_bytes):
        self.reactor, self.disk = VirtualReactor(1), VirtualDisk(Random(1), 512)
        limits = ReadLimits(buffer_bytes=1, chunk_bytes=512)
        self.pool = ReadPool(self.disk, self.reactor.process("broker"), limits)
        config = LogConfig(segment_bytes=segment_bytes, index_interval_bytes=1000)
        files = FileCache(self.disk, pool=self.pool)
        self.log = PartitionLog.create(self.disk, PATH, config, CREATION, files=files)
        for at, time in enumerate(times):
            payload = batch(at, 1, value=bytes(300), timestamp=time)
            self.log.append([Entry(at + 1, 1, EntryKind.DATA, at, 1, payload)])
        self.disk.evict()
        self.disk.keeps_pages = False

    def find(self, look_up, argument):
        search, found = reading.TimeSearch(), []

        def attempt(error=None):
            assert error is None
            try:
                with self.log.files.nowait():
                    found.append(look_up(argument, search))
            except WouldBlock as blocked:
                blocked.wait(attempt)

        attempt()
        assert self.reactor.run_until(lambda: bool(found))
        return found[0]


@pytest.mark.parametrize("seed", range(4))
def test_any_order_of_times(seed, monkeypatch):
    monkeypatch.setattr(reading, "_SEARCH_BYTES", 1000)
    random = Random(seed)
    times = [1000 + (seed - 1) * at + random.randrange(30) for at in range(60)]
    cold = ColdLog(times, random.choice((6000, 1 << 20)))
    for low in sorted(random.sample(range(60), 12)):
        cold.log.apply_trim(low)
        high, wanted = random.randint(low, 60), random.choice(times)
        latest = max(times[low:high], default=None)
        expected = latest and (latest, times.index(latest, low))
        assert cold.find(cold.log.max_timestamp, high) == expected
        later = [(time, at) for at, time in enumerate(times) if at >= low and time >= wanted]
        assert cold.find(cold.log.offset_for_timestamp, wanted) == next(iter(later), None)


@pytest.mark.parametrize("step", [0, 1])
def test_deleted_records_do_not_make_a_look_up_read_the_segment(step):
    times = [1000 + step * at for at in range(2000)]
    cold = ColdLog(times, 1 << 30)
    cold.log.apply_trim(1000)
    assert cold.find(cold.log.offset_for_timestamp, 0) == (times[1000], 1000)
    assert cold.find(cold.log.max_timestamp, 2000) == (times[-1], times.index(times[-1], 1000))
    assert cold.pool.counters.read_bytes < cold.log.size_bytes // 3
