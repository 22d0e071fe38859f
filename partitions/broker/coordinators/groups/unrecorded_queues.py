"""Finds the topics of a queue from before feature level 13, for which none are recorded.

They are those that its group has read, or else the topic of the group's name. A group's settings
outlive it, so below that level its deletion leaves a marker.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from metadata.cluster.decisions.queues import has_dead_letters
from metadata.cluster.image import MetadataImage
from partitions.broker.coordinators.groups.share.state_coordinators import ShareStates
from partitions.broker.coordinators.groups.share.state_records import (
    NO_OFFSET,
    ShareKey,
    ShareSnapshot,
)
from partitions.broker.coordinators.groups.share_topics import ShareGroupTopics, TopicsOfGroup
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import SHARE_GROUP_STATE
from raftlog.tasks import Call

MARKER_EPOCH: Final = 0
"""The leader epoch of the state that marks a deleted group. Real leaders have higher ones."""


async def topics_of(group_topics: ShareGroupTopics, group: str) -> Sequence[bytes] | None:
    """Return the ids of the topics that a share group has read, or None if there is no such group.
    Raises KafkaError."""
    answer = await Call[TopicsOfGroup](partial(group_topics.ask, group))
    if not answer.is_known:
        raise KafkaError(answer.error, f"the coordinator of the group {group} does not answer")
    return None if answer.error else answer.ids


async def stored_state(
    image: MetadataImage, states: ShareStates, key: ShareKey
) -> ShareSnapshot | None:
    """Return a share partition's state, if it has one. Raises KafkaError."""
    if image.topic(SHARE_GROUP_STATE) is None:
        return None
    error, stored = await Call[tuple[ErrorCode, ShareSnapshot | None]](
        lambda done: states.look(key, lambda error, stored: done((error, stored)))
    )
    if error not in (ErrorCode.NONE, ErrorCode.POLICY_VIOLATION):
        raise KafkaError(error, f"the state of the share group {key.group_id} is out of reach")
    return stored


async def guess_topics(
    image: Callable[[], MetadataImage],
    group_topics: ShareGroupTopics,
    states: ShareStates,
    group: str,
) -> Sequence[bytes]:
    """Return the ids of the queue's topics. Raises KafkaError."""
    ids = await topics_of(group_topics, group)
    named = image().topic(group)
    if ids or named is None:
        return ids or ()
    if ids is None:
        stored = await stored_state(image(), states, ShareKey(group, named.topic_id, 0))
        if stored is not None and _is_marker(stored):
            return ()
    return [named.topic_id]


async def mark_deleted(image: MetadataImage, states: ShareStates, group_id: str) -> ErrorCode:
    """Store that a queue's group is being deleted, after all its states are.

    The marker is a state without a start offset in partition 0 of the topic of the group's name. A
    new group of that name replaces it, and it goes with the topic.
    """
    topic = image.topic(group_id)
    is_unrecorded = has_dead_letters(image, group_id) and group_id not in image.queues
    if topic is None or not is_unrecorded or not image.topic(SHARE_GROUP_STATE):
        return ErrorCode.NONE
    key = ShareKey(group_id, topic.topic_id, 0)
    error = await Call[ErrorCode](
        lambda done: states.read(key, MARKER_EPOCH, (), lambda error, _: done(error))
    )
    # A full coordinator must let groups be deleted, and a leader may have read the state again.
    is_refused = error in (ErrorCode.POLICY_VIOLATION, ErrorCode.FENCED_LEADER_EPOCH)
    return ErrorCode.NONE if is_refused else error


def _is_marker(stored: ShareSnapshot) -> bool:
    return stored.state.start == NO_OFFSET and stored.leader_epoch == MARKER_EPOCH
