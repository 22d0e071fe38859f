"""The topics that the members of a group subscribe to, as far as a coordinator knows.

Members' metadata is opaque to a coordinator. Only for consumers the beginning is defined (Kafka's
ConsumerProtocolSubscription: version, then the topics).
"""

from __future__ import annotations

from collections.abc import Iterable
from struct import Struct
from struct import error as StructError

from partitions.coordinators.groups.classic.consumer_metadata import CONSUMER
from partitions.coordinators.groups.classic.members import Member

_INT16, _INT32 = Struct(">h").unpack_from, Struct(">i").unpack_from


def topics_of(protocol_type: str | None, members: Iterable[Member]) -> frozenset[str] | None:
    """The topics of all members; None if unknown, then it may be any. Each of a member's protocols
    counts: a rebalance may choose any."""
    found: set[str] = set()
    for member in members:
        for _, metadata in member.protocols:
            topics = subscribed(metadata) if protocol_type == CONSUMER else None
            if topics is None:
                return None
            found.update(topics)
    return frozenset(found)


def subscribed(metadata: bytes) -> list[str] | None:
    """The topics of one consumer's subscription; None if it is not one."""
    try:
        (count,) = _INT32(metadata, 2)
        at, topics = 6, []
        for _ in range(count):
            (size,) = _INT16(metadata, at)
            topic = metadata[at + 2 : at + 2 + size]
            if len(topic) != size:
                return None
            topics.append(topic.decode())
            at += 2 + size
    except (StructError, UnicodeDecodeError):
        return None
    return topics
