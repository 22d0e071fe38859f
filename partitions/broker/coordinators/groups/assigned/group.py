"""The state machine of a consumer, share or streams group, whose partitions the broker assigns.

A change of the members, of their subscriptions, or of the subscribed topics begins a new group
epoch. The next heartbeat computes the target assignment of that epoch, unless the previous one is
too recent (`assignment_wait_ms`). Every member then moves toward its target with its own heartbeats
(`reconciliation`).
"""

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from math import inf
from typing import Any, ClassVar, NamedTuple, Self

from metadata.cluster.settings.groups.intervals import INTERVAL_MS, SMALL_GROUP_COST
from partitions.broker.coordinators.groups.assigned import records
from partitions.broker.coordinators.groups.assigned.assignors import Assignments
from partitions.broker.coordinators.groups.assigned.members import (
    NOTHING,
    AssignedMember,
    Assignment,
    AssignmentPosition,
    MemberState,
    Subscription,
)
from partitions.broker.coordinators.groups.assigned.reconciliation import reconcile
from partitions.broker.coordinators.groups.assigned.records import (
    ConsumerKey,
    GroupEpoch,
    KeyKind,
    RecordLayout,
    Since,
)
from partitions.broker.coordinators.groups.assigned.requests import (
    JOINS,
    LEAVES_FOR_NOW,
    HeartbeatAnswer,
    MemberHeartbeat,
    Topics,
)
from partitions.broker.coordinators.groups.assigned.subscribed_topics import SubscribedTopics
from partitions.broker.coordinators.groups.epochs import FIRST_EPOCH, must_restart
from partitions.broker.coordinators.groups.rebalances import Rebalance, RebalanceCause
from partitions.broker.coordinators.groups.settings import ConsumerGroupSettings
from partitions.broker.coordinators.runtime.state import StateChange
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.only_reads import only_reads

MEMBER_BYTES = 2048
"""A member takes about this much memory, not counting the strings of its subscription."""
NOWHERE: tuple[AssignmentPosition, Since] = (AssignmentPosition(), {})
WAITING_MS = 1_000
"""The heartbeat interval of a member that waits for others to release partitions. No interval is
shortened further, because librdkafka also uses it as the heartbeat's timeout."""
REPETITIONS_MAX = 3
"""A revocation that its member may overlook is put off for at most this many heartbeats, whose
responses repeat the present assignment."""

TopicIdOf = Callable[[str], bytes | None]
"""Returns the id for a topic's name, or None if there is no such topic."""


class _AssignorRun(NamedTuple):
    at_us: int
    partitions: int


