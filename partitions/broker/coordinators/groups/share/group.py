"""The membership of one share group, and the assignor that gives its members their partitions."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import ClassVar

from partitions.broker.coordinators.groups.assigned.assignors import (
    Assignments,
    Assignor,
    Subscriber,
    assign_uniform,
    by_subscribers,
)
from partitions.broker.coordinators.groups.assigned.members import (
    NOTHING,
    AssignedMember,
    Assignment,
    AssignmentPosition,
    Subscription,
    TopicIdPartition,
)
from partitions.broker.coordinators.groups.assigned.records import KeyKind
from partitions.broker.coordinators.groups.assigned.requests import MemberHeartbeat, Topics
from partitions.broker.coordinators.groups.assigned.subscribers import SubscriberGroup
from partitions.broker.coordinators.groups.settings import ConsumerGroupSettings
from partitions.broker.coordinators.groups.share.records import (
    LAYOUT,
    decode_first_sizes,
    encode_group_epoch,
)
from raftlog.only_reads import only_reads

TOPICS_MAX = 20_000
"""The topics whose first size one group remembers. They take 420 kB of its record."""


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

    def __init__(self, group_id: str, settings: ConsumerGroupSettings) -> None:
        super().__init__(group_id, settings)
        self.first_sizes: dict[bytes, int] = {}
        """By topic id, the number of partitions when the group first got the topic.

        `share.auto.offset.reset` applies only to those. The group reads partitions that were added
        later from their start, because all their records are newer than its subscription.
        """

    def remember_topics(self, sizes: Mapping[bytes, int]) -> None:
        """Record the number of partitions of those topics that are new to the group."""
        new = sorted(sizes.keys() - self.first_sizes.keys())
        for topic_id in new[: TOPICS_MAX - len(self.first_sizes)]:
            self.first_sizes[topic_id] = sizes[topic_id]
            self._change(KeyKind.SHARE_GROUP)

    def forget_topics(self, topic_ids: Iterable[bytes]) -> None:
        """Let the group start like a new one if it gets these topics again."""
        for topic_id in topic_ids:
            if self.first_sizes.pop(topic_id, None) is not None:
                self._change(KeyKind.SHARE_GROUP)

    def update_epoch(self, topics: Topics) -> None:
        before = self._topics.sizes
        super().update_epoch(topics)
        if self._topics.sizes is not before:  # the topics were looked up again
            self.remember_topics(self._topics.sizes)

    def encode_record(self, kind: KeyKind) -> bytes:
        return encode_group_epoch(self._epoch, self.first_sizes.items())

    def on_record(self, kind: KeyKind, value: bytes) -> None:
        if kind is KeyKind.SHARE_GROUP:
            self.first_sizes = decode_first_sizes(value)

    def on_erased(self) -> None:
        self.first_sizes.clear()

    def is_full(self, request: MemberHeartbeat) -> bool:
        """The topics are the only field that a share group's heartbeat may omit as unchanged."""
        return request.topics is not None

    def has_confirmed(
        self,
        member: AssignedMember[Subscription],
        request: MemberHeartbeat,
        before: AssignmentPosition,
    ) -> bool:
        """Members report no partitions, but learn their epoch together with their assignment."""
        return request.epoch == before.epoch

    def claims(self, member: AssignedMember[Subscription], partitions: Assignment) -> Assignment:
        """Claim nothing, since other members may read the same partitions."""
        return NOTHING

    @property
    @only_reads
    def state(self) -> str:
        """Return Stable or Empty, the only states that Kafka shows for a live share group."""
        return "Stable" if self.members else "Empty"
