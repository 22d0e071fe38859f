"""Finds where a group starts in the partitions that were added after it began to read a topic."""

from collections.abc import Collection, Iterable
from functools import partial

from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.replicas.watermark_calls import LOG_STARTS, ask_watermarks
from raftlog.tasks import Call

TopicIdPartition = tuple[bytes, int]


async def log_starts(
    services: GroupServices, partitions: Collection[TopicIdPartition]
) -> dict[TopicIdPartition, int]:
    """Return the partitions' log start offsets, or 0 where the leader does not answer."""
    ask = partial(ask_watermarks, services.rpc, by_leader(services, partitions))
    starts = await Call[dict[int, int]](partial(ask, operation=LOG_STARTS))
    return {each: starts.get(services.groups.rewinds.group_of(*each), 0) for each in partitions}


def by_leader(
    services: GroupServices, partitions: Iterable[TopicIdPartition]
) -> dict[int, list[int]]:
    """Map each leader's broker id to the Raft group ids of the `partitions` that it leads. Leaders
    that are not connected to this broker are left out."""
    image, by_node = services.image(), dict[int, list[int]]()
    for topic_id, number in partitions:
        topic = image.topics.get(topic_id)
        leader = services.leadership.current_leader(topic, number)
        broker = None if leader is None else image.brokers.get(leader.node)
        if topic and broker and services.partitions.is_connected(broker.replica):
            by_node.setdefault(broker.node, []).append(topic.partitions[number].group)
    return by_node
