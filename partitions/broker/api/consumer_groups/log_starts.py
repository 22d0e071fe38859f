"""Asks for the log start offsets of the partitions that a group reads from their start."""

from collections.abc import Collection, Iterable
from functools import partial

from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.replicas.watermark_calls import LOG_STARTS, ask_watermarks
from raftlog.tasks import Call

TopicIdPartition = tuple[bytes, int]


async def log_starts(
    services: GroupServices, partitions: Collection[TopicIdPartition]
) -> dict[TopicIdPartition, int]:
    """Return the partitions' log start offsets, or 0 where no replica answers.

    Without a leader, a follower is asked: a consumer that is sent below the log start offset would
    fall back on its `auto.offset.reset`.
    """
    image, by_node = services.image(), by_leader(services, partitions)
    led = {group for groups in by_node.values() for group in groups}
    for topic_id, number in partitions:
        topic = image.topics.get(topic_id)
        if topic and (partition := topic.partitions[number]).group not in led:
            if follower := next(filter(services.partitions.is_connected, partition.replicas), None):
                by_node.setdefault(follower.node, []).append(partition.group)
    ask = partial(ask_watermarks, services.rpc, by_node)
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
