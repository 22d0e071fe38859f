"""Validates the requests of a classic group's members, and passes them to the state machine in
`rebalance`."""

from collections.abc import Sequence

from partitions.broker.coordinators.groups.classic.consumer_metadata import topics_of
from partitions.broker.coordinators.groups.classic.members import ClassicMember
from partitions.broker.coordinators.groups.classic.messages import (
    UNKNOWN_MEMBER,
    ClassicGroupState,
    Effect,
    GroupDescription,
    GroupSnapshot,
    HeartbeatRequest,
    JoinAnswer,
    JoinRequest,
    LeaveRequest,
    SyncAnswer,
    SyncRequest,
    Ticket,
)
from partitions.broker.coordinators.groups.classic.rebalance import Phases, because, join_replacing
from partitions.broker.coordinators.groups.rebalances import Rebalance, RebalanceCause
from partitions.broker.coordinators.groups.settings import ClassicGroupSettings
from partitions.protocol.errors import ErrorCode
from raftlog.only_reads import only_reads

_IN_GENERATION = (ClassicGroupState.COMPLETING_REBALANCE, ClassicGroupState.STABLE)


MEMBER_BYTES = 1024
"""A member takes about this much memory, not counting its protocol metadata."""


class ClassicGroup:
    """The state machine of one classic group. All times are monotonic microseconds.

    After every call that takes a time, and after `drop` and `delete`, the caller must take
    `effects` and read `deadline`. After a pause of the process, handle the received requests before
    `tick`: they extend sessions that would otherwise expire.
    """

    def __init__(self, group_id: str, settings: ClassicGroupSettings) -> None:
        """Create an empty group that has no record in the log yet."""
        self.group_id = group_id
        self.settings = settings
        self._phases = Phases(settings)

    @classmethod
    def restored(
        cls, group_id: str, settings: ClassicGroupSettings, snapshot: GroupSnapshot, now_us: int
    ) -> ClassicGroup:
        """Rebuild a group from its last record in the log.

        It is Stable unless a rebalance is due, or Empty if the record has no members. Every member
        starts a full session.
        """
        group = cls(group_id, settings)
        group._phases = Phases(settings, snapshot)
        group._phases.load(snapshot, now_us)
        return group

    @property
    @only_reads
    def state(self) -> ClassicGroupState:
        """Return the group's state, such as Stable or PreparingRebalance."""
        return self._phases.state

    @property
    def generation(self) -> int:
        """Return the generation id, which rises with each rebalance (but see `epochs`)."""
        return self._phases.generation

    @property
    @only_reads
    def size(self) -> int:
        """Return the number of members."""
        return len(self._phases.members)

    @property
    @only_reads
    def protocol_type(self) -> str | None:
        """Return the members' protocol type, such as 'consumer' or 'connect', or None if there
        never was a member."""
        return self._phases.protocol_type

    @property
    @only_reads
    def topics(self) -> frozenset[str] | None:
        """Return the topics to which the members subscribe, or None if that is unknown and could be
        any topic."""
        return topics_of(self.protocol_type, self._phases.members)

    @property
    def protocols(self) -> dict[str, tuple[tuple[str, bytes], ...]]:
        """Return all protocols that each member supports. A snapshot has only the chosen one."""
        return {member.member_id: member.protocols for member in self._phases.members}

    @property
    def idle(self) -> bool:
        """Return whether the group is Empty, has no uncommitted records, and awaits no client to
        which it has sent a member id with MEMBER_ID_REQUIRED.

        The coordinator may drop such a group if it has no committed offsets. If the group has a
        record in the log (`snapshot` is not None), call `delete` first.
        """
        phases = self._phases
        return phases.state is ClassicGroupState.EMPTY and not (
            phases.pending or phases.writing.busy
        )

    @property
    def gone(self) -> bool:
        """Return whether the group no longer exists: the coordinator has discarded it (as when it
        loses its leadership), or the group was deleted and its tombstone is committed.

        Until then a group that is being deleted answers COORDINATOR_NOT_AVAILABLE, so that clients
        retry.
        """
        return self.state is ClassicGroupState.DEAD and not self._phases.writing.busy

    @property
    def held_bytes(self) -> int:
        """Estimate how many bytes of memory the group's members take, including ids that were sent
        with MEMBER_ID_REQUIRED and are not used yet."""
        members, pending = self._phases.members, self._phases.pending
        held = members.held_bytes + members.assigned_bytes
        return held + MEMBER_BYTES * (len(members) + len(pending))

    @property
    def deadline(self) -> int | None:
        """Return when `tick` must be called next, or None if there is no deadline. The time may be
        earlier than necessary."""
        return self._phases.due_us

    # Joining

    def join(self, now_us: int, ticket: Ticket, request: JoinRequest) -> None:
        """Handle a JoinGroup request, for which `ticket` is the handle. Exactly one response is
        queued for it, now or later; the caller collects queued responses from `effects`."""
        refusal = self._join_refusal(request)
        if refusal is not ErrorCode.NONE:
            self._answer_join(ticket, refusal, request.member_id)
        elif not self._has_capacity(request):
            self._turn_away(now_us, ticket, request)
        elif self._phases.members and not self._compatible(request):
            self._answer_join(ticket, ErrorCode.INCONSISTENT_GROUP_PROTOCOL, request.member_id)
        elif request.member_id == UNKNOWN_MEMBER:
            self._join_unknown(now_us, ticket, request)
        elif request.member_id in self._phases.pending and request.group_instance_id is None:
            self._add_member(now_us, ticket, request.member_id, request)
        else:
            self._join_again(now_us, ticket, request)

    def _join_refusal(self, request: JoinRequest) -> ErrorCode:
        if not self.group_id:
            return ErrorCode.INVALID_GROUP_ID
        if not self.settings.allows_session(request.session_timeout_ms):
            return ErrorCode.INVALID_SESSION_TIMEOUT
        if self.state is ClassicGroupState.DEAD:
            return ErrorCode.COORDINATOR_NOT_AVAILABLE
        if not request.protocol_type or not request.protocols:
            return ErrorCode.INCONSISTENT_GROUP_PROTOCOL
        return ErrorCode.NONE

    def _has_capacity(self, request: JoinRequest) -> bool:
        """Return whether `group.max.size` lets the sender join.

        During a rebalance only the members that have rejoined count, so a group that is too large
        loses its slowest members. A static member that rejoins does not count as a new one.
        """
        if self.state is ClassicGroupState.EMPTY:
            return True
        members = self._phases.members
        member = members.get(request.member_id)
        if request.member_id == UNKNOWN_MEMBER:
            member = members.static(request.group_instance_id)
        if self.state is ClassicGroupState.PREPARING_REBALANCE:
            counted = member is not None and member.has_joined
            return counted or members.joined < self.settings.max_size
        return member is not None or len(members) < self.settings.max_size

    def _turn_away(self, now_us: int, ticket: Ticket, request: JoinRequest) -> None:
        phases = self._phases
        self._answer_join(ticket, ErrorCode.GROUP_MAX_SIZE_REACHED, UNKNOWN_MEMBER)
        member = phases.members.get(request.member_id)
        if member is not None:
            phases.remove(member)
        if phases.pending.pop(request.member_id, None) is not None or member is not None:
            phases.complete_if_joined(now_us)

    def _compatible(self, request: JoinRequest) -> bool:
        phases = self._phases
        return request.protocol_type == phases.protocol_type and phases.members.supports(
            request.protocols
        )

    def _join_unknown(self, now_us: int, ticket: Ticket, request: JoinRequest) -> None:
        phases = self._phases
        if request.new_member_id in phases.members or request.new_member_id in phases.pending:
            raise ValueError(f"member id {request.new_member_id!r} is in use: generate another one")
        replaced = phases.members.static(request.group_instance_id)
        if replaced is not None:
            join_replacing(phases, now_us, ticket, request, replaced)
        elif request.group_instance_id is None and request.requires_known_member_id:
            self._hand_out_id(now_us, request)
            self._answer_join(ticket, ErrorCode.MEMBER_ID_REQUIRED, request.new_member_id)
        else:
            self._add_member(now_us, ticket, request.new_member_id, request)

    def _hand_out_id(self, now_us: int, request: JoinRequest) -> None:
        """Reserve a member id, with which the client must join again (KIP-394). If the response is
        lost, only the reservation remains, and no orphaned member."""
        pending = self._phases.pending
        if len(pending) >= self.settings.pending_members_max:
            del pending[min(pending, key=pending.__getitem__)]
        pending[request.new_member_id] = now_us + 1000 * request.session_timeout_ms
        self._phases.wake(pending[request.new_member_id])

    def _add_member(
        self, now_us: int, ticket: Ticket, member_id: str, request: JoinRequest
    ) -> None:
        phases = self._phases
        phases.pending.pop(member_id, None)
        member = ClassicMember.asking(member_id, request)
        member.is_new = True
        if not phases.members:
            phases.protocol_type = request.protocol_type
        phases.members.add(member)
        phases.wait_join(now_us, member, ticket)
        if self.state is ClassicGroupState.PREPARING_REBALANCE:
            phases.member_came()
        phases.changed(now_us, because(RebalanceCause.JOINED, member, request.reason))

    def _join_again(self, now_us: int, ticket: Ticket, request: JoinRequest) -> None:
        """Handle a JoinGroup from a known member.

        If its metadata is unchanged it gets the current generation again, because the first
        response may have been lost. A join by the leader of a stable group always starts a
        rebalance.
        """
        phases = self._phases
        member = phases.members.require(request.member_id, request.group_instance_id)
        if isinstance(member, ErrorCode):
            self._answer_join(ticket, member, request.member_id)
            return
        leads = self.state is ClassicGroupState.STABLE and phases.members.leader == member.member_id
        if self.state in _IN_GENERATION and request.protocols == member.protocols and not leads:
            phases.alive(now_us, member)
            phases.waiting.effects.append(phases.generation_for(member, ticket))
            return
        cause = (
            RebalanceCause.JOINED_AGAIN
            if request.protocols == member.protocols
            else RebalanceCause.METADATA
        )
        phases.members.update(member, request)
        phases.wait_join(now_us, member, ticket)
        phases.changed(now_us, because(cause, member, request.reason))

    def _answer_join(self, ticket: Ticket, error: ErrorCode, member_id: str) -> None:
        self._phases.waiting.effects.append(JoinAnswer(ticket, error, member_id))

    # Syncing

    def sync(self, now_us: int, ticket: Ticket, request: SyncRequest) -> None:
        """Handle a SyncGroup request, for which `ticket` is the handle. Exactly one response is
        queued for it, now or later; the caller collects queued responses from `effects`."""
        phases = self._phases
        member = self._sync_member(request)
        if isinstance(member, ErrorCode):
            phases.waiting.effects.append(SyncAnswer(ticket, member))
        elif self.state is ClassicGroupState.STABLE:
            phases.synced(member)
            phases.alive(now_us, member)
            phases.waiting.effects.append(phases.assignment_for(member, ticket))
        else:
            phases.wait_sync(member, ticket)
            if member.member_id == phases.members.leader:
                phases.assign(request.assignments or {})

    def _sync_member(self, request: SyncRequest) -> ClassicMember | ErrorCode:
        """Validate a SyncGroup request, and return the member that sent it, or the error for the
        response."""
        phases = self._phases
        member = self._require(request.member_id, request.group_instance_id)
        if isinstance(member, ErrorCode):
            return member
        if request.generation_id != phases.generation:
            return ErrorCode.ILLEGAL_GENERATION
        if request.protocol_type not in (
            None,
            phases.protocol_type,
        ) or request.protocol_name not in (
            None,
            phases.protocol,
        ):
            return ErrorCode.INCONSISTENT_GROUP_PROTOCOL
        if self.state is ClassicGroupState.PREPARING_REBALANCE:
            return ErrorCode.REBALANCE_IN_PROGRESS
        return member

    # Heartbeats and leaving

    def heartbeat(self, now_us: int, request: HeartbeatRequest) -> ErrorCode:
        """Handle a Heartbeat request, and return its error code. REBALANCE_IN_PROGRESS tells the
        member to rejoin."""
        member = self._require(request.member_id, request.group_instance_id)
        if isinstance(member, ErrorCode):
            return member
        if request.generation_id != self._phases.generation:
            return ErrorCode.ILLEGAL_GENERATION
        self._phases.alive(now_us, member)
        if self.state is ClassicGroupState.PREPARING_REBALANCE:
            return ErrorCode.REBALANCE_IN_PROGRESS
        return ErrorCode.NONE

    def leave(self, now_us: int, requests: Sequence[LeaveRequest]) -> list[ErrorCode]:
        """Remove the members of a LeaveGroup request, and return an error code for each, in order.
        At most one rebalance begins."""
        phases = self._phases
        pending = len(phases.pending)
        left: list[Rebalance] = []
        errors = [self._leave_one(request, left) for request in requests]
        if left:
            phases.changed(now_us, left[0])
        elif len(phases.pending) < pending:
            phases.complete_if_joined(now_us)
        return errors

    def _leave_one(self, request: LeaveRequest, left: list[Rebalance]) -> ErrorCode:
        phases = self._phases
        if phases.pending.pop(request.member_id, None) is not None:
            return ErrorCode.NONE
        member_id = request.member_id
        if member_id == UNKNOWN_MEMBER:  # operators use the instance id only
            holder = phases.members.static(request.group_instance_id)
            member_id = holder.member_id if holder is not None else UNKNOWN_MEMBER
        member = self._require(member_id, request.group_instance_id)
        if isinstance(member, ErrorCode):
            return member
        phases.remove(member)
        left.append(because(RebalanceCause.LEFT, member, request.reason))
        return ErrorCode.NONE

    def check_commit(
        self,
        now_us: int,
        member_id: str,
        group_instance_id: str | None,
        generation_id: int,
        *,
        transactional: bool = False,
    ) -> ErrorCode:
        """Return NONE and extend the member's session if it may commit offsets; otherwise return
        the error."""
        if self.state is ClassicGroupState.DEAD:
            return ErrorCode.COORDINATOR_NOT_AVAILABLE
        if generation_id < 0 and self.state is ClassicGroupState.EMPTY:
            return ErrorCode.NONE  # a client with manual assignment, or an operator
        if generation_id < 0 and not member_id and group_instance_id is None:
            return ErrorCode.NONE if transactional else ErrorCode.UNKNOWN_MEMBER_ID
        member = self._phases.members.require(member_id, group_instance_id)
        if isinstance(member, ErrorCode):
            return member
        if generation_id != self._phases.generation:
            return ErrorCode.ILLEGAL_GENERATION
        if not transactional and self.state is ClassicGroupState.COMPLETING_REBALANCE:
            return ErrorCode.REBALANCE_IN_PROGRESS
        self._phases.alive(now_us, member)
        return ErrorCode.NONE

    def _require(self, member_id: str, group_instance_id: str | None) -> ClassicMember | ErrorCode:
        if not self.group_id:
            return ErrorCode.INVALID_GROUP_ID
        if self.state is ClassicGroupState.DEAD:
            return ErrorCode.COORDINATOR_NOT_AVAILABLE
        return self._phases.members.require(member_id, group_instance_id)

    # Calls of the coordinator

    def tick(self, now_us: int) -> None:
        """Act on the timeouts that have expired: remove members whose session is over, and stop
        waiting for members that are too late with their JoinGroup or SyncGroup request."""
        self._phases.tick(now_us)

    def forget(self, now_us: int, ticket: Ticket) -> None:
        """Abandon the pending JoinGroup or SyncGroup request `ticket`, whose connection has closed.
        Its member stays in the group for one more session timeout, and rebalances do not wait for
        it. Do nothing if the request is not pending."""
        self._phases.forget(now_us, ticket)

    def persisted(self, now_us: int, token: int, error: ErrorCode) -> None:
        """Tell the group how the write of one of its records has ended. `token` identifies the
        write, as given in the group's `Persist` instruction. `error` is NONE if the record is
        committed."""
        self._phases.writing.done(now_us, token, error)

    def drop(self, error: ErrorCode) -> None:
        """Answer all pending requests with `error` and make the group Dead, as when the coordinator
        has lost its leadership."""
        self._phases.writing.give_up()
        self._phases.end(error)

    def rebalance(self, now_us: int, why: Rebalance) -> None:
        """Start a rebalance, in which all members must join again."""
        self._phases.rebalance(now_us, why)

    def take_rebalance(self) -> Rebalance | None:
        """Return the cause of the rebalance that has begun since the last call, so that it can be
        logged once. Return None if none has begun."""
        begun, self._phases.begun = self._phases.begun, None
        return begun

    def delete(self) -> ErrorCode:
        """Begin to delete an empty group, or return NON_EMPTY_GROUP or GROUP_ID_NOT_FOUND.

        After NONE the group is Dead, and `effects` has its tombstone. The group is deleted when the
        tombstone is committed, and becomes Empty again if the write is refused.
        """
        if self.state is ClassicGroupState.DEAD:
            return ErrorCode.GROUP_ID_NOT_FOUND
        if self.state is not ClassicGroupState.EMPTY:
            return ErrorCode.NON_EMPTY_GROUP
        phases = self._phases
        phases.end(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        phases.write_tombstone(self._on_deleted)
        return ErrorCode.NONE

    def _on_deleted(self, _now_us: int, error: ErrorCode) -> None:
        if error is not ErrorCode.NONE:
            self._phases.state = ClassicGroupState.EMPTY

    @only_reads
    def members(self) -> list[ClassicMember]:
        return list(self._phases.members)

    @only_reads
    def describe(self) -> GroupDescription:
        """Return the group's state and members for a DescribeGroups response."""
        phases = self._phases
        protocol = phases.protocol if self.state is ClassicGroupState.STABLE else None
        return GroupDescription(
            self.group_id,
            self.state,
            phases.protocol_type or "",
            protocol or "",
            tuple(member.snapshot(protocol, member.assignment) for member in phases.members),
        )

    def snapshot(self) -> GroupSnapshot | None:
        """Return the group's latest record, committed or still pending, or None if there is none or
        it is a tombstone.

        The record can differ from the state in memory, because a generation's members are written
        only once they have assignments.
        """
        return self._phases.writing.last

    def effects(self) -> list[Effect]:
        """Return the responses to send and the records to write that have accumulated since the
        last call, in order."""
        waiting = self._phases.waiting
        taken, waiting.effects = waiting.effects, []
        return taken
