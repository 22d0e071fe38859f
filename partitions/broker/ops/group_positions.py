"""Finds how far each group is in the partitions that count for its lag."""

from collections.abc import Iterator, Sequence
from math import inf
from typing import NamedTuple

from metadata.cluster.image import MetadataImage, Topic
from partitions.broker.coordinators.groups.coordinator import GroupCoordinator
from partitions.broker.coordinators.groups.share.state_coordinators import (
    ShareStateCoordinators,
    name_of,
)
from partitions.broker.coordinators.groups.share.state_records import NO_OFFSET, ShareKey
from partitions.broker.coordinators.runtime.coordinator import CoordinatorState
from partitions.broker.ops.share_summaries import ShareSummary
from partitions.protocol.lag import uncommitted


class SharePosition(NamedTuple):
    """How far a share group is in one partition. These sort in the order in which they get rows."""

    is_empty: bool
    staleness: float
    """The negated time of the last write; 0 if the group has members."""
    key: ShareKey
    offset: int
    """NO_OFFSET in an added partition that the group has not read yet."""
    leader_epoch: int
    start: int = NO_OFFSET
    """The first offset that is not finished. `offset` also counts later ones that are."""
    written_ms: int = -1


def offsets_of(
    image: MetadataImage, coordinator: GroupCoordinator, group_id: str
) -> dict[tuple[str, int], int | None]:
    """Map each partition that counts for a group's lag to its committed offset, or to None.

    Idle offsets do not count, so that alerts fall silent for a group or a topic that was abandoned.
    """
    group, idle = coordinator.groups.get(group_id), coordinator.idle_offsets(group_id)
    read = (group.machine.topics or ()) if group is not None and group.has_offsets else ()
    found: dict[tuple[str, int], int | None] = {
        partition: each.offset
        for partition, each in coordinator.offsets(group_id).items()
        if each.offset >= 0 and not coordinator.is_of_deleted_topic(partition[0], each)
        if idle.get(partition) is not each or partition[0] in read
    }

    def partition_count(name: str) -> int:
        topic = image.topic(name)
        return 0 if topic is None else len(topic.partitions)

    if group is None or not group.has_offsets:
        return found
    is_simple = not group.protocol_type
    return found | dict.fromkeys(uncommitted(found, read, partition_count, is_simple=is_simple))


def raft_group(topic: Topic | None, partition: int) -> int | None:
    """Return the Raft group id of a partition, or None if the topic or partition does not exist."""
    exists = topic is not None and 0 <= partition < len(topic.partitions)
    return topic.partitions[partition].group if topic is not None and exists else None


def share_positions(
    image: MetadataImage, share_states: ShareStateCoordinators, summaries: Sequence[ShareSummary]
) -> Iterator[SharePosition | None]:
    """Yield the positions whose lag this broker exports, and None for each other one it examines.

    An added partition is exported by the broker that will store its state, so that its series
    neither moves nor exists twice when a member first reads it.
    """
    live = set[str]().union(*[each.live for each in summaries])
    active = share_states.by_state()[CoordinatorState.ACTIVE]
    stored = {each.partition: dict(each.committed) for each in active}

    def rank(key: ShareKey, written_ms: float) -> tuple[bool, float, ShareKey]:
        is_empty = key.group_id not in live
        return is_empty, -written_ms if is_empty else 0, key

    for states in stored.values():
        for key, value in states.items():
            if (start := value.state.start) != NO_OFFSET:
                written_ms, epoch = value.written_ms, max(value.leader_epoch, 0)
                yield SharePosition(
                    *rank(key, written_ms), start + value.done, epoch, start, written_ms
                )
    grown = {one for each in summaries for one in each.grown}
    for group_id, topic_id, first_size in sorted(grown):
        topic = image.topics.get(topic_id)
        for number in range(first_size, len(topic.partitions) if topic else 0):
            key = ShareKey(group_id, topic_id, number)
            home = share_states.partition_of(name_of(key))
            if home is None or home not in stored:
                yield None
                continue
            known = stored[home].get(key)
            is_unread = known is None or known.state.start == NO_OFFSET
            yield SharePosition(*rank(key, inf), NO_OFFSET, 0) if is_unread else None
