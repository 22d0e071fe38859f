"""The states of a classic group, and the transitions between them.

`Phases` has the members, generations, deadlines and pending responses. The module `group` validates
requests before they get here. A waiting JoinGroup or SyncGroup request is represented by a handle,
called its ticket. Sending the response removes the ticket from its member, so each request is
answered once.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

from partitions.broker.coordinators.groups.classic.members import ClassicMember, ClassicMembers
from partitions.broker.coordinators.groups.classic.messages import (
    UNKNOWN_MEMBER,
    ClassicGroupState,
    Effect,
    GroupSnapshot,
    JoinAnswer,
    JoinRequest,
    Persist,
    SyncAnswer,
    Ticket,
)
from partitions.broker.coordinators.groups.epochs import FIRST_EPOCH, must_restart
from partitions.broker.coordinators.groups.rebalances import Rebalance, RebalanceCause
from partitions.broker.coordinators.groups.settings import ClassicGroupSettings
from partitions.broker.coordinators.runtime.state import to_client
from partitions.protocol.errors import ErrorCode

POSTPONE_US_MIN = 1_000_000
"""If no member has rejoined by the end of a rebalance, the group waits at least this long before it
checks again."""
_REBALANCING = ErrorCode.REBALANCE_IN_PROGRESS
type Then = Callable[[int, ErrorCode], None]
"""Called when a write of the group's record has ended, with the time and the error (NONE if
committed)."""


def because(cause: RebalanceCause, member: ClassicMember, client_reason: str = "") -> Rebalance:
    """Describe, for the broker's log, a rebalance that this member causes."""
    return Rebalance(cause, member.member_id, member, client_reason)


