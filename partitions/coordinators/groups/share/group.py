"""One share group: its members and their partitions."""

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
    """Kafka's assignor `simple`: as if there were so many copies of each partition that every
    member gets one."""
    copies: dict[bytes, int] = {}
    for subscribers, topics in by_subscribers(members).items():
        partitions = max(1, sum([sizes[topic] for topic in topics]))
        copies.update(dict.fromkeys(topics, -(-len(subscribers) // partitions)))
    used = Counter[TopicIdPartition]()

    def with_copies(assigned: Assignment) -> Assignment:
        """Copy 2 of partition 1 of 5 is 11."""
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
    """Its members share partitions."""

    layout = LAYOUT
    assignors: ClassVar[Mapping[str, Assignor]] = {"simple": assign_simple}

    def is_full(self, request: MemberHeartbeat) -> bool:
        """Its topics are all that a member says."""
        return request.topics is not None

    def claims(self, member: AssignedMember[Subscription], partitions: Assignment) -> Assignment:
        """Others may read these partitions, too."""
        return NOTHING

    @property
    @only_reads
    def state(self) -> str:
        """Kafka has only these two."""
        return "Stable" if self.members else "Empty"
