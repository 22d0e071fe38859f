"""The index of waiting records, against a plain model."""

from __future__ import annotations

import errno
from dataclasses import replace
from functools import partial

import pytest

from partitions.delays.index import IndexLimits
from partitions.delays.index.run_files import RunFiles
from partitions.delays.progress import STEPS_MAX
from partitions.records import Codec
from partitions.storage import PartitionLog
from raftlog.errors import DiskFailed
from raftlog.volumes import Volume
from tests.growth import assert_flat, lines_run
from tests.partitions.delays.index_kit import CONFIG, NOW, SMALL, Room
from tests.partitions.storage.kit import CREATION


def damage(room):
    if paths := [path for path in room.files() if room.disk.size(path)]:
        path, kind = room.random.choice(paths), room.random.randrange(3)
        if kind == 0:
            room.disk.unlink(path)
        elif kind == 1:
            room.disk.flip_bit(path, room.random.randrange(room.disk.size(path)))
        else:
            file = room.disk.open(path)
            file.truncate(room.random.randrange(file.size()))
            file.close()


def produce(room, now):
    random = room.random
    producer = random.choice([-1, -1, -1, 1, 2])
    dues = [now + random.randint(-20, 150) for _ in range(random.choice([1, 1, 3, 30]))]
    codec = random.choice([Codec.NONE, Codec.GZIP, Codec.LZ4])
    room.produce(dues, codec=codec, producer=producer, size=random.choice([0, 0, 120]))


def deliver(room, now):
    if room.random.random() < 0.5:
        room.deliver(now, room.random.choice([1, 5, 50]), room.random.choice([0.5, 1]))
        return
    room.check(now)
    expected = [each[:2] for each in room.expected() if each[0] <= now]
    found = [each[:2] for each in room.deliver(now, 20)]
    if len(room.progress.steps) < STEPS_MAX:
        assert found == expected[: len(found)]
        assert found or not expected


