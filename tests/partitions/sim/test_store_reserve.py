"""The brokers' store keeps the reserve of the disk."""

import pytest

from jepsen.simulated import store
from metadata.store.errors import NoSpace
from metadata.store.operations import Delete, Put
from partitions.testing import SimCluster
from tests.kits.sim.stories import assert_catches, wait, within
from tests.partitions.sim.full_disks import MIB, SETTINGS, leave

RESERVE = 4 * MIB


def started(nodes):
    """A cluster, and the broker that leads its store."""
    cluster = SimCluster(1, nodes, settings=SETTINGS | store.SETTINGS, whole_trace=False)
    cluster.start()
    assert within(cluster, 20, lambda: store.follows(cluster))
    wait(cluster, 1)
    return cluster, cluster.brokers[cluster.brokers[1].broker.store_copy.view().leader]


def is_written(cluster, broker, operation):
    errors = []
    broker.broker.store.write(operation, lambda result, error: errors.append(error))
    return within(cluster, 2, lambda: errors == [None])


def large(number):
    return Put(b"%d" % number, bytes(MIB // 4))


def test_clients_stop_at_the_reserve_and_can_still_delete():
    cluster, broker = started(1)
    leave(broker, RESERVE + MIB)
    wait(cluster, 1)
    with pytest.raises(NoSpace, match=r"log\.dirs\.free\.bytes\.min"):
        for number in range(10):
            assert is_written(cluster, broker, large(number))
            assert broker.disk.free_bytes() > RESERVE - MIB, "reserve"
    leave(broker, RESERVE // 3)
    wait(cluster, 1)
    assert is_written(cluster, broker, Delete(b"0"))
    leave(broker, 2 * RESERVE)
    wait(cluster, 1)
    assert is_written(cluster, broker, large(0))


def test_a_leader_that_stays_takes_no_more_from_other_brokers_than_a_follower():
    cluster, leader = started(2)
    other = cluster.brokers[3 - leader.node]
    leader.broker.draining.want = lambda wanted, reason: None
    leave(leader, RESERVE // 2 + MIB)
    wait(cluster, 1)
    while is_written(cluster, other, large(0)):
        assert leader.disk.free_bytes() > RESERVE // 3, "reserve"
    leave(leader, 2 * RESERVE)
    assert is_written(cluster, other, large(1))


def test_a_snapshot_that_would_use_up_the_reserve_is_given_up():
    cluster, broker = started(1)
    assert all(is_written(cluster, broker, large(number)) for number in range(8))
    wait(cluster, 12)
    replica, free = broker.broker.store.replica, 5 * MIB // 2
    leave(broker, free)
    assert within(cluster, 5, lambda: replica.hasten_snapshot(replica.applied))
    assert "reserved" in replica.snapshot_failed, "reserve"
    assert broker.disk.free_bytes() >= free


@pytest.mark.parametrize(
    "story",
    [
        test_clients_stop_at_the_reserve_and_can_still_delete,
        test_a_leader_that_stays_takes_no_more_from_other_brokers_than_a_follower,
        test_a_snapshot_that_would_use_up_the_reserve_is_given_up,
    ],
)
def test_a_store_that_ignores_the_reserve_is_caught(story):
    assert_catches("let-the-store-fill-the-disk", "reserve", story)