class Phases:
    """Takes one classic group through the phases of its rebalances."""

    def __init__(self, settings: ClassicGroupSettings, loaded: GroupSnapshot | None = None) -> None:
        self.settings = settings
        self.state = ClassicGroupState.EMPTY
        self.generation = 0
        self.protocol_type: str | None = None
        self.protocol: str | None = None
        self.members = ClassicMembers()
        self.pending: dict[str, int] = {}
        """When each member id expires that was returned with MEMBER_ID_REQUIRED and is not used
        yet."""
        self.waiting = PendingAnswers()
        self.writing = PendingRecords(loaded)
        self.due_us: int | None = None
        """`tick` must be called at this time, which is no later than the group's earliest timeout,
        or None if there is no timeout. It may be too early: only `tick` recomputes it exactly, so
        that a heartbeat need not iterate over all members."""
        self.begun: Rebalance | None = None
        """The cause of a rebalance that has just begun, or lost a member. The coordinator logs and
        clears it."""
        self._unsynced: set[str] = set()  # members of this generation that have not synced
        self._assigned = False  # this generation's assignments are being written
        self._join_deadline_us: int | None = None
        self._sync_deadline_us: int | None = None
        self._initial_end_us: int | None = None  # of an empty group's first rebalance
        self._member_came = False  # since the initial delay began (again)

    # Members

    def load(self, snapshot: GroupSnapshot, now_us: int) -> None:
        """Restore the generation and its members from the group's record. Every member starts a
        full session."""
        self.generation = snapshot.generation
        self.protocol_type = snapshot.protocol_type or None
        self.protocol = snapshot.protocol
        for recorded in snapshot.members:
            member = ClassicMember.restored(recorded, snapshot.protocol)
            self.members.add(member)
            self.alive(now_us, member)
        self.members.assigned_bytes = sum(len(each.assignment) for each in snapshot.members)
        if snapshot.leader is not None and snapshot.leader in self.members:
            self.members.leader = snapshot.leader
        if self.members:
            self.state = ClassicGroupState.STABLE
        if len(self.members) > self.settings.max_size:  # group.max.size was lowered
            self.rebalance(now_us, Rebalance(RebalanceCause.TOO_LARGE))
        elif self.members and snapshot.leader is None:
            self.rebalance(now_us, Rebalance(RebalanceCause.CONVERTED))

    def alive(self, now_us: int, member: ClassicMember) -> None:
        """Restart the member's session timeout. Do nothing while the member waits for a JoinGroup
        or SyncGroup response, because its session is suspended then."""
        if member.waiting:
            return
        if member.lost:
            self.members.set_lost(member, False)
        member.deadline_us = now_us + 1000 * member.session_timeout_ms
        self.wake(member.deadline_us)

    def wake(self, at_us: int) -> None:
        """Make sure that the group's timeouts are checked (by `tick`) no later than `at_us`, by
        moving `due_us`, the time of the next check, earlier if necessary."""
        if self.due_us is None or at_us < self.due_us:
            self.due_us = at_us

    def remove(self, member: ClassicMember) -> None:
        """Remove a member from the group, and answer its pending JoinGroup or SyncGroup request
        with UNKNOWN_MEMBER_ID."""
        self.waiting.refuse_join(self.members, member, ErrorCode.UNKNOWN_MEMBER_ID, "")
        self.waiting.refuse_sync(member, ErrorCode.UNKNOWN_MEMBER_ID)
        self._unsynced.discard(member.member_id)
        self.members.remove(member)

    def replace(self, old: ClassicMember, new: ClassicMember) -> None:
        """Replace a static member by its new incarnation, and fence the pending requests of the old
        one."""
        self.waiting.refuse_join(self.members, old, ErrorCode.FENCED_INSTANCE_ID, old.member_id)
        self.waiting.refuse_sync(old, ErrorCode.FENCED_INSTANCE_ID)
        if old.member_id in self._unsynced:
            self._unsynced.remove(old.member_id)
            self._unsynced.add(new.member_id)
        self.members.replace(old, new)

    # Pending answers

    def wait_join(self, now_us: int, member: ClassicMember, ticket: Ticket) -> None:
        """Hold back the response to the member's JoinGroup request until the next generation
        begins. The member's session does not time out meanwhile.

        Only a new member's wait has a timeout, because it may not know its id yet and cannot send
        heartbeats.
        """
        self.waiting.join(self.members, member, ticket)
        member.deadline_us = None
        if member.is_new:
            member.deadline_us = now_us + 1000 * self.settings.new_member_join_timeout_ms
            self.wake(member.deadline_us)

    def wait_sync(self, member: ClassicMember, ticket: Ticket) -> None:
        """Hold back the response to the member's SyncGroup request until the group leader's
        assignments are committed to the log. The member's session does not time out meanwhile."""
        self.members.set_lost(member, False)
        self.waiting.sync(member, ticket)
        member.deadline_us = None
        self.synced(member)

    def synced(self, member: ClassicMember) -> None:
        """Record that the member has sent its SyncGroup for this generation. The last one cancels
        the sync timeout."""
        self._unsynced.discard(member.member_id)
        if not self._unsynced:
            self._sync_deadline_us = None

    def generation_for(self, member: ClassicMember, ticket: Ticket) -> JoinAnswer:
        """Build a member's JoinGroup response for the current generation. The leader's response
        lists all members."""
        leads = member.member_id == self.members.leader
        return JoinAnswer(
            ticket,
            ErrorCode.NONE,
            member.member_id,
            self.generation,
            self.protocol_type,
            self.protocol,
            self.members.leader or "",
            members=tuple(m.snapshot(self.protocol, b"") for m in self.members) if leads else (),
        )

    def assignment_for(self, member: ClassicMember, ticket: Ticket) -> SyncAnswer:
        """Build a member's SyncGroup response with its assignment. The group must be Stable."""
        return SyncAnswer(
            ticket, ErrorCode.NONE, self.protocol_type, self.protocol, member.assignment
        )

    def forget(self, now_us: int, ticket: Ticket) -> None:
        """Abandon the pending JoinGroup or SyncGroup request `ticket`, whose connection has closed.
        Its member stays in the group for one more session timeout, but rebalances do not wait for
        it unless it sends another request."""
        member = self.waiting.forget(self.members, ticket)
        if member is not None:
            self.alive(now_us, member)
            self.members.set_lost(member, True)

    # PreparingRebalance

    def changed(self, now_us: int, why: Rebalance) -> None:
        """Start a rebalance after the members or their protocols have changed. If one is under way,
        check whether all members have joined."""
        if self.state is ClassicGroupState.PREPARING_REBALANCE:
            if why.cause in (RebalanceCause.LEFT, RebalanceCause.SESSION_EXPIRED):
                self._note_loss(why)
            self.complete_if_joined(now_us)
        else:
            self.rebalance(now_us, why)

    def _note_loss(self, why: Rebalance) -> None:
        self.begun = self.begun or why._replace(is_under_way=True)

    def rebalance(self, now_us: int, why: Rebalance) -> None:
        """Start a rebalance, in which all members must join again. Pending SyncGroup requests are
        answered with REBALANCE_IN_PROGRESS."""
        self.begun = why
        if self.state is ClassicGroupState.COMPLETING_REBALANCE:
            self._void_assignments(now_us, _REBALANCING)
        self._unsynced.clear()
        self._sync_deadline_us = None
        timeout_us = self.members.rebalance_timeout_us()
        if self.state is ClassicGroupState.EMPTY:
            self._restart_old_generation()  # an earlier release may have stored one
            delay_us = 1000 * self.settings.initial_rebalance_delay_ms
            self._initial_end_us = now_us + max(timeout_us, delay_us)
            self._member_came = False
            timeout_us = delay_us
        self.state = ClassicGroupState.PREPARING_REBALANCE
        self._set_join_deadline(now_us + timeout_us)
        self.complete_if_joined(now_us)

    def member_came(self) -> None:
        """Record that a member was added, which extends the initial rebalance delay of a previously
        empty group."""
        self._member_came = True

    def complete_if_joined(self, now_us: int) -> None:
        """Begin the next generation if all members have sent their JoinGroup request. The first
        rebalance of a previously empty group also waits for group.initial.rebalance.delay.ms."""
        if (
            self.state is ClassicGroupState.PREPARING_REBALANCE
            and self._initial_end_us is None
            and self.members.joined == len(self.members)
            and not self.pending
        ):
            self._next_generation(now_us)

    def _set_join_deadline(self, at_us: int) -> None:
        self._join_deadline_us = at_us
        self.wake(at_us)

    def _join_time_over(self, now_us: int) -> None:
        end_us = self._initial_end_us
        if end_us is not None and self._member_came and now_us < end_us:
            self._member_came = False
            delay_us = 1000 * self.settings.initial_rebalance_delay_ms
            self._set_join_deadline(min(now_us + delay_us, end_us))
        else:
            self._next_generation(now_us)

    def _next_generation(self, now_us: int) -> None:
        """End the join phase, and remove the members that did not join. Static members stay, so
        that they can restart.

        If the generations have run out, all members are removed, and join again under new ids.
        """
        self._initial_end_us = self._join_deadline_us = None
        if must_restart(self.generation + 1, is_empty=False):
            for member in list(self.members):
                self.remove(member)
        for member in list(self.members):
            if not member.has_joined and member.group_instance_id is None:
                self.remove(member)
                self._note_loss(because(RebalanceCause.NOT_REJOINED, member))
        if not self.members:
            self._become_empty()
        elif self.members.elect():
            self._begin_generation(now_us)
        else:
            postponed_us = max(self.members.rebalance_timeout_us(), POSTPONE_US_MIN)
            self._set_join_deadline(now_us + postponed_us)

    def _become_empty(self) -> None:
        self.generation += 1
        self._restart_old_generation()
        self.protocol = None
        self.state = ClassicGroupState.EMPTY
        # An empty generation has no members to answer. If its record is refused, the next leader
        # loads the members of the last one, and their sessions expire there.
        self._write(self._snapshot({}), lambda _now_us, _error: None)

    def _restart_old_generation(self) -> None:
        """Let a high generation start again. No member may have one of this group's generations."""
        if must_restart(self.generation, is_empty=True):
            self.generation = FIRST_EPOCH

    # CompletingRebalance

    def _begin_generation(self, now_us: int) -> None:
        self.generation += 1
        self.protocol = self.members.choose_protocol()
        self.state = ClassicGroupState.COMPLETING_REBALANCE
        self._assigned = False
        for member in self.members:
            self._unsynced.add(member.member_id)
            member.is_new = False
            if member.join_ticket is not None:
                answer = self.generation_for(member, member.join_ticket)
                self.waiting.answer_join(self.members, member, answer)
                self.alive(now_us, member)
        self._sync_deadline_us = now_us + self.members.rebalance_timeout_us()
        self.wake(self._sync_deadline_us)

    def assign(self, assignments: Mapping[str, bytes]) -> None:
        """Write the leader's assignments for this generation to the log. Repeated calls in the same
        generation are ignored."""
        if self._assigned:
            return
        self._assigned = True
        # Members get their assignments only in `_on_assigned`, after the commit. Otherwise a member
        # could consume with an assignment that the next coordinator does not know.
        mine = {m.member_id: assignments.get(m.member_id, b"") for m in self.members}
        then = partial(self._on_assigned, self.generation, mine)
        self._write(self._snapshot(mine), then)

    def _on_assigned(
        self, generation: int, assignments: Mapping[str, bytes], now_us: int, error: ErrorCode
    ) -> None:
        if (
            self.state is not ClassicGroupState.COMPLETING_REBALANCE
            or generation != self.generation
        ):
            return  # a rebalance began in between and has answered the members
        if error is not ErrorCode.NONE:
            self._void_assignments(now_us, to_client(error))
            self.rebalance(now_us, Rebalance(RebalanceCause.NOT_WRITTEN))
            return
        self.state = ClassicGroupState.STABLE
        self.members.assigned_bytes = sum(map(len, assignments.values()))
        for member in self.members:
            member.assignment = assignments[member.member_id]
            if member.sync_ticket is not None:
                answer = self.assignment_for(member, member.sync_ticket)
                self.waiting.answer_sync(member, answer)
                self.alive(now_us, member)

    def _void_assignments(self, now_us: int, error: ErrorCode) -> None:
        self.members.assigned_bytes = 0
        for member in self.members:
            member.assignment = b""
            if member.sync_ticket is not None:
                self.waiting.refuse_sync(member, error)
                self.alive(now_us, member)

    def _sync_time_over(self, now_us: int) -> None:
        """Handle the timeout for SyncGroup requests: remove every member, even a static one, that
        has not sent one in this generation, and start a new rebalance."""
        self._sync_deadline_us = None
        late = [m for m in self.members if m.member_id in self._unsynced]
        for member in late:
            self.remove(member)
        cause = RebalanceCause.NOT_SYNCED
        self.rebalance(now_us, because(cause, late[0]) if late else Rebalance(cause))

    # Records, time and the end

    def write_members(self, then: Then) -> None:
        """Write the record of this generation with its current members; the group must be
        Stable."""
        self._write(self._snapshot({m.member_id: m.assignment for m in self.members}), then)

    def write_tombstone(self, then: Then) -> None:
        """Queue the tombstone that deletes this group's record from `__consumer_offsets`. `then` is
        called later with the outcome."""
        self._write(None, then)

    def _write(self, snapshot: GroupSnapshot | None, then: Then) -> None:
        self.waiting.effects.append(self.writing.write(snapshot, then))

    def _snapshot(self, assignments: Mapping[str, bytes]) -> GroupSnapshot:
        return GroupSnapshot(
            self.protocol_type or "",
            self.generation,
            self.protocol,
            self.members.leader,
            tuple(m.snapshot(self.protocol, assignments[m.member_id]) for m in self.members),
        )

    def tick(self, now_us: int) -> None:
        """Act on the timeouts that have expired: members' sessions, and the waits for JoinGroup and
        SyncGroup requests. Then recompute `due_us`, the time at which this must be called next."""
        if self.due_us is None or now_us < self.due_us:
            return
        self._expire_members(now_us)
        self._expire_pending(now_us)
        if self._join_deadline_us is not None and now_us >= self._join_deadline_us:
            self._join_time_over(now_us)
        if self._sync_deadline_us is not None and now_us >= self._sync_deadline_us:
            self._sync_time_over(now_us)
        self.due_us = min(self._deadlines(), default=None)

    def _expire_pending(self, now_us: int) -> None:
        lapsed = [member_id for member_id, at_us in self.pending.items() if at_us <= now_us]
        for member_id in lapsed:
            del self.pending[member_id]
        if lapsed:
            self.complete_if_joined(now_us)

    def _expire_members(self, now_us: int) -> None:
        expired = [m for m in self.members if m.deadline_us is not None and m.deadline_us <= now_us]
        for member in expired:
            self.remove(member)
        if expired:
            self.changed(now_us, because(RebalanceCause.SESSION_EXPIRED, expired[0]))

    def _deadlines(self) -> Iterator[int]:
        yield from self.pending.values()
        for at_us in (self._join_deadline_us, self._sync_deadline_us):
            if at_us is not None:
                yield at_us
        for member in self.members:
            if member.deadline_us is not None:
                yield member.deadline_us

    def end(self, error: ErrorCode) -> None:
        """Make the group Dead: answer all pending requests with `error`, and clear all members and
        deadlines."""
        for member in self.members:
            self.waiting.refuse_join(self.members, member, error, member.member_id)
            self.waiting.refuse_sync(member, error)
        self.state = ClassicGroupState.DEAD
        self.members = ClassicMembers()
        self.pending.clear()
        self._unsynced.clear()
        self._join_deadline_us = self._sync_deadline_us = self._initial_end_us = None
        self.due_us = None


