"""Reads that do not wait: the pool, its buffer, and what restarted operations can rely on."""

import errno
from random import Random

import pytest

from partitions.broker.storage.files import FileCache
from partitions.broker.storage.readers.pool import ReadLimits, ReadPool
from raftlog.errors import CorruptLog, ReadFailed, WouldBlock
from raftlog.testing.disk import VirtualDisk
from raftlog.testing.reactor import VirtualReactor

CHUNK = 512
SECOND = 1_000_000


class Rig:
    """Cold files on a disk that keeps nothing in the page cache."""

    def __init__(self, seed=0, files=1, size=256 * CHUNK, **limits):
        self.reactor = VirtualReactor(seed)
        self.process = self.reactor.process("broker")
        self.disk = VirtualDisk(Random(seed), CHUNK)
        self.pool = ReadPool(self.disk, self.process, ReadLimits(chunk_bytes=CHUNK, **limits))
        self.files = FileCache(self.disk, pool=self.pool)
        self.content = {f"f{n}": Random(n).randbytes(size) for n in range(files)}
        for path, data in self.content.items():
            file = self.disk.open(path, create=True)
            file.pwrite([data], 0)
            file.close()
        self.disk.evict()
        self.disk.keeps_pages = False
        self.disk.on_cold_read = self._off_the_loop
        self.most_bytes = self.most_running = 0

    def _off_the_loop(self, path):
        assert self.process.in_job
        self.most_bytes = max(self.most_bytes, self.pool.buffer.size)
        self.most_running = max(self.most_running, self.pool.running)

    def begin(self, reads, done, urgent=False):
        """An operation of several reads; `done` gets their bytes, or the error."""

        def attempt(error=None):
            if error is not None:
                return done(error)
            try:
                with self.files.nowait():
                    found = [self.files.read(*each) for each in reads]
            except WouldBlock as blocked:
                return blocked.wait(attempt, urgent=urgent)
            except CorruptLog as damage:
                return done(damage)
            return done(found)

        attempt()

    def result(self, *reads, meanwhile=lambda: None):
        found = []
        self.begin(reads, found.append)
        meanwhile()
        assert self.reactor.run_until(lambda: bool(found))
        return found[0]

    def expected(self, reads):
        return [self.content[path][at : at + length] for path, length, at in reads]

    def rest(self):
        """Everything ends, and all memory is given back."""
        self.reactor.run_until(lambda: False, limit_us=self.reactor.now_us() + 1000 * SECOND)
        assert not self.reactor.step()
        assert (self.pool.buffer.size, self.pool.buffer.files, self.pool.running) == (0, {}, 0)


def test_what_is_in_the_page_cache_is_read_at_once():
    rig = Rig()
    rig.files.get("f0").pwrite([b"new" * CHUNK], 256 * CHUNK)
    with rig.files.nowait():
        assert rig.files.read("f0", 6, 256 * CHUNK) == b"newnew"
        with pytest.raises(WouldBlock):
            rig.files.read("f0", 6, 0)
    assert rig.pool.counters.reads == 0


def test_a_file_that_was_not_used_lately_is_opened_by_a_thread():
    rig = Rig()
    with rig.files.nowait(), pytest.raises(WouldBlock) as blocked:
        rig.files.size("f0")
    assert rig.disk.open_files == 0
    blocked.value.wait(lambda error: None)
    rig.reactor.run_until(SECOND)
    with rig.files.nowait():
        assert rig.files.size("f0") == 256 * CHUNK


@pytest.mark.parametrize("seed", range(6))
def test_operations_of_several_reads_end_with_hardly_any_memory(seed):
    limit = (1, 4 * CHUNK, 40 * CHUNK)[seed % 3]
    files = 2 if seed < 3 else 100
    rig = Rig(seed, files, 64 * CHUNK, threads=3, buffer_bytes=limit)
    random, found = Random(seed), []
    for number in range(100):
        reads = [
            (f"f{number % files}", random.randint(1, 5 * CHUNK), random.randrange(66 * CHUNK))
            for _ in range(random.randint(1, 4))
        ]
        rig.begin(reads, lambda got, reads=reads: found.append(got == rig.expected(reads)))
    rig.rest()
    assert found == [True] * 100
    assert rig.most_running <= 3
    if files == 100:  # beyond the limit, only one operation goes on, unless they share blocks
        assert rig.most_bytes <= limit + 4 * 6 * CHUNK


