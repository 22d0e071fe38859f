"""The index of waiting records, against a plain model."""

import errno
from dataclasses import replace
from functools import partial

import pytest

from partitions.broker.delays.index import IndexLimits
from partitions.broker.delays.index.run_files import RunFiles
from partitions.broker.delays.progress import STEPS_MAX
from partitions.broker.storage import PartitionLog
from partitions.protocol.records import Codec
from raftlog.errors import DiskFailed
from raftlog.volumes import Volume
from tests.kits.broker.storage import CREATION
from tests.kits.growth import assert_flat, lines_run
from tests.partitions.broker.delays.index_kit import CONFIG, NOW, SMALL, IndexRig


def damage(rig):
    if paths := [path for path in rig.files() if rig.disk.size(path)]:
        path, kind = rig.random.choice(paths), rig.random.randrange(3)
        if kind == 0:
            rig.disk.unlink(path)
        elif kind == 1:
            rig.disk.flip_bit(path, rig.random.randrange(rig.disk.size(path)))
        else:
            file = rig.disk.open(path)
            file.truncate(rig.random.randrange(file.size()))
            file.close()


def produce(rig, now):
    random = rig.random
    producer = random.choice([-1, -1, -1, 1, 2])
    dues = [now + random.randint(-20, 150) for _ in range(random.choice([1, 1, 3, 30]))]
    codec = random.choice([Codec.NONE, Codec.GZIP, Codec.LZ4])
    rig.produce(dues, codec=codec, producer=producer, size=random.choice([0, 0, 120]))


def deliver(rig, now):
    if rig.random.random() < 0.5:
        rig.deliver(now, rig.random.choice([1, 5, 50]), rig.random.choice([0.5, 1]))
        return
    rig.check(now)
    expected = [each[:2] for each in rig.expected() if each[0] <= now]
    found = [each[:2] for each in rig.deliver(now, 20)]
    if len(rig.progress.steps) < STEPS_MAX:
        assert found == expected[: len(found)]
        assert found or not expected