class PendingAnswers:
    """The JoinGroup and SyncGroup requests that wait for a response, as tickets on their members.

    Responding removes the ticket, so no request is answered twice. If a member sends a second
    request, its first one is answered with an error, so none waits forever.
    """

    __slots__ = ("_by_ticket", "effects")

    def __init__(self) -> None:
        self.effects: list[Effect] = []
        """Responses to send and records to write, in order."""
        self._by_ticket: dict[Ticket, ClassicMember] = {}

    def join(self, members: ClassicMembers, member: ClassicMember, ticket: Ticket) -> None:
        """Make the member wait for the response to the JoinGroup request `ticket`.

        An earlier JoinGroup that still waits gets REBALANCE_IN_PROGRESS. Raise ValueError if
        `ticket` is already registered.
        """
        self.refuse_join(members, member, ErrorCode.REBALANCE_IN_PROGRESS, member.member_id)
        self._register(ticket, member)
        members.set_join_ticket(member, ticket)

    def sync(self, member: ClassicMember, ticket: Ticket) -> None:
        """Record that the member waits for the response to the SyncGroup request `ticket`. If an
        earlier SyncGroup of the member still waits, answer it with REBALANCE_IN_PROGRESS. Raise
        ValueError if `ticket` is already registered."""
        self.refuse_sync(member, ErrorCode.REBALANCE_IN_PROGRESS)
        self._register(ticket, member)
        member.sync_ticket = ticket

    def answer_join(
        self, members: ClassicMembers, member: ClassicMember, answer: JoinAnswer
    ) -> None:
        """Queue `answer` as the response to the member's pending JoinGroup request, which then no
        longer counts as pending."""
        del self._by_ticket[answer.ticket]
        members.set_join_ticket(member, None)
        self.effects.append(answer)

    def answer_sync(self, member: ClassicMember, answer: SyncAnswer) -> None:
        """Queue `answer` as the response to the member's pending SyncGroup request, which then no
        longer counts as pending."""
        del self._by_ticket[answer.ticket]
        member.sync_ticket = None
        self.effects.append(answer)

    def refuse_join(
        self, members: ClassicMembers, member: ClassicMember, error: ErrorCode, member_id: str
    ) -> None:
        """Answer the member's JoinGroup with an error, if it waits for one."""
        if member.join_ticket is not None:
            self.answer_join(members, member, JoinAnswer(member.join_ticket, error, member_id))

    def refuse_sync(self, member: ClassicMember, error: ErrorCode) -> None:
        """Answer the member's SyncGroup with an error, if it waits for one."""
        if member.sync_ticket is not None:
            self.answer_sync(member, SyncAnswer(member.sync_ticket, error))

    def forget(self, members: ClassicMembers, ticket: Ticket) -> ClassicMember | None:
        """Stop tracking the pending JoinGroup or SyncGroup request `ticket`, whose connection has
        closed. Return the member that sent it, or None if the request is not pending."""
        member = self._by_ticket.pop(ticket, None)
        if member is None:
            return None
        if member.join_ticket == ticket:
            members.set_join_ticket(member, None)
        else:
            member.sync_ticket = None
        return member

    def _register(self, ticket: Ticket, member: ClassicMember) -> None:
        if ticket in self._by_ticket:
            raise ValueError(
                f"ticket {ticket!r} is in use: a ticket identifies one waiting request, "
                "so every request needs its own"
            )
        self._by_ticket[ticket] = member


