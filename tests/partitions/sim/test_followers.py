"""What leaders and followers know of each other, for consumers that read from followers."""

from partitions.broker.replicas.replica import PartitionReplica
from tests.partitions.sim.topic_kit import (
    BATCHES,
    SECOND_US,
    TOPIC,
    fill,
    leader_of,
    started,
)

RACKS = {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}


def test_followers_know_at_once_what_is_committed_and_who_leads() -> None:
    """The last append is told to be committed without one that comes after it."""
    cluster, _ = started(1, **RACKS)
    leader = leader_of(cluster)
    replicas = cluster.replicas(TOPIC, 0)
    leading = replicas.pop(leader.node)
    heartbeat_us = 100_000
    cluster.reactor.run_until(cluster.reactor.now_us() + heartbeat_us // 10)
    assert leading.followed_epoch is None
    assert sorted(leading.followers_with(BATCHES)) == sorted(replicas)
    assert leading.followers_with(BATCHES + 1) == []
    for replica in replicas.values():
        assert (replica.followed_epoch, replica.high_watermark) == (leading.leader_epoch, BATCHES)
        assert read(replica) == read(leading)


def read(replica: PartitionReplica) -> bytes:
    return bytes(replica.read(0, 1 << 20, at_least_one=True))


def test_a_follower_that_lost_its_leader_says_so_and_one_that_is_gone_is_not_named() -> None:
    cluster, _ = started(2, **RACKS)
    gone, *others = sorted(
        cluster.brokers.values(), key=lambda broker: broker is leader_of(cluster)
    )
    gone.kill()
    cluster.reactor.run_until(cluster.reactor.now_us() + SECOND_US)
    replicas = cluster.replicas(TOPIC, 0)
    leading = replicas.pop(leader_of(cluster).node)
    ((node, following),) = replicas.items()
    assert leading.followers_with(BATCHES) == [node]
    others.remove(cluster.brokers[node])
    others[0].kill()
    cluster.reactor.run_until(cluster.reactor.now_us() + 2 * SECOND_US)
    assert following.followed_epoch is None


def test_a_follower_that_needs_a_snapshot_is_not_named_until_it_has_it() -> None:
    cluster, client = started(3, **RACKS)
    leader = leader_of(cluster)
    leading = cluster.replicas(TOPIC, 0)[leader.node]
    late = next(broker for broker in cluster.brokers.values() if broker is not leader)
    late.kill()

    async def go_on() -> None:
        await fill(client, first=BATCHES)
        await client.delete_records(TOPIC, 0, 2 * BATCHES - 1)

    cluster.run(go_on())
    late.start()
    named: list[bool] = []
    while not (named and named[-1]):
        assert len(named) < 10_000
        cluster.reactor.run_until(cluster.reactor.now_us() + 1_000)
        if leader.broker.manager.is_connected(late.replica):
            named.append(late.node in leading.followers_with(2 * BATCHES))
    assert named[0] is False
