"""The forced recovery of the brokers' store, while the metadata quorum is intact."""

from random import Random

import pytest

from cli.offline.store_recovery import StoreRecoveryOptions, recover_store
from metadata.store.operations import Put
from metadata.store.snapshots import GAP
from metadata.store.stale_snapshots import replayed
from partitions.broker import recover
from partitions.broker.recover.store import copy_of_store, saved_parts
from partitions.testing import SimCluster
from raftlog.disk.forced_recovery import TERM_JUMP
from tests.kits.broker.recovery import DIGITS, WAL_SEGMENT_BYTES, look, write_to
from tests.kits.interruptions import Recovery, interrupt_everywhere
from tests.kits.sim.store import value, write
from tests.partitions.sim.store_voters import earlier_release, followed, move_votes, started  # noqa: F401


def force(disk) -> recover.Forced:
    here = look(disk)
    plan = recover.plan(
        here.properties, [copy_of_store(here)], (), accept_worse=True, digits=DIGITS
    )
    recover.force(disk, plan, 0, part_bytes=WAL_SEGMENT_BYTES, random=Random(1))
    disk.crash()
    return plan


@pytest.fixture
def left_behind(earlier_release) -> SimCluster:  # noqa: F811
    """The store's voters are 1, 2 and 3, those of the metadata 3, 4 and 5. All are stopped."""
    cluster = started(1)
    cluster.run(write(cluster, 3, Put(b"a", b"1")))
    cluster.run(move_votes(cluster, 4, 5, -1, -2))
    for broker in cluster.running():
        broker.crash()
    earlier_release.undo()
    return cluster


def test_the_survivor_continues_with_higher_revisions(left_behind: SimCluster) -> None:
    cluster, disk = left_behind, left_behind.brokers[3].disk
    with saved_parts(disk) as parts:
        assert replayed(b"".join(parts)).keys.get(b"a")[1] == b"1"
    assert [each.node for each in force(disk).properties.abandoned] == [1, 2]
    for node in (3, 4, 5):
        cluster.brokers[node].start()
    cluster.run(followed(cluster, 3, 4, 5))
    cluster.brokers[3].crash()
    assert cluster.run(value(cluster, 4, b"a")) == b"1"
    assert cluster.run(write(cluster, 5, Put(b"a", b"2"))) == 2 + GAP + 1


def test_the_command_names_the_abandoned_directories(left_behind, tmp_path, capsys) -> None:
    data = write_to(left_behind.brokers[3].disk, tmp_path / "data")
    choice = StoreRecoveryOptions(reports=(), accept_worse=False, empty=False, forced=False)
    recover_store(data, WAL_SEGMENT_BYTES, choice, 0, DIGITS, "table")
    said = capsys.readouterr().out
    for node, broker in left_behind.brokers.items():
        line = f"broker {node}, directory id {broker.replica.directory.hex()}"
        assert (line in said) == (node in (1, 2))


def test_an_operator_creates_an_empty_store_when_no_copy_is_left(left_behind: SimCluster) -> None:
    cluster = left_behind
    force(cluster.brokers[4].disk)
    for node in (4, 5):
        cluster.brokers[node].start()
    assert cluster.run(value(cluster, 5, b"a")) is None
    assert cluster.run(write(cluster, 5, Put(b"a", b"2"))) == 1 + GAP + 1


def test_learners_that_were_ahead_get_the_recovered_state() -> None:
    cluster = SimCluster(2, 5, voters=(1, 2, 3), settings={"store.listener": "127.0.0.1:7"})
    cluster.start()
    cluster.run(write(cluster, 3, Put(b"a", b"1")))
    cluster.run(value(cluster, 4, b"a"))
    cluster.brokers[3].crash()
    cluster.run(write(cluster, 4, Put(b"a", b"lost")))
    for broker in cluster.running():
        broker.crash()
    disk = cluster.brokers[3].disk
    here = look(disk)
    survivors = [cluster.brokers[4].replica]
    plan = recover.plan(here.properties, here.copies, survivors, accept_worse=False, digits=DIGITS)
    recover.force(disk, plan, 0, part_bytes=WAL_SEGMENT_BYTES, random=Random(1))
    report = recover.RecoveryReport(
        plan.properties, here.copies, tuple([c.group for c in here.copies])
    )
    other = cluster.brokers[4].disk
    following = recover.plan_follow(look(other), report)
    recover.follow(other, following, report, 0, part_bytes=WAL_SEGMENT_BYTES, random=Random(2))
    for node in (3, 4):
        cluster.brokers[node].start()
    assert cluster.run(value(cluster, 4, b"a")) == b"1"


@pytest.mark.guard
@pytest.mark.parametrize("node", [3, 4], ids=["from a copy", "empty"])
def test_it_is_repeated_wherever_the_power_fails(left_behind: SimCluster, node: int) -> None:
    def run(disk):
        here = look(disk)
        if not copy_of_store(here).alone(here.properties.replica):
            force(disk)

    def records(disk):
        copy = copy_of_store(look(disk))
        assert copy.hard_state.term >= copy.last.term >= TERM_JUMP
        with saved_parts(disk) as parts:
            keys = replayed(b"".join(parts)).keys
        assert (len(keys), keys.revision) == ((1, 2 + GAP) if node == 3 else (0, 1 + GAP))
        return {keys.revision}

    interrupt_everywhere(Recovery(left_behind.brokers[node].disk, run, records), 0.1)