def act(rig, now):
    random = rig.random
    action = random.randrange(40)
    if action < 18:
        produce(rig, now)
    elif action < 27 and rig.transactions:
        rig.end_transaction(random.choice(list(rig.transactions)), commit=action % 3 > 0)
    elif action < 33:
        deliver(rig, now)
    elif action < 35:
        rig.restart(kill=action == 33)
    elif action < 36:
        rig.restart(meanwhile=lambda: damage(rig))
    elif action < 37:
        damage(rig)
    elif action < 38:
        rig.trim(random.randint(rig.start, (rig.start + rig.stable()) // 2))
    else:
        rig.disk.evict()


def story(seed):
    """A crash comes after any number of events, so also in the middle of writes and merges."""
    rig, now = IndexRig(seed), NOW
    for _ in range(120):
        now += rig.random.randint(-2, 4)
        act(rig, now)
        for _ in range(rig.random.choice([0, 3, 30])):
            rig.reactor.step()
    for producer in list(rig.transactions):
        rig.end_transaction(producer, commit=False)
    rig.check(now)
    while rig.deliver(now + 1000):
        pass
    assert not rig.records
    rig.check(now)
    assert sum(map(rig.disk.size, rig.files())) < 100


@pytest.mark.parametrize("seed", range(6))
def test_every_record_comes_out_once_and_in_order_through_crashes_and_damage(seed):
    story(seed)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(6, 100))
def test_more_stories(seed):
    story(seed)


def filled(batches=20, **options):
    rig = IndexRig(**options)
    for _ in range(batches):
        rig.produce([NOW + rig.random.randrange(1000) for _ in range(10)], codec=Codec.GZIP)
    rig.check()
    return rig


def log_reads(rig, monkeypatch):
    """The offsets at which the log is read from now on."""
    offsets, read = [], type(rig.log).read_batches

    def counted(log, offset, *rest):
        offsets.append(offset)
        return read(log, offset, *rest)

    monkeypatch.setattr(type(rig.log), "read_batches", counted)
    return offsets


def test_neither_a_start_nor_delivery_reads_the_batches_of_runs_again(monkeypatch):
    rig = filled()
    offsets = log_reads(rig, monkeypatch)
    for now in (NOW + 300, NOW + 1000, NOW + 1000):
        rig.restart(kill=False)
        while rig.deliver(now, 3):
            pass
        rig.check(now)
    assert not rig.records
    assert min(offsets, default=200) >= 200 - SMALL.run_offsets


def test_delivery_costs_about_the_same_with_ten_times_the_waiting_records():
    """There are a few more runs to merge."""

    def count(batches):
        rig = filled(batches, limits=replace(SMALL, run_offsets=100, run_bytes=10**6))
        return lines_run(lambda: rig.deliver(NOW + 1000, 20))

    assert_flat(count, 30, factor=2)


def test_the_loop_never_waits_for_the_disk():
    rig = filled()
    rig.restart()
    rig.disk.evict()
    rig.disk.keeps_pages, in_jobs = False, []
    rig.disk.on_cold_read = lambda path: in_jobs.append(rig.logs.process.in_job)
    rig.check()
    while rig.deliver(NOW + 1000):
        pass
    assert not rig.records
    assert set(in_jobs) == {True}


def test_runs_are_merged_and_go_with_the_start_of_the_log():
    rig = filled(60)
    assert 1 <= len(rig.files()) <= 8
    rig.trim(rig.log.end)
    rig.check()
    assert rig.files() == []


def test_runs_of_another_log_are_not_used():
    old, rig = filled(), IndexRig(seed=1)
    rig.logs.term = 2
    for _ in range(25):
        rig.produce([NOW + 5] * 10)

    def copy():
        for path in old.files():
            data = old.disk.open(path).pread(1 << 20, 0)
            rig.disk.open(path, create=True).pwrite([data], 0)

    rig.restart(meanwhile=copy)
    rig.check()


def test_a_record_is_not_passed_by_a_later_one_while_the_index_is_behind():
    rig = IndexRig()
    rig.produce([NOW + 50] * 100)
    rig.produce([NOW + 10])
    assert rig.deliver(NOW + 100, 1)[0].offset == 100


def test_ever_earlier_records_do_not_make_the_progress_grow_without_bound():
    rig = IndexRig()
    for number in range(3 * STEPS_MAX):
        rig.produce([NOW - 2 * number, NOW - 2 * number + 1])
        assert rig.deliver(NOW + 1, 1)
        assert len(rig.progress.steps) <= STEPS_MAX
    while rig.deliver(NOW + 1, 1):
        pass
    assert not rig.records


def test_only_a_committed_record_is_found():
    rig = IndexRig()
    rig.produce([NOW, NOW + 9, NOW + 8])
    rig.produce([NOW + 7], producer=1)
    rig.end_transaction(1, commit=False)
    rig.produce([NOW + 6], producer=2)
    rig.deliver(NOW)
    found = [rig.index.stored_at(offset) for offset in range(-1, 8)]
    assert [each[:2] for each in found if each] == [(NOW, 0), (NOW + 9, 1), (NOW + 8, 2)]


def test_no_run_is_written_into_the_last_half_of_the_reserve():
    rig = IndexRig()
    rig.indexes._shared.reserve_bytes = lambda: 2 * rig.log.files.fs.free_bytes()
    rig.produce([NOW + 5] * 100)
    rig.deliver(NOW)
    rig.settle()
    assert "bytes free" in rig.index.problem
    assert not [name for name in rig.log.files.fs.listdir(rig.log.path) if name.endswith(".due")]


def test_memory_is_bounded_while_files_cannot_be_written_and_nothing_is_lost(monkeypatch):
    rig = IndexRig()
    with monkeypatch.context() as patch:
        patch.setattr(rig.log.files.fs, "volume", lambda path: Volume(1, 0))
        for _ in range(100):
            rig.produce([NOW + rig.random.randrange(1000) for _ in range(10)])
        rig.settle()
        assert "bytes free" in rig.index.problem
        assert rig.indexes.memory_bytes < 2 * (SMALL.recent_bytes + SMALL.held_bytes)
    rig.settle()
    rig.check()
    assert not rig.index.problem


def test_the_newest_records_become_a_run_when_the_brokers_memory_is_used_up():
    rig = filled(limits=IndexLimits(recent_bytes=5000))
    assert rig.files()
    assert rig.indexes.memory_bytes <= 5000
    rig.index.close()
    assert rig.indexes.memory_bytes == 0


def test_a_failed_write_is_repeated_and_a_failed_sync_is_final():
    rig = IndexRig()
    rig.produce([NOW] * 50)
    rig.disk.fail_write(code=errno.ENOSPC)
    rig.settle()
    assert rig.index.problem
    rig.disk.fail_sync()
    with pytest.raises(DiskFailed):
        rig.settle()


def test_a_failed_sync_is_final_also_if_the_index_was_closed_meanwhile(monkeypatch):
    rig, write = IndexRig(), RunFiles._write

    def close_and_write(*arguments):
        rig.index.close()
        rig.disk.fail_sync()
        write(*arguments)

    monkeypatch.setattr(RunFiles, "_write", close_and_write)
    rig.produce([NOW] * 50)
    with pytest.raises(DiskFailed):
        rig.settle()


def test_damage_of_the_log_is_reported():
    rig = IndexRig()
    rig.produce([NOW] * 5)
    rig.disk.flip_bit(rig.log.segments[0].log_path, 100)
    rig.settle()
    assert len(rig.corrupt) == 1
    assert rig.index.due(NOW, 1, 1) is None


def test_the_indexes_of_a_broker_share_its_memory_and_take_turns_to_merge():
    rig, others, most = filled(), {}, 0
    for number in range(8):
        path = f"groups/7/other-{number}"
        log = PartitionLog.create(rig.disk, path, CONFIG, CREATION, files=rig.log.files)
        log.append(rig.logs.entries)
        others[path] = rig.indexes.open(
            log=log, stable_offset=rig.stable, on_change=lambda: None, on_corrupt=pytest.fail
        )
    while rig.reactor.step():
        most = max(most, rig.indexes.memory_bytes)
    assert most < 2 * (SMALL.recent_bytes + SMALL.held_bytes)
    for path, index in others.items():
        assert rig.ask(partial(index.counts, NOW - 1)) == (200, 0, 0)
        assert sum(name.endswith(".due") for name in rig.disk.listdir(path)) <= 8


def test_a_damaged_file_is_found_wherever_the_bit_is():
    rig = filled(3)
    for position in range(0, rig.disk.size(rig.files()[0]), 23):
        path = max(rig.files(), key=rig.disk.size)
        rig.restart(meanwhile=partial(rig.disk.flip_bit, path, position % rig.disk.size(path)))
        rig.check()
        rig.settle()
        assert path not in rig.files()


@pytest.mark.parametrize("seed", range(3))
def test_listings_leave_out_cancelled_records_and_pass_most_of_them_only_once(seed):
    class Cancelled(set):
        lookups = 0

        def __contains__(self, offset):
            self.lookups += 1
            return super().__contains__(offset)

    def listed(after, count):
        return rig.ask(partial(rig.index.listed, after, count, 10**6, cancelled))

    rig, cancelled = IndexRig(seed), Cancelled()
    for share in (0.3, 0.9, 1):
        rig.produce([NOW + rig.random.randrange(1000) for _ in range(200)])
        rig.settle()
        cancelled.update(at for at in rig.records if rig.random.random() < share)
        keys = []
        while page := listed(keys[-1] if keys else None, 7):
            keys += [each[:2] for each in page]
        assert keys == [each[:2] for each in rig.expected() if each[1] not in cancelled]
    cancelled.lookups = 0
    assert listed(None, 1) == [] and cancelled.lookups < len(cancelled) // 5
    rig.check()