def test_a_thousand_readers_take_turns_within_the_limit():
    rig, order = Rig(files=1000, size=24 * CHUNK, buffer_bytes=64 * CHUNK), []

    def read_on(number, at):
        def done(found):
            order.append(at)
            if at < 16 * CHUNK:
                read_on(number, at + 8 * CHUNK)

        rig.begin([(f"f{number}", 8 * CHUNK, at)], done)

    for number in range(1000):
        read_on(number, 0)
    rig.rest()
    assert len(order) == 3000
    assert set(order[:990]) == {0}
    assert rig.most_bytes <= 64 * CHUNK


def test_an_urgent_read_does_not_queue_behind_clients():
    rig, order = Rig(files=51, threads=1), []
    for number in range(51):
        rig.begin([(f"f{number}", 1, 0)], lambda _, n=number: order.append(n), number == 50)
    rig.rest()
    assert order.index(50) == 1


@pytest.mark.parametrize("length", [CHUNK // 2, 16 * CHUNK + 100])
def test_who_reads_on_finds_the_data_there_and_leaves_the_page_cache_alone(length):
    rig = Rig()
    rig.disk.keeps_pages = True
    for at in range(0, 256 * CHUNK, length - 50):
        assert rig.result(("f0", length, at)) == rig.expected([("f0", length, at)])
        rig.reactor.run_until(rig.reactor.now_us() + 1000)
    assert rig.pool.counters.reads <= 5
    assert rig.pool.counters.read_bytes == 256 * CHUNK
    file = rig.disk.open("f0")
    assert sum(file.pread_nowait(1, page * CHUNK) is not None for page in range(256)) <= 3


def test_what_is_read_twice_stays_in_the_page_cache():
    rig = Rig()
    rig.disk.keeps_pages = True
    for stays in (False, True):
        rig.result(("f0", 16 * CHUNK, 0))
        rig.rest()
        assert (rig.disk.open("f0").pread_nowait(16 * CHUNK, 0) is not None) == stays


def test_read_ahead_leaves_the_newest_data_in_the_page_cache():
    rig = Rig(size=64 * CHUNK)
    rig.files.get("f0").pwrite([bytes(64 * CHUNK)], 64 * CHUNK)
    for at in range(0, 128 * CHUNK, 8 * CHUNK):
        rig.result(("f0", 8 * CHUNK, at))
    rig.rest()
    assert rig.files.get("f0").pread_nowait(64 * CHUNK, 64 * CHUNK) is not None


def test_a_block_at_the_end_of_a_file_does_not_hide_what_is_appended():
    rig = Rig(size=100)
    assert rig.result(("f0", 200, 0)) == [rig.content["f0"]]
    rig.files.get("f0").pwrite([b"more"], 100)
    rig.disk.evict()
    assert rig.result(("f0", 200, 0)) == [rig.content["f0"] + b"more"]


@pytest.mark.parametrize("after_us", [0, 50, 99, 399])
@pytest.mark.parametrize("how", ["truncated", "replaced"])
def test_a_read_that_ends_after_a_change_is_not_served(how, after_us):
    rig = Rig()
    rig.process.read_latency = lambda random: 400

    def change():
        rig.reactor.run_until(after_us)
        if how == "truncated":
            rig.files.get("f0").truncate(0)
        else:
            rig.files.forget("f0")
            rig.disk.unlink("f0")
        rig.files.get("f0", create=True).pwrite([b"other"], 0)
        rig.disk.evict()

    assert rig.result(("f0", 5, 0), meanwhile=change) == [b"other"]
    rig.rest()


@pytest.mark.parametrize("fault", ["hangs", "no memory", "no descriptor", "none on the loop"])
def test_a_read_that_fails_for_now_can_be_repeated(fault):
    rig = Rig(timeout_us=SECOND)
    if fault == "hangs":
        rig.process.read_latency = lambda random: 3 * SECOND // 2
    elif fault == "no memory":
        rig.disk.fail_read()
    else:
        if fault == "none on the loop":
            rig.result(("f0", 5, 9 * CHUNK))
        rig.disk.descriptors_max = 0
    assert isinstance(rig.result(("f0", 5, 0)), ReadFailed)
    rig.disk.descriptors_max = None
    assert rig.result(("f0", 5, 0)) == [rig.content["f0"][:5]]
    assert rig.pool.counters.failures == 1
    rig.rest()


@pytest.mark.parametrize("fault", ["bad medium", "missing"])
def test_a_file_that_the_disk_has_lost_is_corrupt(fault):
    rig = Rig()
    if fault == "missing":
        rig.disk.unlink("f0")
    else:
        rig.disk.fail_read(code=errno.EIO)
    assert isinstance(rig.result(("f0", 5, 0)), CorruptLog)
    rig.rest()
