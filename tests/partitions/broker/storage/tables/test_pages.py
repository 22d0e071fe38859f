"""Tables that stay on disk: the same answers, with little memory and few reads."""

from random import Random

import pytest

from partitions.broker.storage import FileCache, PartitionLog
from partitions.broker.storage.readers.pool import ReadLimits, ReadPool
from partitions.broker.storage.states.controls import LeaderClock, encode_clock, encode_trim
from partitions.broker.storage.states.log_states import LogStates
from partitions.broker.storage.tables.segment_tables import SegmentTables
from partitions.protocol.log_config import LogConfig
from raftlog.errors import CorruptLog, WouldBlock
from raftlog.testing.reactor import VirtualReactor
from raftlog.types import EntryKind
from tests.kits.broker.storage import PATH, random_step
from tests.kits.soak import first
from tests.partitions.broker.storage.tables.kit import PAGED, check, filled, fresh, grow


@pytest.mark.parametrize("seed", first(2, range(200)))
def test_any_history_with_crashes_equals_the_list(seed):
    model, random = fresh(seed), Random(seed)
    for _ in range(20):
        grow(model, random, random.randrange(2))
        for _ in range(3):
            random_step(model, random)
        check(model, random)


@pytest.mark.parametrize("begin", first(1, range(1, 6)))
def test_truncates_at_every_index_of_pages_and_sealed_segments(begin):
    for index in range(begin, filled(rounds=7).last.index + 1, 5):
        model, random = filled(rounds=7), Random(index)
        model.truncate(index)
        model.term += 1
        grow(model, random, 2)
        if index % 2:
            model.save()
            model.crash()
        check(model, random)


def test_mutant_that_leaves_truncated_records_in_pages_is_caught(monkeypatch):
    monkeypatch.setattr(SegmentTables, "cut", lambda self, first: self.fresh.cut(first))
    with pytest.raises((AssertionError, CorruptLog)):
        test_truncates_at_every_index_of_pages_and_sealed_segments(1)


def test_memory_has_no_tables_of_sealed_segments_and_few_of_the_active_one():
    model = fresh(config=LogConfig(segment_bytes=12_000, index_interval_bytes=100))
    model.log.files.tables.limit_bytes = 8000
    grow(model, Random(1), 45)
    *sealed, active = [segment.tables.fresh for segment in model.log.batch_files()]
    assert sealed
    assert not any(len(each.points) or each.zeros or each.aborted for each in sealed)
    assert len(active.points) + len(active.zeros) + len(active.aborted) < 8
    check(model, Random(1))
    assert 0 < model.log.files.tables.size_bytes <= 8000


def test_any_offset_or_time_takes_few_reads(monkeypatch):
    model, reads, read = filled(), [], FileCache.read
    monkeypatch.setattr(FileCache, "read", lambda *args: reads.append(args) or read(*args))
    log = model.log
    log.files.tables.limit_bytes = 0
    for offset in range(log.end):
        reads.clear()
        log.read_batches(offset, 1, log.end)
        assert 1 <= len(reads) <= 4
    for timestamp in range(0, 5000, 100):
        reads.clear()
        log.offset_for_timestamp(timestamp)
        assert len(reads) <= 4


def test_no_look_up_waits_for_the_disk(monkeypatch):
    monkeypatch.setattr("partitions.broker.storage.log.partition_log.ABORTED_PER_TURN", 1)
    model, reactor = filled(rounds=24), VirtualReactor(0)
    process, disk, end = reactor.process("broker"), model.disk, model.last.offset
    files = FileCache(disk, pool=ReadPool(disk, process, ReadLimits(chunk_bytes=512)))
    log = PartitionLog.open(disk, PATH, PAGED, model.checkpoint, model.trusted, files=files)
    files.tables.limit_bytes = 0
    questions = [
        lambda log: log.aborted_between(0, end),
        lambda log: log.read(5, 40, 1000),
        lambda log: log.end_offset(30),
        lambda log: bytes(log.read_batches(20, 300, end)),
        lambda log: log.offset_for_timestamp(4900),
    ]
    expected, found, on_loop = [ask(model.log) for ask in questions], [], []
    disk.evict()
    disk.keeps_pages = False
    disk.on_cold_read = lambda path: process.in_job or on_loop.append(path)

    def attempt(_=None):
        try:
            while len(found) < len(questions):
                with files.nowait():
                    found.append(questions[len(found)](log))
        except WouldBlock as blocked:
            blocked.wait(attempt)

    attempt()
    assert reactor.run_until(lambda: len(found) == len(questions))
    assert found == expected
    assert len(found[0]) > 1
    assert disk.cold_reads and not on_loop


@pytest.mark.parametrize("seed", range(5))
def test_the_control_entries_that_are_kept_have_the_effect_of_all(seed):
    model, random, offsets = fresh(config=LogConfig()), Random(seed), [0]
    for now_ms in range(40):
        model.append(model.make())
        offsets.append(model.last.offset)
        expired = random.choice([0, random.choice(offsets[:-1])])
        payloads = (
            encode_trim(random.randrange(len(offsets))),
            encode_clock(LeaderClock(now_ms, expired)),
        )
        model.append(model.make(EntryKind.CONTROL)._replace(payload=random.choice(payloads)))
        model.log.committed(model.last.index - 4, model.last.offset - 2)

    def effect(controls):
        states = LogStates(model.config)
        states.restore(states.snapshot(0), controls)
        trims = states.committed(model.last.index, model.last.offset)
        return max(trim for _, trim in trims), states.expiry.samples

    controls, kept = [each for each in model.entries if not each.span], model.log.controls()
    assert effect(kept) == effect(controls)
    assert kept[-2:] == controls[-2:], "they are not committed"
    assert len(kept) < 20
