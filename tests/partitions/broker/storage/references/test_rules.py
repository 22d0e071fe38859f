"""What is written once, what that costs, and what damage to it means."""

import pytest

from partitions.broker.storage import FileLimits
from raftlog.engine.references import PARALLEL_SYNCS
from raftlog.errors import CorruptLog, DiskFailed
from raftlog.wal import recovered_groups
from raftlog.wal.format import RecordKind
from raftlog.wal.references import ReferencedFiles
from tests.partitions.broker.storage.references.follower import (
    AMPLE,
    CREATION,
    LARGE,
    SEGMENT,
    SMALL,
    Follower,
)


def referenced(follower: Follower) -> int:
    return follower.wal.statistics().referenced_bytes


def written(**options) -> Follower:
    """Each of two partitions has three acknowledged references, in rounds that they share."""
    follower = Follower(**AMPLE, **options).warm_up()
    for _ in range(3):
        for partition in follower.partitions.values():
            partition.append(LARGE)
        follower.run()
    assert [each.promised for each in follower.partitions.values()] == [4, 4]
    return follower


def ends(follower: Follower) -> list[int | None]:
    return [None if each.reason else len(each.entries()) for each in follower.partitions.values()]


def test_large_batches_are_written_once_and_a_start_replays_no_more_than_before() -> None:
    follower = Follower(**AMPLE).warm_up()
    for number in range(60):
        if number == 20:  # the spare files exist
            before = follower.disk.written_bytes
        follower.partitions[1 + number % 2].append(120_000)
        follower.run()
    assert follower.disk.written_bytes - before < 1.15 * 40 * 120_000
    follower.disk.kill()
    before = follower.disk.written_bytes
    assert ends(follower.start()) == [31, 31]
    assert follower.disk.written_bytes - before < 2.1 * AMPLE["part_bytes"], "copy and replay"


def test_many_partitions_with_a_medium_batch_each_get_few_syncs() -> None:
    follower = Follower(groups=3 * PARALLEL_SYNCS, **AMPLE).warm_up()
    for size, files in ((SMALL, 0), (LARGE, PARALLEL_SYNCS), (3 * LARGE, 3 * PARALLEL_SYNCS)):
        before = follower.disk.syncs
        for partition in follower.partitions.values():
            partition.append(size)
        follower.run()
        assert follower.disk.syncs - before == 1 + files


def test_one_large_batch_does_not_make_all_wait_for_many_small_ones() -> None:
    follower = Follower(**AMPLE).warm_up()
    for size in [SMALL] * 100 + [LARGE]:
        follower.partitions[1].append(size)
        follower.run()
    assert not referenced(follower)
    follower.partitions[1].append(LARGE)
    follower.run()
    assert referenced(follower)


def test_a_file_that_cannot_stay_open_is_not_referred_to() -> None:
    follower = written(limits=FileLimits(pinned=0))
    assert not referenced(follower)
    follower.disk.crash()
    assert ends(follower.start()) == [4, 4]


@pytest.mark.parametrize("damage", ["flipped", "cut"])
def test_damage_to_a_durable_reference_takes_one_replica_offline(damage: str) -> None:
    follower = written()
    disk = follower.disk
    disk.kill()
    if damage == "flipped":
        disk.flip_bit(SEGMENT, disk.size(SEGMENT) - 1)
    else:
        disk.open(SEGMENT).truncate(disk.size(SEGMENT) - 1)
    for _ in range(2):
        assert ends(follower.start()) == [None, 4]
        assert SEGMENT in follower.partitions[1].reason
        assert "had been durable" in follower.partitions[1].reason
        disk.crash()


def test_a_torn_reference_ends_the_log_of_its_partition_only() -> None:
    follower = written()
    for _ in range(2):
        for partition in follower.partitions.values():
            partition.append(LARGE)
        follower.run(0)
    follower.disk.kill()
    follower.disk.flip_bit(SEGMENT, follower.disk.size(SEGMENT) - 3 * LARGE // 2)
    assert ends(follower.start()) == [4, 6]
    follower.partitions[1].overwrite(2, SMALL)
    follower.run()
    follower.disk.crash()
    assert ends(follower.start()) == [5, 6]


def test_a_partition_without_its_directory_does_not_acknowledge() -> None:
    follower = Follower(segment_bytes=4 * LARGE).warm_up()  # The next batch needs a new name.
    for partition in follower.partitions.values():
        partition.append(LARGE)
    follower.run(0)
    follower.disk.rmtree(CREATION.path(1))
    follower.run()
    assert [each.promised for each in follower.partitions.values()] == [1, 2]
    assert ends(follower) == [None, 2]


def test_a_removed_partition_releases_its_files_and_is_not_missed() -> None:
    follower = written()
    before = follower.disk.open_files
    follower.partitions[1].append(LARGE)
    follower.run(0)
    follower.engine.remove_group(1)
    follower.partitions.pop(1).log.close()
    follower.run()
    assert follower.wal.statistics().unsynced_bytes == 0
    follower.partitions[2].append(SMALL)
    follower.partitions[2].log.files.pinned  # noqa: B018  # closes what was released
    assert follower.disk.open_files < before
    follower.disk.rmtree(CREATION.path(1))
    follower.disk.crash()
    assert ends(follower.start()) == [4]


def test_a_write_that_the_checkpoints_sync_has_lost_is_not_acknowledged() -> None:
    follower = written()
    partition = follower.partitions[1]
    partition.append(LARGE)
    follower.run(0)
    follower.disk.fail_sync()
    with pytest.raises(OSError, match="injected"):
        partition.log.sync_job()()  # on the other thread, which has not reported it yet
    with pytest.raises(DiskFailed):
        follower.run()
    assert partition.promised == 4


@pytest.mark.parametrize("is_mutant", [False, True])
def test_a_sync_does_not_rely_on_one_that_still_runs(is_mutant: bool, monkeypatch) -> None:
    if is_mutant:
        jobs = ReferencedFiles.jobs
        monkeypatch.setattr(ReferencedFiles, "jobs", lambda self: jobs(self) if self.groups else [])
    follower = written()
    follower.partitions[1].append(30 * LARGE)
    follower.run(0)
    follower.wal.sync_job()()
    follower.disk.crash()
    assert (ends(follower.start()) == [5, 4]) != is_mutant


@pytest.mark.parametrize("is_syncing", [False, True])
def test_after_a_clean_stop_nothing_is_copied(is_syncing: bool) -> None:
    follower = written()
    if is_syncing:
        follower.engine.checkpoint(follower.partitions[1].group)
        follower.run(500)
    follower.engine.close()
    follower.disk.crash()
    before = follower.disk.written_bytes
    assert ends(follower.start()) == [4, 4]
    assert (follower.disk.written_bytes - before > LARGE) == is_syncing


def test_a_start_on_a_full_disk_has_space_for_the_copy() -> None:
    follower = written()
    follower.disk.kill()
    follower.disk.capacity_bytes = follower.disk.root.used_bytes()
    assert ends(follower.start()) == [4, 4]


def test_a_release_without_references_refuses_the_log(monkeypatch: pytest.MonkeyPatch) -> None:
    follower = written()
    follower.disk.kill()
    former = type("Former", (), {**RecordKind.__members__, "REFERENCE": None})
    monkeypatch.setattr(recovered_groups, "RecordKind", former)
    with pytest.raises(CorruptLog, match="kind 9 is unknown to this release"):
        follower.start()
