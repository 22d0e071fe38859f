"""The state machine of a KIP-848 consumer group, in which each partition has one owner at a
time."""

from collections.abc import Mapping

from partitions.broker.coordinators.groups.assigned.assignors import ASSIGNORS
from partitions.broker.coordinators.groups.assigned.members import (
    AssignedMember,
    Assignment,
    AssignmentPosition,
    Subscription,
)
from partitions.broker.coordinators.groups.assigned.records import GroupEpoch, KeyKind
from partitions.broker.coordinators.groups.assigned.requests import JOINS, MemberHeartbeat
from partitions.broker.coordinators.groups.assigned.subscribers import SubscriberGroup
from partitions.broker.coordinators.groups.consumer.records import LAYOUT
from partitions.broker.coordinators.groups.settings import ConsumerGroupSettings


class ConsumerGroup(SubscriberGroup):
    """A KIP-848 consumer group. During a migration it also has members of the classic protocol."""

    layout = LAYOUT
    assignors = ASSIGNORS

    @classmethod
    def upgraded(
        cls,
        group_id: str,
        settings: ConsumerGroupSettings,
        epoch: int,
        members: Mapping[str, tuple[Subscription, Assignment]],
        now_us: int,
    ) -> ConsumerGroup:
        """Create the consumer group that continues a classic group, whose generation becomes
        `epoch`. The members keep their partitions."""
        group = cls(group_id, settings)
        group._epoch, group._target_epoch = GroupEpoch(epoch), epoch
        group._change(KeyKind.GROUP)
        group._change(KeyKind.TARGET_EPOCH)
        for member_id, (subscription, assigned) in members.items():
            member = group._add(member_id)
            group._set_subscription(member, subscription)
            group._targets[member_id] = assigned
            group._change(KeyKind.TARGET, member_id)
            free = assigned - group._taken(member, assigned)
            group._set_position(now_us, member, AssignmentPosition(epoch, epoch, assigned=free))
            group.extend_session(now_us, member)
        return group

    def is_full(self, request: MemberHeartbeat) -> bool:
        """Return whether the heartbeat has every field set, as it does when a member joins or has
        seen an error."""
        subscribes = request.topics is not None or request.pattern is not None
        return request.epoch == JOINS or (
            request.rebalance_timeout_ms != -1 and subscribes and request.owned is not None
        )

    def has_confirmed(
        self,
        member: AssignedMember[Subscription],
        request: MemberHeartbeat,
        before: AssignmentPosition,
    ) -> bool:
        return member.has_reported_assignment and request.owned in (None, before.assigned)

    def claims(self, member: AssignedMember[Subscription], partitions: Assignment) -> Assignment:
        return partitions
