"""The age of files and look-ups by time, where headers have no timestamp or hide it."""

from dataclasses import replace
from random import Random

import pytest

from partitions.broker.storage import segment, time_check
from partitions.broker.storage.log import partition_log as log_module
from partitions.broker.storage.time_check import TimeCheck
from partitions.protocol.records import set_create_time
from raftlog.testing.disk import VirtualDisk
from tests.kits.broker.storage import TINY, Modelled

NOW = 10**12
KEPT = replace(TINY, retention_ms=1000)


def append(model, timestamp, *, hidden=False, span=2):
    entry = model.make(span=span, size=30, timestamp=timestamp)
    payload = bytearray(entry.payload)
    if hidden:
        set_create_time(payload, -1)
    model.append(entry._replace(payload=bytes(payload)))


def checked(log):
    for file in log.batch_files():
        check = TimeCheck(file)
        while not check.is_over:
            check.read()
            check.apply()


def fill(model, random):
    """(timestamp, offset) of all records."""
    records = []
    for _ in range(40):
        timestamp, offset = NOW + random.randrange(900), model.last.offset
        append(model, timestamp, hidden=random.random() < 0.6)
        records += [(timestamp, offset), (timestamp + 1, offset + 1)]
    return records


def assert_found(log, records):
    for wanted in range(NOW, NOW + 905, 7):
        first = next((each for each in records if each[0] >= wanted), None)
        assert log.offset_for_timestamp(wanted) == first
    assert log.max_timestamp() == max(records, key=lambda each: each[0])
    for file in log.batch_files():
        times = [at for at, offset in records if file.base <= offset < file.end_offset]
        assert file.times().latest_ms == max(times, default=-1)


@pytest.mark.parametrize("seed", range(5))
def test_hidden_times_of_replicated_batches_are_indexed(seed):
    """An earlier release leads, or a new replica is filled with old data."""
    random = Random(seed)
    model = Modelled(VirtualDisk(random), KEPT)
    records = fill(model, random)
    assert_found(model.log, records)
    model.truncate(model.last.index - 2)
    assert_found(model.log, records[:-6])


@pytest.mark.parametrize("segment_bytes", [700, 10**6])
@pytest.mark.parametrize("seed", range(5))
def test_files_of_earlier_releases_do_not_age_until_their_times_are_checked(
    seed, segment_bytes, monkeypatch
):
    random = Random(seed)
    model = Modelled(VirtualDisk(random), replace(KEPT, segment_bytes=segment_bytes))
    monkeypatch.setattr(time_check, "STEP_BYTES", random.choice((61, 400, 10**6)))
    monkeypatch.setattr(log_module, "POINTS_PER_RECORD", 3)
    with monkeypatch.context() as former:
        for module in (log_module, segment):
            former.setattr(module, "hides_time", lambda header: False)
        append(model, NOW - 5000, span=1)
        records = [(NOW - 5000, 0), *fill(model, random)]
        model.save()
    model.crash()
    end = model.last.offset
    assert model.log.retention_target(NOW + 10**6, end) is None
    checked(model.log)
    assert_found(model.log, records)
    assert model.log.retention_target(NOW + 999, end) is None
    assert model.log.retention_target(NOW + 2000, end) == end
    for file in model.log.batch_files():
        model.log.save_times(file)
    append(model, NOW + 3, hidden=True)
    model.save()
    model.crash()
    assert_found(model.log, [*records, (NOW + 3, end), (NOW + 4, end + 1)])
    model.check()


def test_a_truncation_ends_a_check_without_a_result():
    model = Modelled(VirtualDisk(Random(1)), KEPT)
    for number in range(3):
        append(model, NOW + 10 * number, hidden=True)
    model.save()
    model.crash()
    (file,) = model.log.batch_files()
    check = TimeCheck(file)
    check.read()
    model.truncate(3)
    check.apply()
    assert check.is_over and file.unchecked_bytes == file.size
    checked(model.log)
    assert file.times().latest_ms == NOW + 11


def test_a_segment_without_timestamps_ages_from_its_last_write():
    disk = VirtualDisk(Random(1))
    model = Modelled(disk, KEPT)
    for now in (NOW, NOW + 500):
        disk.wall_ms = lambda now=now: now
        append(model, -1, span=1)
    model.log.roll()
    append(model, NOW + 5000)
    assert model.log.retention_target(NOW + 1500, 4) is None
    assert model.log.retention_target(NOW + 1501, 4) == 2
    assert model.log.compactable(3, 4, NOW + 499).is_blocked
    assert model.log.compactable(3, 4, NOW + 500).dirty_bytes


def test_a_segment_that_begins_without_a_timestamp_is_closed_by_the_brokers_clock():
    disk = VirtualDisk(Random(1))
    disk.wall_ms = lambda: NOW
    model = Modelled(disk, replace(KEPT, segment_ms=100))
    append(model, -1, span=1)
    append(model, NOW)
    assert model.log.begins_without_time
    for now, files in ((NOW, 1), (NOW + 100, 1), (NOW + 101, 2)):
        model.log.roll_after(100, now)
        assert len(model.log.batch_files()) == files


def test_a_segment_without_timestamps_does_not_hide_the_compaction_lag_of_others():
    model = Modelled(VirtualDisk(Random(1)), KEPT)
    for timestamp in (-1, NOW):
        append(model, timestamp, span=1)
        model.log.roll()
    assert model.log.compactable(2, 2, NOW).oldest_ms == NOW
