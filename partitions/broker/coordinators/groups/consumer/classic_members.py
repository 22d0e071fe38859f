"""Serves members of the classic protocol in a KIP-848 consumer group, and converts between the two
kinds of group.

Classic members send their usual requests, but none waits for the others. JoinGroup moves the member
toward its target assignment, SyncGroup returns its current assignment, and Heartbeat tells it when
to join again.
"""

from collections.abc import Callable, Iterable, Mapping

from partitions.broker.coordinators.groups.assigned.members import (
    AssignedMember,
    Assignment,
    ClassicProtocols,
    MemberState,
    Subscription,
)
from partitions.broker.coordinators.groups.assigned.requests import Topics
from partitions.broker.coordinators.groups.classic.consumer_metadata import (
    CONSUMER,
    decode_assignment,
    decode_subscription,
    encode_assignment,
    flat,
    has_user_data,
)
from partitions.broker.coordinators.groups.classic.messages import (
    GroupSnapshot,
    HeartbeatRequest,
    JoinAnswer,
    JoinRequest,
    LeaveRequest,
    MemberSnapshot,
    SyncAnswer,
    SyncRequest,
    Ticket,
)
from partitions.broker.coordinators.groups.consumer.group import ConsumerGroup
from partitions.broker.coordinators.groups.rebalances import RebalanceCause
from partitions.broker.coordinators.groups.settings import ConsumerGroupSettings
from partitions.broker.coordinators.runtime.state import BadRecord
from partitions.protocol.errors import ErrorCode, KafkaError

type TopicName = Callable[[bytes], str | None]
"""Returns the name for a topic id, or None if the topic was deleted."""
STICKY_ASSIGNORS = ("sticky", "cooperative-sticky")
"""These work without the user data that some clients, such as librdkafka, put into assignments."""


def join(
    group: ConsumerGroup, now_us: int, ticket: Ticket, request: JoinRequest, topics: Topics
) -> JoinAnswer:
    """Handle a classic JoinGroup, and return the response to send once the group's changes are
    committed. Raise KafkaError to refuse it."""
    member = _joining(group, request)
    may_migrate = group.settings.may_upgrade or group.settings.may_downgrade
    if not may_migrate and (member is None or member.subscription.classic is None):
        text = "the group uses the consumer protocol: group.consumer.migration.policy is disabled"
        raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, text)
    if not _is_supported(group, request):
        text = "the member has no assignor in common with the group's other classic members"
        raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, text)
    subscription, owned = _decode(request, topics)
    is_static = request.group_instance_id is not None
    if not request.member_id and not is_static and request.requires_known_member_id:
        return JoinAnswer(ticket, ErrorCode.MEMBER_ID_REQUIRED, request.new_member_id)
    member_id = request.member_id or request.new_member_id
    member = group.admit(now_us, member_id, member, subscription, owned, topics)
    if member.position.state is not MemberState.UNREVOKED_PARTITIONS:
        member.revocation_end_us = None
    return JoinAnswer(
        ticket,
        ErrorCode.NONE,
        member.member_id,
        generation_id=member.position.epoch,
        protocol_type=CONSUMER,
        protocol_name=request.protocols[0][0],
    )


def _joining(group: ConsumerGroup, request: JoinRequest) -> AssignedMember[Subscription] | None:
    """Return the member that rejoins, or the static member that the sender replaces, or None for a
    new member."""
    holder = group.static_member(request.group_instance_id)
    if holder is not None and request.member_id not in ("", holder.member_id):
        text = f"another member has taken over instance id {request.group_instance_id}"
        raise KafkaError(ErrorCode.FENCED_INSTANCE_ID, text)
    member = holder or group.members.get(request.member_id)
    if member is None:
        group.check_capacity()
    return member


def _is_supported(group: ConsumerGroup, request: JoinRequest) -> bool:
    """Return whether the sender is a consumer and shares a protocol with all other classic
    members."""
    common = {name for name, _ in request.protocols}
    for member in group.members.values():
        if member.subscription.classic is not None and member.member_id != request.member_id:
            common &= {name for name, _ in member.subscription.classic.protocols}
    return request.protocol_type == CONSUMER and bool(common)


