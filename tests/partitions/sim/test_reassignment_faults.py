"""Reassignments with brokers that are cut off, killed, outdated, draining or removed."""

from typing import Any

import pytest

from metadata import rpc
from metadata.cluster.image import MetadataImage, Partition
from metadata.cluster.quorum.controller_operations import REMOVE_BROKER
from partitions.broker.assembly.broker import Broker
from partitions.broker.replicas.assignments import AssignedReplicas
from partitions.protocol import wire
from partitions.testing import SimCluster
from partitions.testing.client import SimClient
from partitions.testing.network import address_of
from raftlog.core import members_of
from raftlog.engine import snapshot_transfer
from raftlog.types import ReplicaId
from tests.kits.broker.bodies import classes_of
from tests.kits.sim.clusters import batch_of
from tests.kits.sim.reassignments import STEP_US, TOPIC, read, settled
from tests.kits.waiting import sleep_until
from tests.partitions.sim.compacted_replicas import compact_on, write
from tests.partitions.sim.draining import drain
from tests.partitions.sim.topic_kit import SMALL

SECOND_US = 1_000_000


def seven(factor: int) -> tuple[SimCluster, SimClient]:
    """Brokers 1 to 4 for the partition; the others vote in the metadata quorum."""
    cluster = SimCluster(1, 7, voters=(5, 6, 7))
    cluster.start()
    client = cluster.client()

    async def create() -> None:
        nodes = list(range(1, factor + 1))
        await client.create_topic(TOPIC, 1, factor, SMALL)
        await client.reassign(TOPIC, 0, nodes)
        await settled(cluster, nodes)

    cluster.run(create())
    return cluster, client


def partition(cluster: SimCluster, node: int) -> Partition:
    """As this broker knows it."""
    topic = cluster.brokers[node].broker.metadata.image.topic(TOPIC)
    assert topic is not None
    return topic.partitions[0]


def leader(cluster: SimCluster) -> int:
    found = cluster.leader(TOPIC, 0)
    return 0 if found is None else found.node


async def led_by(cluster: SimCluster, node: int) -> None:
    """Hand the leadership over to `node`."""
    while leader(cluster) != node:
        found = cluster.replicas(TOPIC, 0).get(leader(cluster))
        if found is not None and not found.group_handle.node.transferring:
            found.group_handle.transfer(cluster.brokers[node].replica)
        await cluster.sleep(STEP_US)


def test_a_leader_with_old_metadata_moves_nothing_to_replicas_that_will_be_deleted() -> None:
    cluster, client = seven(2)

    async def story() -> None:
        for node in (2, 1):  # so that the move needs no other leader
            await led_by(cluster, node)
        await client.produce(TOPIC, 0, batch_of(b"before"))
        cluster.cut_link(1, 3)  # so that the move does not begin yet
        await cluster.sleep(SECOND_US)
        await client.reassign(TOPIC, 0, [3])
        await sleep_until(
            cluster, lambda: all(partition(cluster, n).former for n in cluster.brokers)
        )
        for node in (2, 3):
            for voter in (5, 6, 7):
                cluster.cut_link(node, voter)
        await client.reassign(TOPIC, 0, None)
        await sleep_until(cluster, lambda: not partition(cluster, 1).former)
        await led_by(cluster, 2)
        await cluster.sleep(2 * SECOND_US)
        await client.produce(TOPIC, 0, batch_of(b"acknowledged"))
        cluster.heal()
        await cluster.sleep(10 * SECOND_US)
        assert await read(client) == [b"before", b"acknowledged"]

    cluster.run(story())


def test_a_replica_that_its_broker_is_going_to_delete_is_not_added_again() -> None:
    cluster, client = seven(3)

    def members() -> list[int]:
        replica = cluster.replicas(TOPIC, 0)[leader(cluster)]
        return sorted(each.node for each in members_of(replica.group_handle.node.configuration))

    async def story() -> None:
        for voter in (5, 6, 7):  # so that broker 3 does not learn of the next two assignments
            cluster.cut_link(3, voter)
        await led_by(cluster, 1)
        for nodes in ([1, 2], [1, 2, 3]):
            await client.reassign(TOPIC, 0, nodes)
            await cluster.sleep(3 * SECOND_US)
            assert members() == [1, 2]
        cluster.heal()
        await settled(cluster, [1, 2, 3])
        assert members() == [1, 2, 3]

    cluster.run(story())


@pytest.mark.parametrize("killed", ["itself", "the leader"])
def test_an_initial_voter_that_came_late_survives_a_restart_and_votes(killed: str) -> None:
    """It is a member, but was away until a reassignment was complete."""
    cluster = SimCluster(1, 4)
    cluster.start()
    client = cluster.client()

    async def story() -> None:
        await client.create_topic("early", 1, 4)
        cluster.brokers[3].kill()
        await client.create_topic(TOPIC, 1, 4)
        await client.produce(TOPIC, 0, batch_of(b"1"))
        await client.reassign(TOPIC, 0, [1, 2, 3])
        await sleep_until(cluster, lambda: partition(cluster, 1).settled_term)
        cluster.brokers[3].start()
        await sleep_until(cluster, lambda: 3 in cluster.replicas(TOPIC, 0))
        await sleep_until(cluster, lambda: cluster.replicas(TOPIC, 0)[3].high_watermark == 1)
        await cluster.sleep(SECOND_US)
        broker = cluster.brokers[3 if killed == "itself" else leader(cluster)]
        broker.kill()
        if killed == "itself":
            broker.start()
        await client.produce(TOPIC, 0, batch_of(b"2"))

    cluster.run(story())


