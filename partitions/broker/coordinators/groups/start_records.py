"""Encodes the records of type 21001, which say where a group starts in a topic without a commit.

    version 0   topic id, size
    version 1   topic id, size, is_examined, noticed_ms, by_policy, due

The group reads all partitions from `size` on from their start. Release 0.13.0 knows only version 0,
and reads that much of version 1.
"""

from struct import Struct
from typing import Final, NamedTuple

from metadata.cluster.image import Topic
from partitions.protocol.partition_masks import PartitionMask, encode_mask

NEVER: Final = -1
_HEAD: Final = Struct(">h16si")
_MORE: Final = Struct(">?q")


class TopicStart(NamedTuple):
    """Where one group starts in the partitions of one topic in which it has no commit."""

    topic_id: bytes
    by_policy: PartitionMask
    """The partitions in which `auto.offset.reset` applies. In all others, also in those that are
    added later, the group starts at the log start offset."""
    is_examined: bool = False
    """Whether all leaders have said if their partitions are empty."""
    noticed_ms: int = NEVER
    """When the group was found to have no commit in the topic, although the partitions `due` have
    records for it. If `due` is empty, when it was found not to subscribe to the topic."""
    due: PartitionMask = 0

    def from_start(self, topic: Topic) -> PartitionMask:
        """Return the topic's present partitions that the group reads from their start."""
        return all_of(topic) & ~self.by_policy


def all_of(topic: Topic) -> PartitionMask:
    """Return the mask with all partitions of a topic."""
    return (1 << len(topic.partitions)) - 1


def encode_start(start: TopicStart) -> bytes:
    """Serialize a record's value."""
    head = _HEAD.pack(1, start.topic_id, start.by_policy.bit_length())
    masks = encode_mask(start.by_policy), encode_mask(start.due)
    return b"".join([head, _MORE.pack(start.is_examined, start.noticed_ms), *masks])


def is_about(value: bytes, topic: Topic) -> bool:
    """Return whether a record's value is about this topic, and not a deleted one of its name."""
    return len(value) >= _HEAD.size and _HEAD.unpack_from(value)[1] == topic.topic_id


def decode_start(value: bytes, topic: Topic) -> TopicStart | None:
    """Decode a record's value, or return None if it is about another topic."""
    if not is_about(value, topic):
        return None
    version, topic_id, size = _HEAD.unpack_from(value)
    masks_at = _HEAD.size + _MORE.size
    due_at = masks_at + (size + 7) // 8
    if version < 1 or not masks_at <= due_at <= len(value):
        return TopicStart(topic_id, (1 << size) - 1 if size >= 0 else all_of(topic))
    is_examined, noticed_ms = _MORE.unpack_from(value, _HEAD.size)
    by_policy, due = int.from_bytes(value[masks_at:due_at]), int.from_bytes(value[due_at:])
    return TopicStart(topic_id, by_policy, is_examined, noticed_ms, due)
