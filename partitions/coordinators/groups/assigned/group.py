"""The state machine of a group whose partitions the broker assigns, whatever its kind.

A change of the members, of what they subscribe to, or of these topics begins a new group epoch. The
next heartbeat computes the target assignment of this epoch, and every member is led to it by its
own heartbeats (`reconciliation`).
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterable, Mapping, Set
from math import inf
from typing import Any, ClassVar, Generic, Self, TypeVar

from partitions.coordinators.groups.assigned import records
from partitions.coordinators.groups.assigned.assignors import Assignments
from partitions.coordinators.groups.assigned.members import (
    NOTHING,
    AssignedMember,
    Assignment,
    AssignmentPosition,
    MemberState,
    S,
    Subscription,
)
from partitions.coordinators.groups.assigned.reconciliation import reconcile
from partitions.coordinators.groups.assigned.records import (
    ConsumerKey,
    GroupEpoch,
    KeyKind,
    RecordLayout,
    Since,
)
from partitions.coordinators.groups.assigned.requests import (
    JOINS,
    LEAVES_FOR_NOW,
    HeartbeatAnswer,
    MemberHeartbeat,
    Topics,
)
from partitions.coordinators.groups.assigned.subscribed_topics import SubscribedTopics
from partitions.coordinators.groups.rebalances import Rebalance, RebalanceCause
from partitions.coordinators.groups.settings import ConsumerGroupSettings
from partitions.coordinators.runtime.state import StateChange
from partitions.errors import ErrorCode, KafkaError
from raftlog.only_reads import only_reads

MEMBER_BYTES = 2048
"""Approximate memory of a member, without its texts."""
NOWHERE: tuple[AssignmentPosition, Since] = (AssignmentPosition(), {})
WAITING_MS = 1_000
"""Heartbeat interval of members that wait for partitions, if it is shorter than others'."""

R = TypeVar("R", bound=MemberHeartbeat)
A = TypeVar("A", bound=HeartbeatAnswer)


