"""Cuts a follower's power at every disk call."""

from contextlib import suppress
from random import Random

from partitions.broker.storage import FileLimits
from raftlog.testing.disk import PowerCut
from tests.partitions.broker.storage.references.follower import LARGE, SMALL, Follower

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
