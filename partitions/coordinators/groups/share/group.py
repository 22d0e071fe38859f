"""The membership of one share group, and the assignor that gives its members their partitions."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import ClassVar

from partitions.coordinators.groups.assigned.assignors import (
    Assignments,
    Assignor,
    Subscriber,
    assign_uniform,
    by_subscribers,
)
from partitions.coordinators.groups.assigned.members import (
    NOTHING,
    AssignedMember,
    Assignment,
    Subscription,
    TopicIdPartition,
)
from partitions.coordinators.groups.assigned.requests import MemberHeartbeat
from partitions.coordinators.groups.assigned.subscribers import SubscriberGroup
from partitions.coordinators.groups.share.records import LAYOUT
from raftlog.only_reads import only_reads


def assign_simple(members: Sequence[Subscriber], sizes: Mapping[bytes, int]) -> Assignments:
    """Assign partitions like Kafka's share assignor `simple`, so that every member gets at least
    one.

    With more members than partitions, the uniform assignor runs on virtual copies of each
    partition. For example, 5 members on 2 partitions make 3 copies of each.
    """
    copies: dict[bytes, int] = {}
    for subscribers, topics in by_subscribers(members).items():
        partitions = max(1, sum([sizes[topic] for topic in topics]))
        copies.update(dict.fromkeys(topics, -(-len(subscribers) // partitions)))
    used = Counter[TopicIdPartition]()

    def with_copies(assigned: Assignment) -> Assignment:
        """Translate a member's current partitions into virtual partitions that no other member has
        yet.

        Each real partition is represented by several virtual copies, so that the uniform assignor
        can give it to several members. In a topic with 5 partitions, copy 2 of partition 1 has the
        number 2 * 5 + 1 = 11.
        """
        found = []
        for topic, partition in assigned:
            size, copy = sizes.get(topic, 0), used[topic, partition]
            if partition < size and copy < copies.get(topic, 0):
                used[topic, partition] += 1
                found.append((topic, partition + copy * size))
        return frozenset(found)

    found = assign_uniform(
        [member._replace(assigned=with_copies(member.assigned)) for member in members],
        {topic: sizes[topic] * number for topic, number in copies.items()},
    )
    return {
        member_id: frozenset([(topic, copy % sizes[topic]) for topic, copy in topic_partitions])
        for member_id, topic_partitions in found.items()
    }


class ShareGroup(SubscriberGroup):
    """A share group's membership. Several members may be assigned the same partition."""

    layout = LAYOUT
    assignors: ClassVar[Mapping[str, Assignor]] = {"simple": assign_simple}

    def is_full(self, request: MemberHeartbeat) -> bool:
        """The topics are the only field that a share group's heartbeat may omit as unchanged."""
        return request.topics is not None

    def claims(self, member: AssignedMember[Subscription], partitions: Assignment) -> Assignment:
        """Claim nothing, since other members may read the same partitions."""
        return NOTHING

    @property
    @only_reads
    def state(self) -> str:
        """Return Stable or Empty, the only states that Kafka shows for a live share group."""
        return "Stable" if self.members else "Empty"