class AssignedGroup(ABC, Generic[S, R, A]):
    """One group, with the subscriptions, requests and answers of its kind. A kind overrides only
    the hooks. Times are monotonic microseconds.

    After every call, write `changes`, and read `deadline`. A request that KafkaError refuses has
    changed nothing.
    """

    layout: RecordLayout[S]
    blank: S
    """The subscription of a member that has said nothing yet."""
    outer_records: ClassVar[tuple[KeyKind, ...]] = ()
    """Further records of the group: written before its own, and deleted after it."""

    def __init__(self, group_id: str, settings: ConsumerGroupSettings) -> None:
        self.group_id = group_id
        self.settings = settings
        self.members: dict[str, AssignedMember[S]] = {}
        self.deadline: int | None = None
        """The time for the next `tick`; it may be earlier than necessary."""
        self.held_bytes = 0
        """Approximate memory of its members."""
        self.has_lost_members = False
        """Have members left or been replaced since the last `changes`?"""
        self._epoch = GroupEpoch()
        self._target_epoch = 0
        self._targets: dict[str, Assignment] = {}
        self._topics = SubscribedTopics()
        self._static: dict[str, AssignedMember[S]] = {}
        """By instance id."""
        self._owners: dict[object, str] = {}
        """Members by what only one may have."""
        self._since: dict[str, dict[tuple[Any, int], int]] = {}
        """The epoch of each member when it got its partitions: later commits are its own."""
        self._resubscribed = False
        """Have members come, left, or changed their topics or the assignor since the look-up?"""
        self._unwritten: dict[ConsumerKey, None] = {}
        self._why: Rebalance | None = None
        """The member that calls for a new epoch, until that begins."""
        self._begun: Rebalance | None = None

    # --- hooks

    @abstractmethod
    def heartbeat(self, now_us: int, request: R, topics: Topics) -> A:
        """A member joins, says what has changed, or is alive. Raises KafkaError."""

    @abstractmethod
    def leave(self, now_us: int, request: R) -> A:
        """A member leaves. Raises KafkaError."""

    @abstractmethod
    def subscriptions(self) -> Iterable[Subscription]:
        """They say which topics the group needs."""

    @property
    @abstractmethod
    def topics(self) -> frozenset[str]:
        """Names of the topics that members read."""

    @property
    @only_reads
    def named_topics(self) -> frozenset[str]:
        """Those that the description of the group shows."""
        return self.topics

    @abstractmethod
    def update_epoch(self, topics: Topics) -> None:
        """Begin a new epoch if there is reason for another target assignment."""

    @abstractmethod
    def assign(self) -> Assignments | None:
        """The target assignment of this epoch; None if it has to wait."""

    @abstractmethod
    def claims(self, member: AssignedMember[S], partitions: Assignment) -> Set[object]:
        """What nobody else may have while the member holds `partitions`."""

    @abstractmethod
    def assigned_as(self, partitions: Iterable[tuple[str, int]]) -> Iterable[tuple[Any, int]]:
        """What a member has, for it to read these partitions of topics."""

    @property
    @only_reads
    def state(self) -> str:
        """Kafka's name of the state."""
        if not self.members:
            return "Empty"
        if self._target_epoch < self._epoch.epoch:
            return "Assigning"
        reached = (self._target_epoch, MemberState.STABLE)
        positions = [member.position for member in self.members.values()]
        stable = all((each.epoch, each.state) == reached for each in positions)
        return "Stable" if stable else "Reconciling"

    def encode_record(self, kind: KeyKind) -> bytes:
        """The group's own record, or one of `outer_records`."""
        return self.layout.encode_group_epoch(self._epoch)

    def on_record(self, kind: KeyKind, value: bytes) -> None:
        """A record is loaded."""

    def on_subscription(self, member: AssignedMember[S], new: S) -> None:
        """The member's subscription is about to change."""

    def on_position(self, member: AssignedMember[S], new: AssignmentPosition) -> None:
        """The member's position is about to change."""

    def on_removed(self, member: AssignedMember[S]) -> None:
        """The member has left, or was replaced."""

    def on_erased(self) -> None:
        """The group is deleted."""

    # --- loading

    def restore(self, committed: Mapping[ConsumerKey, bytes], now_us: int) -> Self:
        """Load a new group from its records in the log. Every member gets a full session."""
        layout = self.layout
        for (_, kind, name), value in committed.items():
            match kind:
                case layout.group:
                    self._epoch = layout.decode_group_epoch(value)
                case layout.target_epoch:
                    self._target_epoch = records.decode_target_epoch(value)
                case layout.target:
                    self._targets[name] = layout.decode_target(value)
                case KeyKind.PATTERN:
                    self._topics.matches[name] = records.decode_matches(value)
                case layout.subscription:
                    self._set_subscription(self._add(name), layout.decode_subscription(value))
            self.on_record(kind, value)
        self._load_positions(now_us, committed)
        self._unwritten = {key: None for key in committed if self._is_left_over(key)}
        for key in self._unwritten:
            self._topics.matches.pop(key.name, None)
        self._topics.subscribe(self.subscriptions())
        self._resubscribed = False
        return self

    def _is_left_over(self, key: ConsumerKey) -> bool:
        """Is this record of a member or group that was deleted in part?"""
        if key.kind is KeyKind.PATTERN:
            return all(each.subscription.pattern != key.name for each in self.members.values())
        return key.name not in self.members if key.name else self.is_erased

    def _load_positions(self, now_us: int, committed: Mapping[ConsumerKey, bytes]) -> None:
        """If the end of a change is missing in the log, a partition may have two owners there: the
        member that is behind has it."""
        found = []
        for member in self.members.values():
            value = committed.get(self._key(self.layout.position, member.member_id))
            found.append((member, *(self.layout.decode_position(value) if value else NOWHERE)))
        for member, position, since in sorted(found, key=lambda each: each[1].epoch):
            lost = self._taken(member, position.held)
            if lost:
                assigned, revoked = position.assigned - lost, position.revoked - lost
                waits = MemberState.UNRELEASED_PARTITIONS
                state = MemberState.UNREVOKED_PARTITIONS if revoked else waits
                position = position._replace(state=state, assigned=assigned, revoked=revoked)
            self._since[member.member_id] = dict(since)
            self._set_position(now_us, member, position)
            self.extend_session(now_us, member)

    # --- heartbeats

    def admit(
        self,
        now_us: int,
        member_id: str,
        member: AssignedMember[S] | None,
        subscription: S,
        owned: Assignment | None,
        topics: Topics,
    ) -> AssignedMember[S]:
        """Carry out an accepted request: lead the member towards its target assignment. `member` is
        None if it is new; one with another id is replaced."""
        cause = RebalanceCause.JOINED if member is None else RebalanceCause.SUBSCRIPTION
        if member is None:
            member = self._add(member_id)
        elif member.member_id != member_id or member.position.epoch == LEAVES_FOR_NOW:
            member = self._replace(now_us, member, member_id)
        former = self.assignor if subscription.assignor != member.subscription.assignor else None
        self._set_subscription(member, subscription)
        if former is not None and former != self.assignor:
            self._resubscribed = True
        self._why = Rebalance(cause, member_id, subscription) if self._resubscribed else None
        self.update_epoch(topics)
        self._update_targets()
        self._reconcile(now_us, member, owned)
        self.extend_session(now_us, member)
        return member

    def _sender(self, request: MemberHeartbeat) -> AssignedMember[S] | None:
        """The member that sent the request, or whose place it takes; None if it is new."""
        joins = request.epoch == JOINS
        member = self._holder(request)
        if joins and member is not None and member.subscription.classic is not None:
            return member  # it has changed to the new protocol
        if member is None and (joins or request.instance_id is None):
            member = self.members.get(request.member_id)
        if member is None and not joins:
            raise _unknown(request.member_id)
        if member is None:
            self.check_capacity()
        elif not joins:  # a member may join again at any time: it has given up everything then
            self._check_epoch(member.position, request)
        return member

    def _check_epoch(self, position: AssignmentPosition, request: MemberHeartbeat) -> None:
        """A member may be one epoch behind, if it did not get the last answer."""
        if request.epoch == position.epoch:
            return
        owned = request.owned
        is_known = owned is not None and owned <= position.assigned
        if request.epoch != position.previous_epoch or not is_known:
            text = f"its epoch is {position.epoch}, not {request.epoch}: it has to join again"
            raise KafkaError(ErrorCode.FENCED_MEMBER_EPOCH, text)

    def check_capacity(self) -> None:
        """Raise KafkaError if the group takes no more members."""
        if len(self.members) >= self.settings.max_size:
            text = f"the group has its {self.settings.max_size} members already"
            raise KafkaError(ErrorCode.GROUP_MAX_SIZE_REACHED, text)

    def static_member(self, instance_id: str | None) -> AssignedMember[S] | None:
        """The member with this instance id."""
        return self._static.get(instance_id or "")

    def _holder(self, request: MemberHeartbeat) -> AssignedMember[S] | None:
        """The static member with the instance id of the request, if there is one."""
        holder = self.static_member(request.instance_id)
        if holder is None or holder.member_id == request.member_id:
            return holder
        if request.epoch != JOINS:
            text = f"another member has taken over instance id {request.instance_id}"
            raise KafkaError(ErrorCode.FENCED_INSTANCE_ID, text)
        if holder.position.epoch != LEAVES_FOR_NOW and holder.subscription.classic is None:
            text = f"instance id {request.instance_id} belongs to a member that has not left"
            raise KafkaError(ErrorCode.UNRELEASED_INSTANCE_ID, text)
        return holder

    def begin(self) -> None:
        """The group exists from now on, without members."""
        self._begin_epoch(0)
        self._begun = None

    def _begin_epoch(self, topics_hash: int, cause: RebalanceCause = RebalanceCause.TOPICS) -> None:
        """Changes share an epoch until its target assignment is computed, and count as one
        rebalance. An empty group may have waited long for that, so its first member begins another.
        `cause` counts if no member is the reason."""
        why, self._why = self._why or Rebalance(cause), None
        is_first = why.cause is RebalanceCause.JOINED and len(self.members) == 1
        if self._epoch.epoch <= self._target_epoch or is_first:
            self._begun = why
        self._epoch = GroupEpoch(max(self._epoch.epoch, self._target_epoch + 1), topics_hash)
        self._change(self.layout.group)

    def take_rebalance(self) -> Rebalance | None:
        """The rebalance that has begun since the last call."""
        begun, self._begun = self._begun, None
        return begun

    def _update_targets(self) -> None:
        found = None if self._target_epoch == self._epoch.epoch else self.assign()
        if found is None:
            return
        for member_id, target in found.items():
            if target != self._targets.get(member_id):
                self._targets[member_id] = target
                self._change(self.layout.target, member_id)
        self._target_epoch = self._epoch.epoch
        self._change(self.layout.target_epoch)

    @property
    @only_reads
    def assignor(self) -> str:
        """The one that most members ask for, or the default."""
        allowed = self.settings.assignors
        asked = Counter([member.subscription.assignor for member in self.members.values()])
        return max(allowed, key=lambda name: asked[name])

    def _reconcile(self, now_us: int, member: AssignedMember[S], owned: Assignment | None) -> None:
        position = reconcile(
            member.position,
            self._target_epoch,
            self.target(member),
            owned,
            lambda partitions: self._taken(member, partitions),
        )
        if position is not member.position:
            self._set_position(now_us, member, position)

    # --- leaving

    def _leave(self, now_us: int, request: MemberHeartbeat) -> str:
        """Returns the member's id. A static member may leave for now: it keeps its partitions until
        its session ends. Raises KafkaError."""
        static = request.instance_id is not None
        member = self._holder(request) if static else self.members.get(request.member_id)
        if member is None:
            raise _unknown(request.member_id)
        if request.epoch == LEAVES_FOR_NOW:
            position = member.position._replace(epoch=LEAVES_FOR_NOW, revoked=NOTHING)
            self._set_position(now_us, member, position)
        else:
            self.remove(member, RebalanceCause.LEFT)
        return member.member_id

    def tick(self, now_us: int) -> None:
        """Remove members that were silent for a session, or have not given up partitions in
        time."""
        if self.deadline is None or now_us < self.deadline:
            return
        for member in [each for each in self.members.values() if each.deadline_us <= now_us]:
            is_silent = member.session_end_us <= now_us
            self.remove(
                member, RebalanceCause.SESSION_EXPIRED if is_silent else RebalanceCause.NOT_REVOKED
            )
        self.deadline = min([each.deadline_us for each in self.members.values()], default=None)

    # --- offsets

    def check_commit(
        self, member_id: str, epoch: int, partitions: Iterable[tuple[str, int]]
    ) -> ErrorCode:
        """May a member with this epoch commit offsets in these partitions? A former epoch will do
        if it has had them since then: it may not have heard of the new one. Clients outside may
        commit if there are no members."""
        if epoch < 0 and not self.members:
            return ErrorCode.NONE
        error = self.check_fetch(member_id, epoch)
        member = self.members.get(member_id)
        if error and member is not None and epoch < member.position.epoch:
            since = self._since[member_id]
            if all(
                epoch >= since.get(partition, inf) for partition in self.assigned_as(partitions)
            ):
                return ErrorCode.NONE
        return error

    def check_fetch(self, member_id: str, epoch: int) -> ErrorCode:
        """May a member with this epoch fetch offsets?"""
        member = self.members.get(member_id)
        if member is None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        if member.position.epoch == epoch:
            return ErrorCode.NONE
        is_new = member.subscription.classic is None
        return ErrorCode.STALE_MEMBER_EPOCH if is_new else ErrorCode.ILLEGAL_GENERATION

    # --- the group

    @property
    @only_reads
    def epoch(self) -> int:
        """The present epoch of the group."""
        return self._epoch.epoch

    @property
    @only_reads
    def target_epoch(self) -> int:
        """That of the target assignment; a group without members has nothing to assign."""
        return self._target_epoch if self.members else self.epoch

    @property
    @only_reads
    def size(self) -> int:
        """Number of members."""
        return len(self.members)

    @only_reads
    def target(self, member: AssignedMember[S]) -> Assignment:
        """The member's part of the last target assignment."""
        return self._targets.get(member.member_id, NOTHING)

    def waits(self, member: AssignedMember[S]) -> bool:
        """Does it wait for partitions that others still have?"""
        missing = self.target(member) - member.position.assigned
        return bool(self._taken(member, missing))

    def erase(self) -> None:
        """Delete all records. A member may still join."""
        for member in list(self.members.values()):
            self.remove(member, RebalanceCause.LEFT)
        self._epoch, self._target_epoch, self._begun = GroupEpoch(), 0, None
        for kind in (self.layout.group, self.layout.target_epoch, *self.outer_records):
            self._change(kind)
        self.on_erased()

    @property
    def is_erased(self) -> bool:
        """Has the group no records, once `changes` are committed?"""
        return not self._epoch.epoch

    # --- records

    def changes(self) -> list[StateChange]:
        """The records that have changed since the last call."""
        self.has_lost_members = False
        changed, self._unwritten = self._unwritten, {}
        return [StateChange(key, self._value(key)) for key in sorted(changed, key=self._place)]

    def _place(self, key: ConsumerKey) -> int:
        """The log may end in the middle of a change. So an epoch is there before its target
        assignment, which counts when it is complete; and a deleted group goes last."""
        if key.kind in self.outer_records:
            return -1 if self._epoch.epoch else 4
        if key.kind is self.layout.group:
            return 0 if self._epoch.epoch else 3
        return 2 if key.kind is self.layout.target_epoch else 1

    def write_again(self, changes: list[StateChange]) -> None:
        """These were not written: the next `changes` have them, as they are then."""
        self._unwritten = dict.fromkeys([*[key for key, _ in changes], *self._unwritten])

    @property
    def has_changes(self) -> bool:
        return bool(self._unwritten)

    def _key(self, kind: KeyKind, name: str = "") -> ConsumerKey:
        return ConsumerKey(self.group_id, kind, name)

    def _change(self, kind: KeyKind, name: str = "") -> None:
        self._unwritten[self._key(kind, name)] = None

    def _value(self, key: ConsumerKey) -> bytes | None:
        """The record's value; None if it has to go."""
        layout, (_, kind, name) = self.layout, key
        if kind is layout.group or kind in self.outer_records:
            return None if self.is_erased else self.encode_record(kind)
        if kind is layout.target_epoch:
            return records.encode_target_epoch(self._target_epoch) if self._target_epoch else None
        if kind is KeyKind.PATTERN:
            matches = self._topics.matches.get(name)
            return None if matches is None else records.encode_matches(matches)
        member = self.members.get(name)
        if member is None:
            return None
        if kind is layout.subscription:
            return layout.encode_subscription(member.subscription)
        if kind is layout.position:
            return layout.encode_position(member.position, self._since[name])
        return layout.encode_target(self._targets.get(name, NOTHING))

    # --- members

    def _add(self, member_id: str) -> AssignedMember[S]:
        member = self.members[member_id] = AssignedMember(member_id, self.blank)
        self.held_bytes += MEMBER_BYTES
        self._change(self.layout.subscription, member_id)
        self._resubscribed = True
        return member

    def remove(
        self, member: AssignedMember[S], cause: RebalanceCause, client_reason: str = ""
    ) -> None:
        """The others share its partitions from the next epoch on."""
        self._drop(member)
        self._set_pattern(member.subscription.pattern, "")
        self._resubscribed = True
        self._why = Rebalance(cause, member.member_id, member.subscription, client_reason)
        self._begin_epoch(self._epoch.topics_hash)

    def _drop(self, member: AssignedMember[S]) -> None:
        member_id, subscription = member.member_id, member.subscription
        self._own(member, NOTHING)
        layout = self.layout
        for kind in (layout.position, layout.target, layout.subscription):
            self._change(kind, member_id)
        self._targets.pop(member_id, None)
        self._since.pop(member_id, None)
        self._static.pop(subscription.instance_id or "", None)
        self.held_bytes -= MEMBER_BYTES + subscription.size
        del self.members[member_id]
        self.has_lost_members = True
        self.on_removed(member)

    def _replace(self, now_us: int, old: AssignedMember[S], member_id: str) -> AssignedMember[S]:
        """A static member is back, with a new id: its partitions are still there."""
        target = self.target(old)
        self._drop(old)
        resubscribed = self._resubscribed
        member = self._add(member_id)
        self._set_subscription(member, old.subscription)
        self._resubscribed = resubscribed
        self._targets[member_id] = target
        self._change(self.layout.target, member_id)
        self._set_position(now_us, member, old.position._replace(epoch=0, previous_epoch=0))
        return member

    def _set_subscription(self, member: AssignedMember[S], new: S) -> None:
        old = member.subscription
        if new == old:
            return
        self.on_subscription(member, new)
        member.subscription = new
        self.held_bytes += new.size - old.size
        self._static.pop(old.instance_id or "", None)
        if new.instance_id is not None:
            self._static[new.instance_id] = member
        self._change(self.layout.subscription, member.member_id)
        if (new.topics, new.pattern) != (old.topics, old.pattern):
            self._resubscribed = True
            self._set_pattern(old.pattern, new.pattern)

    def _set_pattern(self, old: str, new: str) -> None:
        """Forget the topics of an expression that no member uses any more."""
        if old and old != new:
            if all(each.subscription.pattern != old for each in self.members.values()):
                self._topics.matches.pop(old, None)
                self._change(KeyKind.PATTERN, old)

    def _set_position(
        self, now_us: int, member: AssignedMember[S], new: AssignmentPosition
    ) -> None:
        self.on_position(member, new)
        self._own(member, new.held)
        since = self._since.get(member.member_id, {})
        self._since[member.member_id] = {
            partition: since.get(partition, new.epoch) for partition in new.held
        }
        member.position = new
        member.revocation_end_us = None
        if new.state is MemberState.UNREVOKED_PARTITIONS and new.revoked:
            timeout_ms = max(member.subscription.rebalance_timeout_ms, 0)
            member.revocation_end_us = now_us + 1000 * timeout_ms
            self.wake(member.revocation_end_us)
        self._change(self.layout.position, member.member_id)

    def _own(self, member: AssignedMember[S], partitions: Assignment) -> None:
        """The member holds these from now on, instead of those before."""
        before, now = self.claims(member, member.position.held), self.claims(member, partitions)
        for claim in before - now:
            del self._owners[claim]
        for claim in now - before:
            self._owners[claim] = member.member_id

    def _taken(self, member: AssignedMember[S], partitions: Assignment) -> Assignment:
        """Those that the member cannot have yet, because of what others hold."""
        owners, me = self._owners, member.member_id
        held = {claim for claim in self.claims(member, partitions) if owners.get(claim, me) != me}
        if not held:
            return NOTHING
        return frozenset(
            [one for one in partitions if held & self.claims(member, frozenset([one]))]
        )

    def extend_session(self, now_us: int, member: AssignedMember[S]) -> None:
        """The member is alive."""
        classic = member.subscription.classic
        times = self.settings.times(self.group_id) if classic is None else classic
        timeout_ms = times.session_timeout_ms
        member.session_end_us = now_us + 1000 * timeout_ms
        self.wake(member.session_end_us)

    def wake(self, at_us: int) -> None:
        """Make sure that `tick` is called at this time."""
        if self.deadline is None or at_us < self.deadline:
            self.deadline = at_us


def _unknown(member_id: str) -> KafkaError:
    return KafkaError(ErrorCode.UNKNOWN_MEMBER_ID, f"the group has no member {member_id}")