def test_a_removed_broker_that_is_alive_registers_again() -> None:
    cluster, _ = seven(2)

    def image() -> MetadataImage:
        return cluster.brokers[5].broker.metadata.image

    async def story() -> None:
        cluster.cut_off(4)
        await sleep_until(cluster, lambda: image().brokers[4].fenced)
        replies: list[Any] = []
        controller = cluster.brokers[5].broker.control.access
        controller.call(REMOVE_BROKER, {"items": [{"node": 4}]}, replies.append)
        await sleep_until(cluster, lambda: replies)
        assert 4 not in image().brokers
        cluster.heal()
        await sleep_until(cluster, lambda: 4 in image().brokers)

    cluster.run(story())


def test_partitions_leave_draining_brokers() -> None:
    cluster, client = seven(2)

    async def story() -> None:
        first = leader(cluster)
        await drain(cluster, 3 - first)
        await drain(cluster, first)
        await client.reassign(TOPIC, 0, [3, 4])
        await settled(cluster, [3, 4])

    cluster.run(story())


def test_a_snapshot_is_received_again_after_the_replica_was_removed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(snapshot_transfer, "SNAPSHOT_CHUNK_BYTES", 500)
    cluster, client = seven(2)

    def receives() -> bool:
        found = cluster.replicas(TOPIC, 0).get(3)
        receiver = found and found.log._receiver
        return bool(receiver and receiver._manifest is not None)

    async def story() -> None:
        await write(client, 0, 80)
        await cluster.sleep(5 * SECOND_US)
        for node in (1, 2):
            compact_on(cluster, cluster.brokers[node])
        await client.reassign(TOPIC, 0, [1, 2, 3])
        while not receives():
            await cluster.sleep(200)
        for node in (1, 2):
            cluster.cut_link(node, 3)
        await client.reassign(TOPIC, 0, [1, 2])
        await settled(cluster, [1, 2])
        cluster.heal()
        for nodes in ([1, 2, 3], [3]):
            await client.reassign(TOPIC, 0, nodes)
            await settled(cluster, nodes)
        cluster.brokers[3].kill()
        cluster.brokers[3].start()
        assert len(await read(client)) >= 7

    cluster.run(story())


def test_many_moves_to_a_dead_broker_leave_space_for_other_calls(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(rpc, "OPEN_CALLS_MAX", 100)  # of 10,000
    cluster = SimCluster(1, 5, voters=(1, 2, 3))
    cluster.start()
    client = cluster.client()

    async def story() -> None:
        await client.create_topic("early", 1, 5)
        cluster.brokers[5].kill()
        await cluster.sleep(3 * SECOND_US)
        await client.create_topic(TOPIC, 60, 1)
        for number in range(60):
            await client.reassign(TOPIC, number, [5])
        for _ in range(100):
            await cluster.sleep(SECOND_US // 10)
            brokers = cluster.running()[0].broker.metadata.image.brokers
            assert [node for node, broker in brokers.items() if broker.fenced] == [5]

    cluster.run(story())


def test_a_small_request_does_not_close_connections_between_brokers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lost: list[ReplicaId] = []
    cluster = SimCluster(1, 3)
    cluster.start()
    client = cluster.client()
    key = wire.ApiKey.ALTER_PARTITION_REASSIGNMENTS
    m = classes_of(key)
    parts = [m.ReassignablePartition(partition_index=n, replicas=None) for n in range(50_000)]
    topic = m.ReassignableTopic(name="x" * 249, partitions=parts)
    body = m.AlterPartitionReassignmentsRequest(topics=[topic], timeout=1000)

    async def story() -> None:
        await client.create_topic("early", 1, 3)
        await cluster.sleep(SECOND_US)
        monkeypatch.setattr(Broker, "peer_disconnected", lambda _, replica: lost.append(replica))
        for broker in cluster.running():
            await client.send(address_of(broker.node), body, timeout_s=5)
        assert lost == []

    cluster.run(story())


def test_an_offline_replica_is_replaced_after_its_broker_was_away() -> None:
    cluster, client = seven(3)

    async def story() -> None:
        cluster.replicas(TOPIC, 0)[3].group_handle.take_offline("damaged")
        await cluster.sleep(SECOND_US)
        cluster.brokers[3].kill()
        await client.reassign(TOPIC, 0, [1, 2, 4])
        await settled(cluster, [1, 2, 4])
        await client.reassign(TOPIC, 0, [1, 2, 3])
        await cluster.sleep(SECOND_US)
        cluster.brokers[3].start()
        await settled(cluster, [1, 2, 3])

    cluster.run(story())


def test_an_old_compaction_does_not_remove_a_new_replica(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, client = seven(3)
    compacting, manager = [cluster.replicas(TOPIC, 0)[3]], cluster.brokers[3].broker.manager
    consider = AssignedReplicas._consider

    def late(self: AssignedReplicas, *assignment: Any) -> None:
        if self._manager is manager and compacting:
            manager.remove_again(compacting.pop())  # its compaction ends in the same pass
        consider(self, *assignment)

    async def story() -> None:
        await client.reassign(TOPIC, 0, [1, 2])
        await settled(cluster, [1, 2])
        monkeypatch.setattr(AssignedReplicas, "_consider", late)
        await client.reassign(TOPIC, 0, [1, 2, 3])
        await settled(cluster, [1, 2, 3])
        await cluster.sleep(SECOND_US)
        assert any(TOPIC in name for name in cluster.brokers[3].disk.listdir("partitions"))

    cluster.run(story())
    assert not compacting