class _Write(NamedTuple):
    snapshot: GroupSnapshot | None
    then: Then


class PendingRecords:
    """A group's uncommitted records in order, and its last committed one."""

    __slots__ = ("_committed", "_committed_token", "_under_way", "_written")

    def __init__(self, committed: GroupSnapshot | None = None) -> None:
        """`committed` is the group's record that was loaded from the log, if there is one."""
        self._committed = committed
        self._committed_token = 0
        self._written = 0  # the last token
        self._under_way: dict[int, _Write] = {}

    @property
    def busy(self) -> bool:
        """Return whether any record of the group still waits for the outcome of its write."""
        return bool(self._under_way)

    @property
    def last(self) -> GroupSnapshot | None:
        """Return the group's latest record, committed or pending, or None if there is none or it is
        a tombstone."""
        if self._under_way:
            return next(reversed(self._under_way.values())).snapshot
        return self._committed

    def write(self, snapshot: GroupSnapshot | None, then: Then) -> Persist:
        """Register a pending write of the group's record (a tombstone if `snapshot` is None), and
        return the `Persist` instruction that makes the coordinator append it. `then` is called
        later with the outcome."""
        self._written += 1
        self._under_way[self._written] = _Write(snapshot, then)
        return Persist(self._written, snapshot)

    def done(self, now_us: int, token: int, error: ErrorCode) -> None:
        """Handle the outcome of an append of the group's record to `__consumer_offsets`, which
        `token` identifies. Remember the record if it is committed, and call the callback that was
        registered with it. An append that the group has stopped waiting for is ignored."""
        write = self._under_way.pop(token, None)
        if write is None:
            return
        if error is ErrorCode.NONE and token > self._committed_token:
            self._committed_token, self._committed = token, write.snapshot
        write.then(now_us, error)

    def give_up(self) -> None:
        """Forget all pending writes of the group's record, so that their callbacks are never
        called."""
        self._under_way.clear()