def _decode(request: JoinRequest, topics: Topics) -> tuple[Subscription, Assignment]:
    """Return the subscription and the owned partitions in a JoinGroup. Only the first protocol is
    decoded, since all of them name the same topics."""
    try:
        said = decode_subscription(request.protocols[0][1])
    except BadRecord as error:
        raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, str(error)) from error
    subscription = Subscription(
        instance_id=request.group_instance_id,
        rack_id=said.rack_id,
        client_id=request.client_id,
        client_host=request.client_host,
        topics=tuple(sorted(set(said.topics))),
        rebalance_timeout_ms=request.rebalance_timeout_ms,
        classic=ClassicProtocols(request.session_timeout_ms, request.protocols),
    )
    return subscription, _by_id(flat(said.owned_partitions or ()), topics)


def _by_id(partitions: Iterable[tuple[str, int]], topics: Topics) -> Assignment:
    """Replace topic names by topic ids, and omit the partitions of topics that do not exist."""
    ids = topics.ids
    return frozenset([(ids[name], number) for name, number in partitions if name in ids])


def sync(
    group: ConsumerGroup, now_us: int, ticket: Ticket, request: SyncRequest, name_of: TopicName
) -> SyncAnswer:
    """Handle a classic SyncGroup, and return the member's current assignment or an error."""
    member = _sender(group, request.member_id, request.group_instance_id, request.generation_id)
    if isinstance(member, ErrorCode):
        return SyncAnswer(ticket, member)
    group.extend_session(now_us, member)
    revokes = member.position.state is MemberState.UNREVOKED_PARTITIONS
    if _is_behind(group, now_us, member) and not revokes:
        return SyncAnswer(ticket, ErrorCode.REBALANCE_IN_PROGRESS)
    assignment = _encode(member.position.assigned, name_of)
    return SyncAnswer(
        ticket, ErrorCode.NONE, request.protocol_type, request.protocol_name, assignment
    )


def _encode(assignment: Assignment, name_of: TopicName) -> bytes:
    found: dict[str, list[int]] = {}
    for topic_id, partition in sorted(assignment):
        name = name_of(topic_id)
        if name is not None:
            found.setdefault(name, []).append(partition)
    return encode_assignment(found)


def heartbeat(group: ConsumerGroup, now_us: int, request: HeartbeatRequest) -> ErrorCode:
    """Handle a classic Heartbeat, and return its error code. REBALANCE_IN_PROGRESS tells the member
    to join again."""
    member = _sender(group, request.member_id, request.group_instance_id, request.generation_id)
    if isinstance(member, ErrorCode):
        return member
    group.extend_session(now_us, member)
    if not _has_to_join(group, now_us, member):
        return ErrorCode.NONE
    if member.revocation_end_us is None:
        timeout_ms = max(member.subscription.rebalance_timeout_ms, 0)
        member.revocation_end_us = now_us + 1000 * timeout_ms
        group.wake(member.revocation_end_us)
    return ErrorCode.REBALANCE_IN_PROGRESS


def _is_behind(group: ConsumerGroup, now_us: int, member: AssignedMember[Subscription]) -> bool:
    """Return whether a JoinGroup would find a newer target assignment, or compute one."""
    epoch = group.target_epoch if group.assignment_wait_ms(now_us) else group.epoch
    return member.position.epoch < epoch


def _has_to_join(group: ConsumerGroup, now_us: int, member: AssignedMember[Subscription]) -> bool:
    position = member.position
    if position.state is MemberState.UNRELEASED_PARTITIONS and not group.waits(member):
        return True
    return _is_behind(group, now_us, member) or position.state is MemberState.UNREVOKED_PARTITIONS