class AssignedGroup[S: Subscription, R: MemberHeartbeat, A: HeartbeatAnswer](ABC):
    """The state machine of one group whose partitions the broker assigns.

    A subclass for a kind of group chooses the types of subscriptions, requests and responses, and
    overrides only the hooks. Times are monotonic microseconds.

    After every call, the caller must write `changes` to the log and read `deadline`. A request that
    is refused with KafkaError has changed nothing.
    """

    layout: RecordLayout[S]
    blank: S
    """A new member's subscription, without topics, until its first heartbeat is applied."""
    outer_records: ClassVar[tuple[KeyKind, ...]] = ()
    """Further record types of this kind of group, such as a streams group's topology. They are
    written before the group epoch's record and deleted after it, so they exist whenever the group
    does."""

    def __init__(self, group_id: str, settings: ConsumerGroupSettings) -> None:
        self.group_id = group_id
        self.settings = settings
        self.members: dict[str, AssignedMember[S]] = {}
        self.deadline: int | None = None
        """`tick` must be called at this time, which may be earlier than necessary. None means that
        no deadline is set."""
        self.held_bytes = 0
        """The group's members take about this much memory."""
        self.has_lost_members = False
        """Whether a member has left or was replaced since the last call of `changes`."""
        self._epoch = GroupEpoch()
        self._target_epoch = 0
        self._targets: dict[str, Assignment] = {}
        self._last_run: _AssignorRun | None = None
        """None if the next assignment must not wait, as in an empty or newly loaded group."""
        self._topics = SubscribedTopics()
        self._static: dict[str, AssignedMember[S]] = {}
        """Static members by instance id."""
        self._owners: dict[object, str] = {}
        """The id of the member that holds each exclusive resource, such as a partition (see
        `claims`)."""
        self._since: dict[str, dict[tuple[Any, int], int]] = {}
        """By member id and partition, this has the member epoch in which the member got the
        partition. Offset commits with that epoch or a later one are accepted."""
        self._resubscribed = False
        """Whether members, subscriptions or the assignor have changed since the subscribed topics
        were last looked up in the metadata."""
        self._unwritten: dict[ConsumerKey, None] = {}
        self._why: Rebalance | None = None
        """The cause of the coming rebalance, for the broker's log; cleared when its epoch
        begins."""
        self._begun: Rebalance | None = None

    # --- hooks

    @abstractmethod
    def heartbeat(self, now_us: int, request: R, topics: Topics) -> A:
        """Handle a heartbeat with which a member joins, reports changes or extends its session.
        Raise KafkaError to refuse it."""

    @abstractmethod
    def leave(self, now_us: int, request: R) -> A:
        """Handle a heartbeat with which a member leaves the group. Raise KafkaError to refuse
        it."""

    @abstractmethod
    def subscriptions(self) -> Iterable[Subscription]:
        """Return the subscriptions whose topics the group must look up in the cluster's metadata,
        to get their ids and partition counts."""

    @property
    @abstractmethod
    def topics(self) -> frozenset[str]:
        """Return the names of the topics that the members read."""

    @property
    @only_reads
    def named_topics(self) -> frozenset[str]:
        """Return the names of all topics that a describe response for this group mentions. For a
        streams group that includes its internal topics."""
        return self.topics

    @abstractmethod
    def update_epoch(self, topics: Topics) -> None:
        """Begin a new group epoch if anything has changed that calls for a new target
        assignment."""

    @abstractmethod
    def assign(self) -> Assignments | None:
        """Run the assignor, and return the partitions that each member should get in the current
        group epoch (KIP-848's target assignment). Return None to postpone the assignment."""

    @abstractmethod
    def claims(self, member: AssignedMember[S], partitions: Assignment) -> Set[object]:
        """Return the things that no other member may hold while `member` is assigned `partitions`.

        In a consumer group these are the partitions themselves. In a streams group they are active
        tasks and state directories. In a share group there are none.
        """

    @abstractmethod
    def assigned_as(
        self, partitions: Iterable[tuple[str, int]], id_of: TopicIdOf
    ) -> Iterable[tuple[Any, int]]:
        """Translate (topic name, partition) pairs into the form that assignments use: (topic id,
        partition) pairs, or tasks in a streams group."""

    @property
    @only_reads
    def state(self) -> str:
        """Return Kafka's name for the group's state, such as Stable or Reconciling."""
        if not self.members:
            return "Empty"
        if self._target_epoch < self._epoch.epoch:
            return "Assigning"
        reached = (self._target_epoch, MemberState.STABLE)
        positions = [member.position for member in self.members.values()]
        stable = all((each.epoch, each.state) == reached for each in positions)
        return "Stable" if stable else "Reconciling"

    def stand_ins(self, assigned: Assignment, target: Assignment) -> Mapping[Any, Any]:
        """Map parts of a member's `target` to what it holds in their place until it gets them.
        A stand-in may claim only what `assigned` claims already."""
        return {}

    def still_wanted(self, member: AssignedMember[S], target: Assignment) -> Assignment:
        """Return the part of an outdated `target` that fits the member's current subscription."""
        return target

    def encode_record(self, kind: KeyKind) -> bytes:
        """Encode the value of a record about the whole group. `kind` selects the record with the
        group epoch, or an additional one such as a streams group's topology."""
        return self.layout.encode_group_epoch(self._epoch)

    def on_record(self, kind: KeyKind, value: bytes) -> None:
        """Let a subclass read each of the group's records while the group is loaded from the
        log."""

    def on_subscription(self, member: AssignedMember[S], new: S) -> None:
        """Let a subclass react just before the member's subscription is replaced by `new`."""

    def on_position(self, member: AssignedMember[S], new: AssignmentPosition) -> None:
        """Let a subclass react just before the member's epoch, state or partitions change to
        `new`."""

    def on_removed(self, member: AssignedMember[S]) -> None:
        """Let a subclass react after the member has left the group or was replaced."""

    def on_erased(self) -> None:
        """Let a subclass clear its own state when the group is deleted."""

    # --- loading

    def restore(self, committed: Mapping[ConsumerKey, bytes], now_us: int) -> Self:
        """Fill a newly created group from its committed records. Every member starts a full
        session."""
        for _ in self.restore_in_steps(committed, now_us):
            pass
        return self

    def restore_in_steps(
        self, committed: Mapping[ConsumerKey, bytes], now_us: int
    ) -> Iterator[None]:
        """Like `restore`, but yield after each record and member, so that other work can run."""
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
            yield
        yield from self._load_positions(now_us, committed)
        # What was just loaded need not be written again. Only the leftovers of an interrupted
        # deletion stay marked as changed, so that the next write has their tombstones.
        self._unwritten = {key: None for key in committed if self._is_left_over(key)}
        for key in self._unwritten:
            self._topics.matches.pop(key.name, None)
        self._topics.subscribe(self.subscriptions())
        self._resubscribed = False

    def _is_left_over(self, key: ConsumerKey) -> bool:
        """Return whether a loaded record was left behind by an interrupted deletion: its member or
        group no longer exists, or no member subscribes to its regular expression."""
        if key.kind is KeyKind.PATTERN:
            return all(each.subscription.pattern != key.name for each in self.members.values())
        return key.name not in self.members if key.name else self.is_erased

    def _load_positions(
        self, now_us: int, committed: Mapping[ConsumerKey, bytes]
    ) -> Iterator[None]:
        """Load each member's current assignment.

        If the log ends in the middle of a change, two members' records may contain the same
        partition. The member with the lower epoch is loaded first and keeps it, because that member
        may still be reading it.
        """
        found = []
        for member in self.members.values():
            value = committed.get(self._key(self.layout.position, member.member_id))
            found.append((member, *(self.layout.decode_position(value) if value else NOWHERE)))
            yield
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
            yield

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
        """Add or update a member from a heartbeat that has passed validation. Then reconcile it
        (KIP-848): tell it to revoke partitions that it must give up, or give it those of its target
        assignment that are free.

        `member` is None for a new member. If `member` has another id than `member_id`, it is the
        previous incarnation of a static member, and is replaced.
        """
        same_id = self.members.get(member_id)
        if same_id is not None and same_id is not member:  # it rejoins under another's instance id
            self.remove(same_id, RebalanceCause.RESTARTED)
        cause = RebalanceCause.JOINED if member is None else RebalanceCause.SUBSCRIPTION
        if member is None:
            member = self._add(member_id)
        elif member.member_id != member_id or member.position.epoch == LEAVES_FOR_NOW:
            member = self._replace(now_us, member, member_id)
        former = None
        if not self._resubscribed and subscription.assignor != member.subscription.assignor:
            former = self.assignor
        self._set_subscription(member, subscription)
        if former is not None and former != self.assignor:
            self._resubscribed = True
        self._why = Rebalance(cause, member_id, subscription) if self._resubscribed else None
        self.update_epoch(topics)
        if self.assignment_wait_ms(now_us):
            self._trim_target(now_us, member)
        else:
            self._update_targets(now_us)
        self._reconcile(now_us, member, owned)
        self.extend_session(now_us, member)
        return member

    def _sender(self, request: MemberHeartbeat) -> AssignedMember[S] | None:
        """Return the member that sent the heartbeat, or the static member that the sender replaces.

        Return None for a new member. Raise KafkaError if the sender is unknown or fenced, or the
        group is full.
        """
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
        """Fence a member whose heartbeat has the wrong epoch.

        The previous epoch is accepted if the member owns only partitions that are still assigned to
        it: then it has merely missed the last response.
        """
        if request.epoch == position.epoch:
            return
        owned = request.owned
        is_known = owned is not None and owned <= position.assigned
        if request.epoch != position.previous_epoch or not is_known:
            text = f"the member's epoch is {position.epoch}, not {request.epoch}: it must rejoin"
            raise KafkaError(ErrorCode.FENCED_MEMBER_EPOCH, text)

    def check_capacity(self) -> None:
        """Raise GROUP_MAX_SIZE_REACHED if the group has no space for another member."""
        if len(self.members) >= self.settings.max_size:
            text = f"the group already has the maximum of {self.settings.max_size} members"
            raise KafkaError(ErrorCode.GROUP_MAX_SIZE_REACHED, text)

    def static_member(self, instance_id: str | None) -> AssignedMember[S] | None:
        """Return the static member with this instance id, or None."""
        return self._static.get(instance_id or "")

    def _holder(self, request: MemberHeartbeat) -> AssignedMember[S] | None:
        """Return the static member that has the request's instance id, or None. Raise KafkaError if
        the instance id belongs to a member other than the sender, and the sender may not take its
        place."""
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
        """Create the group without members, by beginning its first epoch. This does not count as a
        rebalance."""
        self._begin_epoch(0)
        self._begun = None

    def _begin_epoch(self, topics_hash: int, cause: RebalanceCause = RebalanceCause.TOPICS) -> None:
        """Begin a rebalance by raising the group epoch, so that a new target assignment will be
        computed.

        If the epoch is already ahead of the target assignment, it stays as it is. So all changes
        until the next assignment share one epoch, and are logged as one rebalance. The exception is
        the first member to join an empty group: it is always logged as a new rebalance, since the
        group may have been empty for long. `cause` is logged if no member caused the change.
        """
        why, self._why = self._why or Rebalance(cause), None
        is_first = why.cause is RebalanceCause.JOINED and len(self.members) == 1
        if self._epoch.epoch <= self._target_epoch or is_first:
            self._begun = why
        epoch = max(self._epoch.epoch, self._target_epoch + 1)
        if must_restart(epoch, is_empty=is_first or not self.members):
            self._restart_epochs()
            epoch = FIRST_EPOCH + 1 if self.members else FIRST_EPOCH
        self._epoch = GroupEpoch(epoch, topics_hash)
        self._change(self.layout.group)

    def _restart_epochs(self) -> None:
        """Give the first epoch to the target assignment and to all members, which fences them.

        Their heartbeats and commits still have the old epoch, so they are refused and must rejoin.
        A member keeps its partitions until it does so or its session expires, because it may still
        be reading them.
        """
        self._target_epoch = FIRST_EPOCH
        self._change(self.layout.target_epoch)
        for member_id, member in self.members.items():
            position = member.position
            if position.epoch != LEAVES_FOR_NOW:
                member.position = position._replace(epoch=FIRST_EPOCH, previous_epoch=FIRST_EPOCH)
                self._since[member_id] = dict.fromkeys(position.held, FIRST_EPOCH)
                self._change(self.layout.position, member_id)

    def take_rebalance(self) -> Rebalance | None:
        """Return the cause of the rebalance that has begun since the last call, so that it can be
        logged once. Return None if none has begun."""
        begun, self._begun = self._begun, None
        return begun

    def assignment_wait_ms(self, now_us: int) -> int:
        """Return for how long a due target assignment is still postponed, or else 0.

        All members that join within the assignment interval share one run of the assignor. Unless
        an interval is set, a group does not wait if it can afford a run for each of its members.
        """
        last = self._last_run
        if last is None or self._target_epoch == self._epoch.epoch:
            return 0
        interval_ms = self.settings.assignment_interval_ms(self.group_id)
        if interval_ms is None:
            is_small = self.size * (self.size + last.partitions) <= SMALL_GROUP_COST
            interval_ms = 0 if is_small else INTERVAL_MS
        return max(0, interval_ms - (now_us - last.at_us) // 1000)

    def _trim_target(self, now_us: int, member: AssignedMember[S]) -> None:
        """Take unsubscribed topics from a member at once, although the next assignment waits."""
        target = self.target(member)
        wanted = self.still_wanted(member, target)
        if wanted != target:
            self._targets[member.member_id] = wanted
            self._change(self.layout.target, member.member_id)
            if member.position.state is MemberState.STABLE:  # it would not be reconciled
                position = member.position._replace(state=MemberState.UNRELEASED_PARTITIONS)
                self._set_position(now_us, member, position)

    def _update_targets(self, now_us: int) -> None:
        found = None if self._target_epoch == self._epoch.epoch else self.assign()
        if found is None:
            return
        self._last_run = _AssignorRun(now_us, sum(map(len, found.values())))
        for member_id, target in found.items():
            if target != self._targets.get(member_id):
                self._targets[member_id] = target
                self._change(self.layout.target, member_id)
        self._target_epoch = self._epoch.epoch
        self._change(self.layout.target_epoch)

    @property
    @only_reads
    def assignor(self) -> str:
        """Return the name of the assignor that most members request, or the default one."""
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
            self.stand_ins,
        )
        if position is member.position:
            return
        if owned is None and member.may_overlook(position) and member.repetitions < REPETITIONS_MAX:
            member.repetitions += 1
        else:
            self._set_position(now_us, member, position)

    def heartbeat_interval_ms(self, waits_ms: Iterable[int]) -> int:
        """Return the interval for a member that has something to ask for after each of these
        times."""
        configured_ms = self.settings.times(self.group_id).heartbeat_interval_ms
        return min([configured_ms, *[max(each, WAITING_MS) for each in waits_ms]])

    # --- leaving

    def _leave(self, now_us: int, request: MemberHeartbeat) -> str:
        """Remove the sender from the group, and return its member id. Raise KafkaError if it is
        unknown or fenced.

        A static member that leaves temporarily (epoch -2) keeps its partitions until its session
        expires.
        """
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
        """Remove the members whose session has expired, or that have not revoked partitions within
        their rebalance timeout."""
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
        self, member_id: str, epoch: int, partitions: Iterable[tuple[str, int]], id_of: TopicIdOf
    ) -> ErrorCode:
        """Return NONE if a member with this epoch may commit offsets for these partitions, or else
        the error.

        An older epoch is accepted if the member has held all these partitions since that epoch,
        because it may not have learned the new one yet. For example, a member in epoch 7 that got a
        partition in epoch 5 may commit for it with epoch 5, 6 or 7. A client outside the group
        (epoch -1) may commit only while the group has no members.
        """
        if epoch < 0 and not self.members:
            return ErrorCode.NONE
        error = self.check_fetch(member_id, epoch)
        member = self.members.get(member_id)
        if error and member is not None and epoch < member.position.epoch:
            since = self._since[member_id]
            if all(epoch >= since.get(each, inf) for each in self.assigned_as(partitions, id_of)):
                return ErrorCode.NONE
        return error

    def check_fetch(self, member_id: str, epoch: int) -> ErrorCode:
        """Return NONE if this is the member's current epoch, so that it may fetch offsets, or else
        the error."""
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
        """Return the group epoch, which rises when the group needs a new target assignment."""
        return self._epoch.epoch

    @property
    @only_reads
    def target_epoch(self) -> int:
        """Return the group epoch for which the target assignment was computed. An empty group has
        nothing to assign, and counts as up to date."""
        return self._target_epoch if self.members else self.epoch

    @property
    @only_reads
    def size(self) -> int:
        """Return the number of members."""
        return len(self.members)

    @only_reads
    def target(self, member: AssignedMember[S]) -> Assignment:
        """Return the partitions that the latest target assignment gives to the member."""
        return self._targets.get(member.member_id, NOTHING)

    def waits(self, member: AssignedMember[S]) -> bool:
        """Return whether other members still hold partitions of this member's target assignment."""
        missing = self.target(member) - member.position.assigned
        return bool(self._taken(member, missing))

    def erase(self) -> None:
        """Remove all members, and mark all records of the group for deletion. A member that joins
        later revives the group."""
        for member in list(self.members.values()):
            self.remove(member, RebalanceCause.LEFT)
        self._epoch, self._target_epoch, self._begun = GroupEpoch(), 0, None
        for kind in (self.layout.group, self.layout.target_epoch, *self.outer_records):
            self._change(kind)
        self.on_erased()

    @property
    def is_erased(self) -> bool:
        """Return whether the group is deleted or was never created, so that `__consumer_offsets`
        has no records of it once any pending tombstones are committed."""
        return not self._epoch.epoch

    # --- records

    def changes(self) -> list[StateChange]:
        """Return the records that have changed since the last call, in the order in which they must
        be written."""
        self.has_lost_members = False
        changed, self._unwritten = self._unwritten, {}
        return [StateChange(key, self._value(key)) for key in sorted(changed, key=self._place)]

    def _place(self, key: ConsumerKey) -> int:
        """Return the sort key that orders a group's changed records within one write to the log.

        A write may span several batches, and a failover may keep only the first ones. In this
        order, every prefix can be loaded:

            key  record                           why
            -1   additional records (a topology)  they must exist whenever the group does
             0   group epoch                      it must precede its target assignment
             1   members, target assignments
             2   epoch of the target assignment   it declares that assignment complete
             3   tombstone of the group           the group must outlive its members
             4   tombstones of additional records
        """
        if key.kind in self.outer_records:
            return -1 if self._epoch.epoch else 4
        if key.kind is self.layout.group:
            return 0 if self._epoch.epoch else 3
        return 2 if key.kind is self.layout.target_epoch else 1

    def write_again(self, changes: list[StateChange]) -> None:
        """Mark the records of a failed write as changed again. The next call of `changes` returns
        them with the values that they have by then."""
        self._unwritten = dict.fromkeys([*[key for key, _ in changes], *self._unwritten])

    @property
    def has_changes(self) -> bool:
        return bool(self._unwritten)

    def _key(self, kind: KeyKind, name: str = "") -> ConsumerKey:
        return ConsumerKey(self.group_id, kind, name)

    def _change(self, kind: KeyKind, name: str = "") -> None:
        self._unwritten[self._key(kind, name)] = None

    def _value(self, key: ConsumerKey) -> bytes | None:
        """Encode the value to write to `__consumer_offsets` under `key`, from the group's current
        state in memory. Return None if a tombstone must be written instead."""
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
        """Remove the member and begin a new group epoch, in which the others get its partitions."""
        self._drop(member)
        if not self.members:
            self._last_run = None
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
        """Replace a static member that has restarted by one with the new member id, which inherits
        its partitions without a rebalance."""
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
        """Handle a member's change of subscription from the regular expression `old` to `new`. If
        no member uses `old` any more, delete the stored list of topics that match it."""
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
        """Record that the member now holds `partitions`, so that no other member is given them
        (unless this kind of group shares partitions). Release those that it held before and no
        longer does, so that other members can get them."""
        before, now = self.claims(member, member.position.held), self.claims(member, partitions)
        for claim in before - now:
            del self._owners[claim]
        for claim in now - before:
            self._owners[claim] = member.member_id

    def _taken(self, member: AssignedMember[S], partitions: Assignment) -> Assignment:
        """Return those of `partitions` that the member cannot have yet, because other members still
        hold them."""
        owners, me = self._owners, member.member_id
        held = {claim for claim in self.claims(member, partitions) if owners.get(claim, me) != me}
        if not held:
            return NOTHING
        return frozenset(
            [one for one in partitions if held & self.claims(member, frozenset([one]))]
        )

    def extend_session(self, now_us: int, member: AssignedMember[S]) -> None:
        """Restart the member's session timeout."""
        classic = member.subscription.classic
        times = self.settings.times(self.group_id) if classic is None else classic
        timeout_ms = times.session_timeout_ms
        member.session_end_us = now_us + 1000 * timeout_ms
        self.wake(member.session_end_us)

    def wake(self, at_us: int) -> None:
        """Make sure that the group's timeouts are checked (by `tick`) no later than `at_us`, by
        moving the group's `deadline` earlier if necessary."""
        if self.deadline is None or at_us < self.deadline:
            self.deadline = at_us


def _unknown(member_id: str) -> KafkaError:
    return KafkaError(ErrorCode.UNKNOWN_MEMBER_ID, f"the group has no member {member_id}")
