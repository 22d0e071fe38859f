"""A move keeps the old voters until their successors have the log."""

import pytest

from tests.kits.sim.clusters import batch_of
from tests.kits.sim.reassignments import TOPIC, settled
from tests.kits.sim.stories import US, assert_catches, wait, with_partition, within
from tests.partitions.sim.full_disks import SETTINGS
from tests.partitions.sim.store_voters import followed, move_votes, started

THROTTLE = {"leader.replication.throttled.rate": "20000", "raft.max.append.bytes": "50000"}


def voters(cluster):
    node = cluster.replicas(TOPIC, 0)[1].group_handle.node
    return {voter.node for voter in node.configuration.voters}


@pytest.mark.parametrize("then", ["completed", "cancelled"])
@pytest.mark.parametrize("silent", [3, 4])
def test_a_restart_during_the_copy_drops_no_voter(silent, then):
    cluster, client = with_partition(4, [1, 2, 3], THROTTLE)
    for _ in range(12):
        cluster.run(client.produce(TOPIC, 0, batch_of(bytes(50_000))))
    cluster.run(client.reassign(TOPIC, 0, [1, 2, 4]))
    wait(cluster, 2)
    cluster.brokers[silent].kill()
    assert not within(cluster, 4, lambda: voters(cluster) != {1, 2, 3}), "a voter left"
    cluster.start()
    wait(cluster, 2)
    cluster.brokers[2].kill()
    cluster.run(client.produce(TOPIC, 0, batch_of(b"x")), limit_us=5 * US)
    cluster.start()
    wait(cluster, 2)
    if then == "cancelled":
        cluster.run(client.reassign(TOPIC, 0, None))
    cluster.run(settled(cluster, [1, 2, 3 if then == "cancelled" else 4]))


def test_a_replica_that_cannot_store_the_last_entries_gets_no_vote():
    cluster, client = with_partition(2, [1], SETTINGS)
    cluster.replicas(TOPIC, 0)[1].group_handle.renew_term(cluster.brokers[1].process.now_us())
    for _ in range(12):
        cluster.run(client.produce(TOPIC, 0, batch_of(bytes(250_000))))
    follower = cluster.brokers[2]
    cluster.run(client.reassign(TOPIC, 0, [2]))
    node = cluster.replicas(TOPIC, 0)[1].group_handle.node
    assert cluster.reactor.run_until(lambda: any(each.match for each in node.progress.values()))
    follower.process.hang_disk()
    assert not within(cluster, 3, lambda: voters(cluster) != {1}), "a voter left"
    cluster.run(client.produce(TOPIC, 0, batch_of(b"x")), limit_us=US)


def test_a_restart_of_all_brokers_does_not_repeat_earlier_changes_of_the_voters():
    cluster = started(1)
    cluster.run(move_votes(cluster, 4, 5, -1, -2))
    cluster.run(followed(cluster, 3, 4, 5))
    wait(cluster, 2)

    def changes():
        groups = cluster.brokers[3].broker.engine.groups.values()
        return {group.id: group.node.configuration_index for group in groups}

    before = changes()
    for broker in cluster.running():
        broker.crash()
    cluster.start()
    wait(cluster, 5)
    assert changes() == before, "voters changed"


def test_mutants_are_caught():
    assert_catches(
        "want-the-voters-of-a-replayed-log",
        "voters changed",
        test_a_restart_of_all_brokers_does_not_repeat_earlier_changes_of_the_voters,
    )
    assert_catches(
        "drop-voters-for-silent-successors",
        "a voter left",
        test_a_restart_during_the_copy_drops_no_voter,
        4,
        "completed",
    )
    assert_catches(
        "promote-with-entries-on-their-way",
        "a voter left",
        test_a_replica_that_cannot_store_the_last_entries_gets_no_vote,
    )
