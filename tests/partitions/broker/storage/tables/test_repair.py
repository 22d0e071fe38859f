"""Damage that the scrub finds: an index is rebuilt, anything else is corruption."""

from random import Random

import pytest

from partitions.broker.storage import sidecar
from partitions.broker.storage.scrub import LogScrub
from partitions.broker.storage.tables import pages, segment_tables
from partitions.broker.storage.tables.catalog import CATALOG_NAME
from partitions.broker.storage.tables.repair import repair_of
from raftlog.errors import CorruptLog
from raftlog.testing.disk import PowerCut
from tests.kits.broker.storage import PATH
from tests.kits.soak import first
from tests.partitions.broker.storage.compaction.compacting_log import consume
from tests.partitions.broker.storage.compaction.snapshot_checks import compacted, reopened
from tests.partitions.broker.storage.tables.kit import check, filled, fresh, grow


def scrubbed(log):
    """The owners of damaged indexes."""
    damaged, scrub = {}, LogScrub(log)
    log.files.tables.on_damage = damaged.__setitem__
    while not scrub.is_over:
        scrub.step(500)
    return list(damaged.values())


def run_repairs(log, owners):
    for owner in owners:
        repair = repair_of(log, owner)
        repair.find()
        assert repair.is_current
        repair.apply()


def records(model, segment):
    """(start, end, record)."""
    data = model.disk.open(segment.raft_path).pread(1 << 20, 0)
    return list(pages.salvage(data, segment.salt, len(sidecar.MAGIC)))


def with_truncations(seed):
    model, random = fresh(seed), Random(seed)
    for _ in range(4):
        grow(model, random, 3)
        model.truncate(model.last.index - random.randrange(6))
        model.term += 1
    grow(model, random, 3)
    model.save()
    model.crash()
    return model


@pytest.mark.parametrize("seed", first(1, range(12)))
def test_damaged_points_are_rebuilt_and_other_records_are_corruption(seed):
    model, random, kinds = with_truncations(seed), Random(seed), set()
    for segment in model.log.batch_files():
        for start, end, record in records(model, segment):
            kinds.add(type(record))
            position = random.randrange(start, end)
            model.disk.flip_bit(segment.raft_path, position, position % 8)
            if isinstance(record, sidecar.Points):
                owners = scrubbed(model.log)
                assert owners == [segment.tables]
                run_repairs(model.log, owners)
            else:
                with pytest.raises(CorruptLog, match=segment.raft_path):
                    scrubbed(model.log)
                model.disk.flip_bit(segment.raft_path, position, position % 8)
    assert {sidecar.Points, sidecar.ZeroEntry, sidecar.Truncate, sidecar.Seal} <= kinds
    assert not scrubbed(model.log)
    check(model, random)
    model.save()
    model.disk.unlink(f"{PATH}/{CATALOG_NAME}")
    model.crash(kill=True)  # reads all sidecars, as earlier releases do
    check(model, random)


def test_mutant_that_takes_any_damage_for_points_is_caught(monkeypatch):
    for module in (pages, segment_tables):
        monkeypatch.setattr(module, "checksum_of", lambda *_: 0)
    with pytest.raises(pytest.fail.Exception, match="DID NOT RAISE"):
        test_damaged_points_are_rebuilt_and_other_records_are_corruption(0)


def zeroed():
    """Several records of points in a row are zeros."""
    model = fresh()
    for _ in range(26):
        model.append(model.make(size=40))
    model.save()
    model.crash()
    segment = model.log.batch_files()[0]
    points = [each for each in records(model, segment) if isinstance(each[2], sidecar.Points)]
    file = model.disk.open(segment.raft_path)
    file.pwrite([bytes(points[3][1] - points[0][0] - 9)], points[0][0] + 5)
    file.sync()
    return model, segment


def test_reads_go_on_while_the_index_is_damaged_and_a_crash_may_interrupt_its_repair():
    for call in range(1, 20):
        model, segment = zeroed()
        check(model, Random(call))
        model.disk.cut_at_call = model.disk.calls + call
        try:
            run_repairs(model.log, [segment.tables])
            model.save()
        except PowerCut:
            model.crash()
            run_repairs(model.log, scrubbed(model.log))
            assert not scrubbed(model.log)
            check(model, Random(call))
        else:
            break
    assert 2 < call < 19
    points = [each[2] for each in records(model, segment) if isinstance(each[2], sidecar.Points)]
    assert None not in [each[2] for each in records(model, segment)]
    assert len({segment.tables.floor_offset(offset) for offset in range(99)}) > len(points)


def test_a_truncation_ends_a_repair():
    model, segment = zeroed()
    repair = repair_of(model.log, segment.tables)
    repair.find()
    model.truncate(3)
    assert not repair.is_current


def test_the_scrub_reads_every_batch():
    model = filled(rounds=8)
    for segment in model.log.batch_files():
        for position, header in list(segment.headers(0, segment.size)):
            model.disk.flip_bit(segment.log_path, position + header.size - 1)
            with pytest.raises(CorruptLog, match=segment.log_path):
                scrubbed(model.log)
            model.disk.flip_bit(segment.log_path, position + header.size - 1)


def test_the_index_of_a_compacted_file_is_rebuilt_if_it_shows_that_the_offsets_are_right():
    model = compacted()
    model.save()
    wanted, path = consume(model.log), model.log.compacted.files[0].index_path
    for position in (0, 9, 13):
        model.disk.flip_bit(path, position)
        log = reopened(model)
        with pytest.raises(CorruptLog, match=path):
            scrubbed(log)
        run_repairs(log, log.compacted.files[:1])
        assert not scrubbed(log)
        assert consume(log) == wanted
    for position in (9, 13):
        model.disk.flip_bit(path, position)
    with pytest.raises(CorruptLog, match="beyond repair"):
        run_repairs(log, log.compacted.files[:1])