def _sender(
    group: ConsumerGroup, member_id: str, instance_id: str | None, generation: int
) -> AssignedMember[Subscription] | ErrorCode:
    holder = group.static_member(instance_id)
    if holder is not None and holder.member_id != member_id:
        return ErrorCode.FENCED_INSTANCE_ID
    member = group.members.get(member_id)
    if member is None or member.subscription.classic is None:
        return ErrorCode.UNKNOWN_MEMBER_ID
    return member if member.position.epoch == generation else ErrorCode.ILLEGAL_GENERATION


def leave(group: ConsumerGroup, request: LeaveRequest) -> ErrorCode:
    """Remove one member named in a LeaveGroup request. Operators may name a static member by its
    instance id alone."""
    member = group.static_member(request.group_instance_id)
    if member is None and request.group_instance_id is None:
        member = group.members.get(request.member_id)
    if member is None:
        return ErrorCode.UNKNOWN_MEMBER_ID
    if request.member_id not in ("", member.member_id):
        return ErrorCode.FENCED_INSTANCE_ID
    group.remove(member, RebalanceCause.LEFT, request.reason)
    return ErrorCode.NONE


# --- from one kind of group to the other


def upgrade(
    group_id: str,
    settings: ConsumerGroupSettings,
    generation: GroupSnapshot,
    protocols: Mapping[str, tuple[tuple[str, bytes], ...]],
    topics: Topics,
    now_us: int,
) -> ConsumerGroup:
    """Convert a classic group's last generation into a consumer group. Raise KafkaError if a
    member's metadata cannot be decoded, or if the broker cannot do its assignor's work."""
    members = {}
    for each in generation.members:
        try:
            topic_names = decode_subscription(each.subscription).topics
            assigned = _by_id(decode_assignment(each.assignment), topics)
        except BadRecord as error:
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"group {group_id}: {error}") from error
        if has_user_data(each.assignment) and generation.protocol not in STICKY_ASSIGNORS:
            text = f"{group_id} cannot become a consumer group: its assignor {generation.protocol} "
            text += "sends members data of its own. Change to a standard assignor first"
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, text)
        # After refused writes, a static member may have another id in memory than in the record.
        chosen = ((generation.protocol or "", each.subscription),)
        supported = protocols.get(each.member_id, chosen)
        subscription = Subscription(
            instance_id=each.group_instance_id,
            client_id=each.client_id,
            client_host=each.client_host,
            topics=tuple(sorted(set(topic_names))),
            rebalance_timeout_ms=each.rebalance_timeout_ms,
            classic=ClassicProtocols(each.session_timeout_ms, supported),
        )
        members[each.member_id] = (subscription, assigned)
    return ConsumerGroup.upgraded(group_id, settings, generation.generation, members, now_us)


def downgrade(group: ConsumerGroup, name_of: TopicName) -> GroupSnapshot | None:
    """Convert a consumer group into a generation of a classic group. Return None if the group is
    empty, or a member uses the KIP-848 protocol."""
    if not group.members or not all(each.subscription.classic for each in group.members.values()):
        return None
    found = [(member, member.subscription.classic) for member in group.members.values()]
    names = [[name for name, _ in classic.protocols] for _, classic in found if classic is not None]
    protocol = next(name for name in names[0] if all(name in each for each in names))
    members = [
        MemberSnapshot(
            member_id=member.member_id,
            group_instance_id=member.subscription.instance_id,
            client_id=member.subscription.client_id,
            client_host=member.subscription.client_host,
            rebalance_timeout_ms=member.subscription.rebalance_timeout_ms,
            session_timeout_ms=classic.session_timeout_ms,
            subscription=dict(classic.protocols)[protocol],
            assignment=_encode(member.position.assigned, name_of),
        )
        for member, classic in found
        if classic is not None
    ]
    # Use the generation that the members already know. With any other, they would drop their
    # partitions without committing their offsets.
    generation = max([member.position.epoch for member, _ in found])
    return GroupSnapshot(CONSUMER, generation, protocol, members[0].member_id, tuple(members))
