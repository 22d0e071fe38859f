"""The catalog: a start reads little, and never takes a row for true that is not."""

from random import Random

import pytest

from partitions.broker.storage import recovery
from partitions.broker.storage.tables import catalog
from partitions.broker.storage.tables.catalog import CATALOG_NAME, Catalog
from partitions.protocol.log_config import LogConfig
from raftlog.errors import CorruptLog
from raftlog.testing.disk import PowerCut, VirtualFile
from tests.kits.broker.storage import PATH, Modelled
from tests.kits.soak import first
from tests.partitions.broker.storage.tables.kit import PAGED, check, filled, fresh, grow

CATALOG = f"{PATH}/{CATALOG_NAME}"


def read_at_start(model):
    """Bytes by path."""
    found, pread = {}, VirtualFile.pread

    def counted(file, length, offset):
        data = pread(file, length, offset)
        found[file.path] = found.get(file.path, 0) + len(data)
        return data

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(VirtualFile, "pread", counted)
        model.crash(kill=True)
    return found


def sealed_read_at_start(model):
    paths = {segment.raft_path for segment in model.log.batch_files()[:-2]}
    assert paths
    return paths & set(read_at_start(model))


def test_a_start_reads_no_sealed_segment():
    model = fresh()
    for number in range(3):
        grow(model, Random(number), 10)
        model.save()
        assert not sealed_read_at_start(model)
    check(model, Random(0))


def test_a_start_reads_the_end_of_the_active_sidecar():
    model = fresh(config=LogConfig(index_interval_bytes=100, producers_save_bytes=900))
    for number in range(25):
        grow(model, Random(number), 2)
        model.save()
    (active,) = model.log.batch_files()
    assert read_at_start(model)[active.raft_path] < active.side_size / 4
    assert model.disk.size(CATALOG) < 2 * catalog.SLACK_BYTES + 3 * active.side_size
    check(model, Random(0))


def test_the_rows_of_deleted_segments_do_not_pile_up():
    model, sizes = fresh(), []
    for number in range(40):
        offset = model.last.offset
        grow(model, Random(number), 2)
        model.committed = model.last.index
        model.log.apply_trim(offset, model.committed)
        model.save()
        sizes.append(model.disk.size(CATALOG) if model.disk.exists(CATALOG) else 0)
    assert 0 < max(sizes[20:]) < max(sizes[:20]) + catalog.SLACK_BYTES


def test_a_start_reads_no_old_batches_if_the_last_sync_has_no_checkpoint():
    """The broker has stopped before it recorded that, several times in a row."""
    model = fresh(config=LogConfig(index_interval_bytes=100, producers_save_bytes=900))
    for number in range(260):
        model.append(model.make(size=1000, producer=(7, 0, number)))
    model.save()
    for _ in range(3):
        model.append(model.make(size=1000, producer=(7, 0, 260)))
        model.log.sync_job()()
        (active,) = model.log.batch_files()
        assert read_at_start(model).get(active.log_path, 0) < active.size / 4
        model.truncate(261)
    model.check()


def test_segments_of_earlier_releases_get_rows_from_the_feature_level_on(monkeypatch):
    monkeypatch.setattr(catalog, "ROWS_MAX", 2)
    model = Modelled(fresh().disk, PAGED)
    grow(model, Random(1), 24)
    model.save()
    assert not model.disk.exists(CATALOG)
    model.has_catalog = True
    assert sealed_read_at_start(model)
    for segment in model.log.batch_files():
        model.log.save_times(segment)
    while model.log.catalog.waiting:
        model.save()
    assert not sealed_read_at_start(model)
    check(model, Random(0))


def test_damaged_rows_are_written_again():
    model = filled()
    for position in range(0, model.disk.size(CATALOG), 611):
        model.disk.flip_bit(CATALOG, position)
        model.crash()
        model.check()
        model.save()
        assert not sealed_read_at_start(model)
    model.disk.make_unreadable(CATALOG)
    model.crash()
    model.check()


@pytest.mark.parametrize("suffix", [".log", ".raft"])
def test_a_missing_file_is_told_at_the_start_and_a_short_one_when_it_is_read(suffix):
    model = filled()
    path = model.log.batch_files()[1].path + suffix
    model.disk.open(path).truncate(model.disk.size(path) - 30)
    model.reopen()
    with pytest.raises(CorruptLog, match=path):
        model.check_batches(model.entries)
    model.disk.unlink(path)
    with pytest.raises(CorruptLog, match=PATH):
        model.reopen()


def test_a_full_disk_only_costs_rows():
    model = filled()
    model.truncate(10)
    model.term += 1
    grow(model, Random(5), 16)
    model.log.sync.job()()
    model.log._unsaved_bytes = 0
    model.disk.fail_write(1, 28)
    model.save()
    assert not model.disk.exists(CATALOG), "it had false rows"
    model.crash()
    model.check()


def rewritten(model):
    """The same entries again, with other records in the sidecars, whose rows are not due yet."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(catalog, "ROWS_MAX", 0)
        model.save()
    model.crash()
    model.check()


def test_rows_of_truncated_segments_are_removed():
    model = filled()
    entries = model.entries[20:]
    model.truncate(21)
    model.append(*entries)
    rewritten(model)


def test_rows_beyond_the_checkpoint_are_removed():
    model = filled(rounds=4)
    grow(model, Random(2), 12)
    model.log.sync_job()()
    model.crash()
    rewritten(model)


@pytest.mark.parametrize("seed", first(1, range(8)))
def test_a_crash_at_any_call_of_a_sync_loses_nothing(seed):
    for call in range(1, 200):
        model = filled(seed, rounds=5)
        model.truncate(model.last.index - 16)
        model.term += 1
        grow(model, Random(seed + 1), 6)
        model.disk.cut_at_call = model.disk.calls + call
        try:
            model.save()
        except PowerCut:
            model.crash()
            model.save()
            model.crash()
            model.check()
        else:
            assert call > 12
            return
    raise AssertionError("the job never ended")


def test_a_row_describes_only_what_is_durable():
    """What a killed process wrote is in the page cache, and no job knows of it."""
    for seed in range(0, 16, 4):
        model = Modelled(fresh(seed).disk, PAGED)
        grow(model, Random(seed), 10)
        model.save()
        for segment in model.log.batch_files():
            model.log.save_times(segment)
        model.has_catalog = True
        model.crash(kill=True)
        model.save()
        model.crash()
        model.check()


def keeps_false_rows(patch):
    patch.setattr(Catalog, "truncated", lambda self, segments, base: None)
    return test_rows_of_truncated_segments_are_removed


def keeps_rows_at_a_start(patch):
    patch.setattr(recovery, "_update", lambda catalog, rows, segments: None)
    return test_rows_beyond_the_checkpoint_are_removed


def does_not_sync_what_it_describes(patch):
    job = Catalog.job
    patch.setattr(Catalog, "job", lambda self, segments, runs, _: job(self, segments, runs, len))
    return test_a_row_describes_only_what_is_durable


@pytest.mark.parametrize(
    "mutant", [keeps_false_rows, keeps_rows_at_a_start, does_not_sync_what_it_describes]
)
def test_mutants(mutant, monkeypatch):
    test = mutant(monkeypatch)
    with pytest.raises((AssertionError, CorruptLog)):
        test()
