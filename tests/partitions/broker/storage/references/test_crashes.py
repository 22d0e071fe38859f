"""The process ends after every call to the disk, and at every sync: no acknowledged batch is lost,
no other appears, and no crash is taken for corruption."""

from contextlib import suppress
from itertools import count
from random import Random
from unittest.mock import ANY

import pytest

from partitions.broker.storage import FileLimits
from partitions.broker.storage.syncing import PinnedSegment
from raftlog.errors import CorruptLog, DiskFailed
from raftlog.testing.disk import PowerCut
from raftlog.wal import Wal, references
from tests.partitions.broker.storage.references.follower import LARGE, SMALL, Follower
from tests.soak import first

STEPS = 14
WAYS = ("power", "kill", "interrupted")
"""A kill is followed by a loss of power after the start, an interruption is one during it."""


def story(follower: Follower, seed: int) -> None:
    """Appends, truncations, trims and snapshots, which often do not wait for the last sync."""
    random = Random(seed)
    follower.start()
    early = follower.partitions[1]
    for _ in range(3):
        early.append(LARGE, LARGE)
        follower.run(500)
    early.append(trim=early.last.offset - 1)
    for _ in range(2):
        follower.partitions[2].append(LARGE)
        follower.run()
    for _ in range(3):  # Each cuts a batch that a durable round refers to.
        follower.partitions[2].overwrite(1, SMALL)
        follower.run(5000)
        follower.partitions[2].append(LARGE)
        follower.run(5000)
    for _ in range(STEPS):
        partition = follower.partitions[random.choice((1, 2))]
        sizes = random.choices((SMALL, LARGE, 2 * LARGE), k=random.randint(1, 2))
        action = random.random()
        if action < 0.65:
            partition.append(*sizes)
        elif action < 0.85:
            partition.overwrite(random.randint(1, 3), *sizes)
        elif action < 0.95:
            partition.append(*sizes, trim=partition.last.offset)
        else:
            partition.send_snapshot()
            follower.run()
        follower.run(random.choice((0, 0, 200, 1000, 5000)))
    follower.run()
    assert all(each.promised == each.last.index for each in follower.partitions.values())
    assert follower.wal.statistics().referenced_bytes or seed % 4 == 0
    follower.engine.close()


def new_follower(seed: int) -> Follower:
    return Follower(seed, limits=FileLimits(pinned=3) if seed % 4 == 0 else None)


def restart(follower: Follower) -> list:
    """Check the promises. Returns the ends of the logs, all of which may be acknowledged now."""
    follower.start()
    for partition in follower.partitions.values():
        assert not partition.reason
        assert partition.log.last().index >= partition.promised
        for entry in partition.entries():
            assert entry == partition.sent[entry[:2]]
            if entry.index <= partition.promised:
                assert entry.term == partition.positions[entry.index].term
    return [partition.log.last() for partition in follower.partitions.values()]


def recover(follower: Follower, way: str, random: Random) -> None:
    follower = follower.copy()
    disk = follower.disk
    disk.random = random
    if way == "power" or (way == "interrupted" and random.random() < 0.5):
        disk.crash()
    disk.kill()
    if way == "interrupted":
        disk.cut_at_call = disk.calls + random.randint(1, 120)
        with suppress(PowerCut):
            follower.start()
        disk.crash()
    ends = restart(follower)
    if way == "checkpoints":
        for partition in follower.partitions.values():
            follower.engine.checkpoint(partition.group)
        follower.run()
        follower.engine.close()
    if way != "power":
        disk.crash()
        assert restart(follower) == ends


def cut_everywhere(seed: int, ways: tuple[str, ...], stride: int = 1) -> None:
    follower, random = new_follower(seed), Random(seed)
    disk, moments = follower.disk, []

    def cut(kind: str) -> None:
        moments.append(follower.copy())
        disk.cut_at_call += stride

    disk.cut, disk.cut_at_call = cut, disk.calls + 1
    story(follower, seed)
    assert disk.cut_at_call > disk.calls > 100
    for moment in moments:
        for way in ways:
            recover(moment, way, random)


def test_a_crash_after_some_calls() -> None:
    cut_everywhere(1, WAYS, stride=13)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(1, 5))
def test_a_crash_after_every_call(seed: int) -> None:
    cut_everywhere(seed, WAYS)


@pytest.mark.parametrize("seed", first(1, [1, 4]))
def test_a_failure_of_every_sync(seed: int) -> None:
    """The page cache then shows bytes that no later sync writes."""
    for number in count(1):
        follower = new_follower(seed)
        follower.disk.fail_sync(number)
        try:
            story(follower, seed)
        except DiskFailed, OSError:
            recover(follower, "kill", Random(number))
            recover(follower, "checkpoints", Random(number))
        else:
            assert number > 30
            return


def leaves_the_segment_unsynced(patch) -> None:
    patch.setattr(PinnedSegment, "sync", lambda self: None)


def leaves_the_name_unsynced(patch) -> None:
    patch.setattr(PinnedSegment, "has_durable_name", True)


def cuts_before_the_truncation_is_durable(patch) -> None:
    patch.setattr(Wal, "trusted_index", lambda self, group: self._open[group].trusted)


def refers_without_a_checkpoint(patch) -> None:
    patch.setattr(Wal, "has_checkpoint", lambda self, group: True)


def ignores_the_checksum(patch) -> None:
    patch.setattr(references, "crc32c", lambda data: ANY)


def takes_a_torn_write_for_corruption(patch) -> None:
    patch.setattr(references, "FLAG_TORN", 0)


MUTANTS = (
    leaves_the_segment_unsynced,
    leaves_the_name_unsynced,
    cuts_before_the_truncation_is_durable,
    refers_without_a_checkpoint,
    ignores_the_checksum,
    takes_a_torn_write_for_corruption,
)


@pytest.mark.parametrize("mutant", first(1, MUTANTS, pytest.mark.guard))
def test_a_mutant_is_caught(mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    mutant(monkeypatch)
    with pytest.raises((AssertionError, CorruptLog)) as caught:
        for seed in range(1, 5):
            cut_everywhere(seed, ("power",))
    assert "restart" in [frame.name for frame in caught.traceback]