# --- static members that rejoin (KIP-345): the instance gets a new id, and the old one is fenced


def join_replacing(
    phases: Phases, now_us: int, ticket: Ticket, request: JoinRequest, old: ClassicMember
) -> None:
    """Let a restarted static member, which joins without a member id, replace `old`.

    A Stable group stays Stable if its protocol does not change, and the response waits until the
    new member id is committed. In other states a rebalance is needed, because the leader may be
    computing assignments for the old id.
    """
    led_by = phases.members.leader or ""
    new = replace(ClassicMember.asking(request.new_member_id, request), assignment=old.assignment)
    phases.replace(old, new)
    phases.wait_join(now_us, new, ticket)
    if (
        phases.state is ClassicGroupState.STABLE
        and phases.members.choose_protocol() == phases.protocol
    ):
        replacement = Replacement(
            phases, phases.generation, old, new, led_by, request.can_skip_assignment
        )
        phases.write_members(replacement.written)
    else:
        phases.changed(now_us, because(RebalanceCause.RESTARTED, new, request.reason))


@dataclass(frozen=True, slots=True)
class Replacement:
    """The replacement of a static member, until the record with its new member id is committed."""

    phases: Phases
    generation: int
    old: ClassicMember
    new: ClassicMember
    led_by: str
    can_skip: bool

    def written(self, now_us: int, error: ErrorCode) -> None:
        """Answer the new member's JoinGroup; if the write was refused, put the old member back."""
        phases, new = self.phases, self.new
        overtaken = (
            phases.state is not ClassicGroupState.STABLE or phases.generation != self.generation
        )
        if overtaken or phases.members.get(new.member_id) is not new:
            return  # a rebalance in between answers the new id
        if error is not ErrorCode.NONE:
            phases.waiting.refuse_join(phases.members, new, to_client(error), UNKNOWN_MEMBER)
            phases.replace(new, self.old)
            phases.alive(now_us, self.old)
            if phases.writing.busy:  # a record behind this one names the new id
                phases.write_members(lambda _now_us, _error: None)
        elif new.join_ticket is not None:
            self._answer(now_us, new.join_ticket)

    def _answer(self, now_us: int, ticket: Ticket) -> None:
        """Answer the JoinGroup of a restarted static member with the current generation.

        If that member is the group's leader, it must not compute a new assignment. So clients that
        understand `skip_assignment` get that flag, and older clients are told that the leader is
        the member id from before the restart.
        """
        phases, new = self.phases, self.new
        answer = phases.generation_for(new, ticket)
        if self.can_skip:
            answer = replace(answer, skip_assignment=phases.members.leader == new.member_id)
        else:
            answer = replace(answer, leader=self.led_by, members=())
        phases.waiting.answer_join(phases.members, new, answer)
        phases.alive(now_us, new)
