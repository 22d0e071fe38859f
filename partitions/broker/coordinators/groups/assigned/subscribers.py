"""The base of consumer and share groups, whose members subscribe to topics and are assigned
partitions."""

from abc import abstractmethod
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import ClassVar

from partitions.broker.coordinators.groups.assigned.assignors import (
    Assignments,
    Assignor,
    Subscriber,
)
from partitions.broker.coordinators.groups.assigned.group import (
    WAITING_MS,
    AssignedGroup,
    TopicIdOf,
)
from partitions.broker.coordinators.groups.assigned.members import (
    AssignedMember,
    Assignment,
    AssignmentPosition,
    MemberState,
    Subscription,
    TopicIdPartition,
)
from partitions.broker.coordinators.groups.assigned.records import KeyKind
from partitions.broker.coordinators.groups.assigned.requests import (
    HeartbeatAnswer,
    MemberHeartbeat,
    Topics,
)
from partitions.broker.coordinators.groups.settings import ConsumerGroupSettings
from raftlog.only_reads import only_reads


class SubscriberGroup(AssignedGroup[Subscription, MemberHeartbeat, HeartbeatAnswer]):
    """Handles the heartbeats of consumer and share groups.

    A subclass supplies its record formats, its assignors, and `claims`, which says whether members
    hold their partitions exclusively.
    """

    blank = Subscription()
    assignors: ClassVar[Mapping[str, Assignor]]

    def __init__(self, group_id: str, settings: ConsumerGroupSettings) -> None:
        super().__init__(group_id, settings)
        self._subscribers = Counter[Subscription]()
        """The number of members for each distinct choice of topics, of which most groups have one.
        With it, a join need not visit the other members."""
        self._has_other_topics = False
        """Whether the subscribed topics may have changed since they were looked up."""

    @abstractmethod
    def is_full(self, request: MemberHeartbeat) -> bool:
        """Return whether the heartbeat sets every field, instead of omitting unchanged ones.
        Clients do that when they join or after an error, when they may have missed a response, so
        the member is then sent its assignment again."""

    @abstractmethod
    def has_confirmed(
        self,
        member: AssignedMember[Subscription],
        request: MemberHeartbeat,
        before: AssignmentPosition,
    ) -> bool:
        """Return whether the member has shown that it knows `before`, its position when the request
        arrived. Until then, every response repeats the assignment, because librdkafka sends no full
        heartbeat after a timeout."""

    def heartbeat(self, now_us: int, request: MemberHeartbeat, topics: Topics) -> HeartbeatAnswer:
        member = self._sender(request)
        subscription = request.applied_to(self.blank if member is None else member.subscription)
        pattern = subscription.pattern
        if pattern and pattern not in self._topics.matches:
            self._topics.match(pattern, topics)  # the last step that may refuse the request
            self._change(KeyKind.PATTERN, pattern)
            self._has_other_topics = True
        before = AssignmentPosition() if member is None else member.position
        member = self.admit(now_us, request.member_id, member, subscription, request.owned, topics)
        member.note_report(request.owned)
        position = member.position
        tells = (
            self.is_full(request)
            or position.assigned != before.assigned
            or not self.has_confirmed(member, request, before)
        )
        waits_ms = [WAITING_MS] if position.state is MemberState.UNRELEASED_PARTITIONS else []
        if wait_ms := self.assignment_wait_ms(now_us):
            waits_ms.append(wait_ms)
        return HeartbeatAnswer(
            member.member_id,
            position.epoch,
            position.assigned if tells else None,
            # A request quota's pause is as long as the shortened interval: every heartbeat of
            # librdkafka would time out, and the member would never get its partitions.
            self.heartbeat_interval_ms(() if request.has_request_quota else waits_ms),
        )

    def leave(self, now_us: int, request: MemberHeartbeat) -> HeartbeatAnswer:
        return HeartbeatAnswer(self._leave(now_us, request), request.epoch)

    def update_epoch(self, topics: Topics) -> None:
        """Begin a new group epoch if the members, their subscriptions, or the topics' partition
        counts have changed."""
        rematched = self._topics.match_again(topics)
        for pattern in rematched:
            self._change(KeyKind.PATTERN, pattern)
        changed = self._resubscribed or bool(rematched)
        if rematched or self._has_other_topics:
            self._topics.subscribe(self.subscriptions())
        self._resubscribed = self._has_other_topics = False
        topics_hash = self._epoch.topics_hash
        if not self._topics.is_current(topics):
            topics_hash = self._topics.look_up(topics)
        if changed or topics_hash != self._epoch.topics_hash or not self._epoch.epoch:
            self._begin_epoch(topics_hash)

    @only_reads
    def subscriptions(self) -> Iterable[Subscription]:
        return self._subscribers.keys()

    def on_subscription(self, member: AssignedMember[Subscription], new: Subscription) -> None:
        self._count(new, 1)
        self._count(member.subscription, -1)

    def on_removed(self, member: AssignedMember[Subscription]) -> None:
        self._count(member.subscription, -1)

    def _count(self, subscription: Subscription, change: int) -> None:
        if not subscription.topics and not subscription.pattern:
            return
        choice = Subscription(topics=subscription.topics, pattern=subscription.pattern)
        if choice not in self._subscribers:
            self._has_other_topics = True
        self._subscribers[choice] += change
        if not self._subscribers[choice]:
            del self._subscribers[choice]
            self._has_other_topics = True

    def still_wanted(self, member: AssignedMember[Subscription], target: Assignment) -> Assignment:
        topic_ids = self._topics.ids_of(member.subscription)
        return frozenset([each for each in target if each[0] in topic_ids])

    @property
    @only_reads
    def topics(self) -> frozenset[str]:
        return frozenset().union(*map(self._topics.names_of, self.subscriptions()))

    def assign(self) -> Assignments:
        members = [
            Subscriber(
                member_id,
                member.subscription.instance_id,
                self._topics.ids_of(member.subscription),
                self.target(member),
            )
            for member_id, member in self.members.items()
        ]
        return self.assignors[self.assignor](members, self._topics.sizes)

    def assigned_as(
        self, partitions: Iterable[tuple[str, int]], id_of: TopicIdOf
    ) -> list[TopicIdPartition]:
        return [(id_of(name) or b"", number) for name, number in partitions]