def act(room, now):
    random = room.random
    action = random.randrange(40)
    if action < 18:
        produce(room, now)
    elif action < 27 and room.transactions:
        room.end_transaction(random.choice(list(room.transactions)), commit=action % 3 > 0)
    elif action < 33:
        deliver(room, now)
    elif action < 35:
        room.restart(kill=action == 33)
    elif action < 36:
        room.restart(meanwhile=lambda: damage(room))
    elif action < 37:
        damage(room)
    elif action < 38:
        room.trim(random.randint(room.start, (room.start + room.stable()) // 2))
    else:
        room.disk.evict()


def story(seed):
    """A crash comes after any number of events, so also in the middle of writes and merges."""
    room, now = Room(seed), NOW
    for _ in range(120):
        now += room.random.randint(-2, 4)
        act(room, now)
        for _ in range(room.random.choice([0, 3, 30])):
            room.reactor.step()
    for producer in list(room.transactions):
        room.end_transaction(producer, commit=False)
    room.check(now)
    while room.deliver(now + 1000):
        pass
    assert not room.records
    room.check(now)
    assert sum(map(room.disk.size, room.files())) < 100


@pytest.mark.parametrize("seed", range(6))
def test_every_record_comes_out_once_and_in_order_through_crashes_and_damage(seed):
    story(seed)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(6, 100))
def test_more_stories(seed):
    story(seed)


def filled(batches=20, **options):
    room = Room(**options)
    for _ in range(batches):
        room.produce([NOW + room.random.randrange(1000) for _ in range(10)], codec=Codec.GZIP)
    room.check()
    return room


def log_reads(room, monkeypatch):
    """The offsets at which the log is read from now on."""
    offsets, read = [], type(room.log).read_batches

    def counted(log, offset, *rest):
        offsets.append(offset)
        return read(log, offset, *rest)

    monkeypatch.setattr(type(room.log), "read_batches", counted)
    return offsets


def test_neither_a_start_nor_delivery_reads_the_batches_of_runs_again(monkeypatch):
    room = filled()
    offsets = log_reads(room, monkeypatch)
    for now in (NOW + 300, NOW + 1000, NOW + 1000):
        room.restart(kill=False)
        while room.deliver(now, 3):
            pass
        room.check(now)
    assert not room.records
    assert min(offsets, default=200) >= 200 - SMALL.run_offsets


def test_delivery_costs_about_the_same_with_ten_times_the_waiting_records():
    """There are a few more runs to merge."""

    def count(batches):
        room = filled(batches, limits=replace(SMALL, run_offsets=100, run_bytes=10**6))
        return lines_run(lambda: room.deliver(NOW + 1000, 20))

    assert_flat(count, 30, factor=2)


def test_the_loop_never_waits_for_the_disk():
    room = filled()
    room.restart()
    room.disk.evict()
    room.disk.keeps_pages, in_jobs = False, []
    room.disk.on_cold_read = lambda path: in_jobs.append(room.logs.process.in_job)
    room.check()
    while room.deliver(NOW + 1000):
        pass
    assert not room.records
    assert set(in_jobs) == {True}


def test_runs_are_merged_and_go_with_the_start_of_the_log():
    room = filled(60)
    assert 1 <= len(room.files()) <= 8
    room.trim(room.log.end)
    room.check()
    assert room.files() == []


def test_runs_of_another_log_are_not_used():
    old, room = filled(), Room(seed=1)
    room.logs.term = 2
    for _ in range(25):
        room.produce([NOW + 5] * 10)

    def copy():
        for path in old.files():
            data = old.disk.open(path).pread(1 << 20, 0)
            room.disk.open(path, create=True).pwrite([data], 0)

    room.restart(meanwhile=copy)
    room.check()


def test_a_record_is_not_passed_by_a_later_one_while_the_index_is_behind():
    room = Room()
    room.produce([NOW + 50] * 100)
    room.produce([NOW + 10])
    assert room.deliver(NOW + 100, 1)[0].offset == 100


def test_ever_earlier_records_do_not_make_the_progress_grow_without_bound():
    room = Room()
    for number in range(3 * STEPS_MAX):
        room.produce([NOW - 2 * number, NOW - 2 * number + 1])
        assert room.deliver(NOW + 1, 1)
        assert len(room.progress.steps) <= STEPS_MAX
    while room.deliver(NOW + 1, 1):
        pass
    assert not room.records


def test_only_a_committed_record_is_found():
    room = Room()
    room.produce([NOW, NOW + 9, NOW + 8])
    room.produce([NOW + 7], producer=1)
    room.end_transaction(1, commit=False)
    room.produce([NOW + 6], producer=2)
    room.deliver(NOW)
    found = [room.index.stored_at(offset) for offset in range(-1, 8)]
    assert [each[:2] for each in found if each] == [(NOW, 0), (NOW + 9, 1), (NOW + 8, 2)]


def test_no_run_is_written_into_the_last_half_of_the_reserve():
    room = Room()
    room.indexes._shared.reserve_bytes = lambda: 2 * room.log.files.fs.free_bytes()
    room.produce([NOW + 5] * 100)
    room.deliver(NOW)
    room.settle()
    assert "bytes free" in room.index.problem
    assert not [name for name in room.log.files.fs.listdir(room.log.path) if name.endswith(".due")]


def test_memory_is_bounded_while_files_cannot_be_written_and_nothing_is_lost(monkeypatch):
    room = Room()
    with monkeypatch.context() as patch:
        patch.setattr(room.log.files.fs, "volume", lambda path: Volume(1, 0))
        for _ in range(100):
            room.produce([NOW + room.random.randrange(1000) for _ in range(10)])
        room.settle()
        assert "bytes free" in room.index.problem
        assert room.indexes.memory_bytes < 2 * (SMALL.recent_bytes + SMALL.held_bytes)
    room.settle()
    room.check()
    assert not room.index.problem


def test_the_newest_records_become_a_run_when_the_brokers_memory_is_used_up():
    room = filled(limits=IndexLimits(recent_bytes=5000))
    assert room.files()
    assert room.indexes.memory_bytes <= 5000
    room.index.close()
    assert room.indexes.memory_bytes == 0


def test_a_failed_write_is_repeated_and_a_failed_sync_is_final():
    room = Room()
    room.produce([NOW] * 50)
    room.disk.fail_write(code=errno.ENOSPC)
    room.settle()
    assert room.index.problem
    room.disk.fail_sync()
    with pytest.raises(DiskFailed):
        room.settle()


def test_a_failed_sync_is_final_also_if_the_index_was_closed_meanwhile(monkeypatch):
    room, write = Room(), RunFiles._write

    def close_and_write(*arguments):
        room.index.close()
        room.disk.fail_sync()
        write(*arguments)

    monkeypatch.setattr(RunFiles, "_write", close_and_write)
    room.produce([NOW] * 50)
    with pytest.raises(DiskFailed):
        room.settle()


def test_damage_of_the_log_is_reported():
    room = Room()
    room.produce([NOW] * 5)
    room.disk.flip_bit(room.log.segments[0].log_path, 100)
    room.settle()
    assert len(room.corrupt) == 1
    assert room.index.due(NOW, 1, 1) is None


def test_the_indexes_of_a_broker_share_its_memory_and_take_turns_to_merge():
    room, others, most = filled(), {}, 0
    for number in range(8):
        path = f"groups/7/other-{number}"
        log = PartitionLog.create(room.disk, path, CONFIG, CREATION, files=room.log.files)
        log.append(room.logs.entries)
        others[path] = room.indexes.open(
            log=log, stable_offset=room.stable, on_change=lambda: None, on_corrupt=pytest.fail
        )
    while room.reactor.step():
        most = max(most, room.indexes.memory_bytes)
    assert most < 2 * (SMALL.recent_bytes + SMALL.held_bytes)
    for path, index in others.items():
        assert room.ask(partial(index.counts, NOW - 1)) == (200, 0, 0)
        assert sum(name.endswith(".due") for name in room.disk.listdir(path)) <= 8


def test_a_damaged_file_is_found_wherever_the_bit_is():
    room = filled(3)
    for position in range(0, room.disk.size(room.files()[0]), 23):
        path = max(room.files(), key=room.disk.size)
        room.restart(meanwhile=partial(room.disk.flip_bit, path, position % room.disk.size(path)))
        room.check()
        room.settle()
        assert path not in room.files()


@pytest.mark.parametrize("seed", range(3))
def test_listings_leave_out_cancelled_records_and_pass_most_of_them_only_once(seed):
    class Cancelled(set):
        lookups = 0

        def __contains__(self, offset):
            self.lookups += 1
            return super().__contains__(offset)

    def listed(after, count):
        return room.ask(partial(room.index.listed, after, count, 10**6, cancelled))

    room, cancelled = Room(seed), Cancelled()
    for share in (0.3, 0.9, 1):
        room.produce([NOW + room.random.randrange(1000) for _ in range(200)])
        room.settle()
        cancelled.update(at for at in room.records if room.random.random() < share)
        keys = []
        while page := listed(keys[-1] if keys else None, 7):
            keys += [each[:2] for each in page]
        assert keys == [each[:2] for each in room.expected() if each[1] not in cancelled]
    cancelled.lookups = 0
    assert listed(None, 1) == [] and cancelled.lookups < len(cancelled) // 5
    room.check()
