"""Asks partitions' leaders for the limits of their retention, and for what holds it back."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final, TypedDict

from partitions.clients.kafka import Address, Client, ClientError, TopicPartition
from partitions.clients.tools.admin.broker_views import ASK_S
from partitions.clients.tools.admin.connecting import ask
from partitions.clients.tools.target import step_s
from partitions.protocol import wire
from raftlog.time_slices import slices

TOPICS_PER_REQUEST: Final = 200


class RetentionHold(TypedDict):
    """Keeps the records from `first_offset` to `end_offset`, which the limits would delete."""

    reason: str
    group: str | None
    first_offset: int
    end_offset: int
    explanation: str


class RetentionState(TypedDict):
    """A partition's retention, as the response of DescribeRetention describes it."""

    ms: int
    ms_source: str
    bytes: int
    bytes_source: str
    hold: RetentionHold | None


async def states(
    client: Client, leaders: Mapping[TopicPartition, int | None]
) -> dict[TopicPartition, RetentionState]:
    """Return the retention of each partition whose leader tells it. That takes DESCRIBE_CONFIGS on
    the topic, and a broker of 0.14.0 or later."""
    led: dict[int, list[TopicPartition]] = {}
    for partition, leader in leaders.items():
        if leader is not None and leader in client.routes.brokers:
            led.setdefault(leader, []).append(partition)
    limit_s = step_s(ASK_S, client.timeout_s)
    asked = {
        node: ask(client, client.routes.brokers[node], limit_s, partial(_of_leader, partitions=own))
        for node, own in led.items()
    }
    found: dict[TopicPartition, RetentionState] = {}
    for answer in (await client.gather(asked)).values():
        if not isinstance(answer, ClientError):
            found |= answer
    return found


async def _of_leader(
    client: Client, leader: Address, partitions: Sequence[TopicPartition]
) -> dict[TopicPartition, RetentionState]:
    topics, holds = {}, {}
    for some in slices(sorted({each.topic for each in partitions}), TOPICS_PER_REQUEST):
        request = wire.describe_retention.DescribeRetentionRequest(topics=list(some))
        for topic in (await client.request(leader, request)).topics:
            topics[topic.name] = topic
            for held in topic.held:
                holds[TopicPartition(topic.name, held.partition)] = RetentionHold(
                    reason=held.reason,
                    group=held.group_id,
                    first_offset=held.first_offset,
                    end_offset=held.end_offset,
                    explanation=held.explanation,
                )
    return {
        each: RetentionState(
            ms=topics[each.topic].retention_ms,
            ms_source=topics[each.topic].retention_ms_source,
            bytes=topics[each.topic].retention_bytes,
            bytes_source=topics[each.topic].retention_bytes_source,
            hold=holds.get(each),
        )
        for each in partitions
        if each.topic in topics
    }
