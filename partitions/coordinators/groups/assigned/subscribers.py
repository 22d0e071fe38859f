"""The base of consumer and share groups, whose members subscribe to topics and are assigned
partitions."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterable, Mapping
from typing import ClassVar

from partitions.coordinators.groups.assigned.assignors import Assignments, Assignor, Subscriber
from partitions.coordinators.groups.assigned.group import WAITING_MS, AssignedGroup, TopicIdOf
from partitions.coordinators.groups.assigned.members import (
    NOTHING,
    MemberState,
    Subscription,
    TopicIdPartition,
)
from partitions.coordinators.groups.assigned.records import KeyKind
from partitions.coordinators.groups.assigned.requests import (
    HeartbeatAnswer,
    MemberHeartbeat,
    Topics,
)
from raftlog.only_reads import only_reads


class SubscriberGroup(AssignedGroup[Subscription, MemberHeartbeat, HeartbeatAnswer]):
    """Handles the heartbeats of consumer and share groups.

    A subclass supplies its record formats, its assignors, and `claims`, which says whether members
    hold their partitions exclusively.
    """

    blank = Subscription()
    assignors: ClassVar[Mapping[str, Assignor]]

    @abstractmethod
    def is_full(self, request: MemberHeartbeat) -> bool:
        """Return whether the heartbeat sets every field, instead of omitting unchanged ones.
        Clients do that when they join or after an error, when they may have missed a response, so
        the member is then sent its assignment again."""

    def heartbeat(self, now_us: int, request: MemberHeartbeat, topics: Topics) -> HeartbeatAnswer:
        member = self._sender(request)
        subscription = request.applied_to(self.blank if member is None else member.subscription)
        pattern = subscription.pattern
        if pattern and pattern not in self._topics.matches:
            self._topics.match(pattern, topics)  # the last step that may refuse the request
            self._change(KeyKind.PATTERN, pattern)
        before = NOTHING if member is None else member.position.assigned
        member = self.admit(now_us, request.member_id, member, subscription, request.owned, topics)
        position = member.position
        tells = self.is_full(request) or position.assigned != before
        waits = position.state is MemberState.UNRELEASED_PARTITIONS
        interval_ms = self.settings.times(self.group_id).heartbeat_interval_ms
        return HeartbeatAnswer(
            member.member_id,
            position.epoch,
            position.assigned if tells else None,
            min(interval_ms, WAITING_MS) if waits else interval_ms,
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
        if changed:
            self._topics.subscribe(self.subscriptions())
            self._resubscribed = False
        elif self._topics.is_current(topics):
            return
        topics_hash = self._topics.look_up(topics)
        if changed or topics_hash != self._epoch.topics_hash or not self._epoch.epoch:
            self._begin_epoch(topics_hash)

    @only_reads
    def subscriptions(self) -> Iterable[Subscription]:
        return [member.subscription for member in self.members.values()]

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
