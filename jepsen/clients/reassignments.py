"""The admin requests behind the faults that move partitions and leaderships between brokers."""

from collections.abc import Collection, Mapping, Sequence
from random import Random
from typing import Final

from jepsen.clients.kafka import REPLICAS_MAX
from jepsen.clients.protocol import all_topics
from partitions.clients.kafka import CONTROLLER, Client, TopicPartition, by_topic, configs, topics
from partitions.clients.kafka.cluster import describe_quorum
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

FEW: Final = (2, 3)
"""A partition that is moved gets one of these replication factors."""
DRAINS: Final = "broker.drain.enable"
PREFERRED: Final = 0
_NO_LEADER: Final = (ErrorCode.LEADER_NOT_AVAILABLE,)


async def all_partitions(
    client: Client,
) -> dict[TopicPartition, wire.metadata.MetadataResponsePartition]:
    """Return the metadata of every partition, including those that have no leader."""
    return {
        TopicPartition(topic.name or "", part.partition_index): part
        for topic in await all_topics(client, accept=_NO_LEADER)
        for part in topic.partitions
    }


async def _assign(client: Client, plan: Mapping[TopicPartition, Sequence[int]]) -> None:
    """Start the reassignments, and ignore topics that have been deleted in the meantime."""
    await topics.reassign(client, plan, accept=[ErrorCode.UNKNOWN_TOPIC_OR_PARTITION])


async def scatter(client: Client, nodes: Sequence[int], random: Random) -> None:
    """Move one partition of each topic to a few random nodes."""
    plan = {}
    for topic in sorted(await all_topics(client, accept=_NO_LEADER), key=lambda t: str(t.name)):
        if topic.name and not topic.is_internal and topic.partitions:
            count = min(random.choice(FEW), len(nodes))
            partition = TopicPartition(topic.name, random.randrange(len(topic.partitions)))
            plan[partition] = random.sample(nodes, count)
    await _assign(client, plan)


async def spread(client: Client, nodes: Sequence[int]) -> None:
    """Give all partitions replicas on all nodes, which take turns as preferred leaders."""
    plan = {}
    for each in await all_partitions(client):
        first = each.partition % len(nodes)
        plan[each] = [*nodes[first:], *nodes[:first]][:REPLICAS_MAX]
    await _assign(client, plan)


async def is_complete(client: Client, nodes: Sequence[int]) -> bool:
    """Return whether a quorate cluster can afford to lose a node.

    It can if all nodes are voters of the metadata group, no partition is being reassigned, and each
    partition has enough replicas.
    """
    moving = await topics.reassignments(client)
    enough = min(max(FEW), len(nodes))
    quorum = [part for each in (await describe_quorum(client)).topics for part in each.partitions]
    return (
        not moving
        and all(len(p.replica_nodes) >= enough for p in (await all_partitions(client)).values())
        and [(len(p.current_voters), len(p.observers)) for p in quorum] == [(len(nodes), 0)]
    )


async def drain(client: Client, node: int | None, nodes: Collection[int]) -> None:
    """Configure the quorate broker `node` to give up its leaderships, and allow all other `nodes`
    to lead again. With None, all brokers may lead again."""
    changes = {str(each): {DRAINS: str(each == node).lower()} for each in nodes}
    await configs.alter(client, configs.ConfigOwnerType.BROKER, changes)


async def prefer_others(client: Client, node: int) -> None:
    """Move leaderships off a Kafka broker: list it last among the replicas, and elect preferred
    leaders."""
    led = {}
    for partition, part in (await all_partitions(client)).items():
        if part.leader_id == node:
            others = [each for each in part.replica_nodes if each != node]
            others.sort(key=lambda each: each not in part.isr_nodes)
            led[partition] = [*others, node]
    await _assign(client, led)
    wanted = [
        wire.elect_leaders.TopicPartitions(topic=name, partitions=numbers)
        for name, numbers in by_topic(led).items()
    ]
    request = wire.elect_leaders.ElectLeadersRequest(
        election_type=PREFERRED, topic_partitions=wanted, timeout=client.broker_timeout_ms
    )
    await client.request(CONTROLLER, request)
