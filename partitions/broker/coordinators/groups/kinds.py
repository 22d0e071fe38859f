"""Wraps all kinds of groups (classic, consumer, share and streams) in one interface for the group
coordinator.

Each group is a pure state machine. Its wrapper, a `CoordinatedGroup`, passes in the time, writes
the group's records to `__consumer_offsets`, and delivers its responses. An empty group can be
replaced when a member of another kind joins, and classic and consumer groups can be converted into
each other with their members.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Generator, Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, ClassVar, Protocol, Self

from partitions.broker.coordinators.groups.assigned.group import (
    MEMBER_BYTES,
    AssignedGroup,
    TopicIdOf,
)
from partitions.broker.coordinators.groups.assigned.records import ConsumerKey, KeyKind
from partitions.broker.coordinators.groups.assigned.requests import (
    JOINS,
    LEAVES,
    LEAVES_FOR_NOW,
    HeartbeatAnswer,
    MemberHeartbeat,
    Topics,
)
from partitions.broker.coordinators.groups.classic.consumer_metadata import CONSUMER
from partitions.broker.coordinators.groups.classic.group import ClassicGroup
from partitions.broker.coordinators.groups.classic.members import size_of
from partitions.broker.coordinators.groups.classic.messages import (
    ClassicGroupState,
    GroupSnapshot,
    HeartbeatRequest,
    JoinAnswer,
    JoinRequest,
    LeaveRequest,
    Persist,
    Requester,
    SyncAnswer,
    SyncRequest,
    Ticket,
)
from partitions.broker.coordinators.groups.consumer import classic_members
from partitions.broker.coordinators.groups.consumer.group import ConsumerGroup
from partitions.broker.coordinators.groups.offsets import (
    CommittedGroup,
    OffsetCommitter,
    TopicPartition,
)
from partitions.broker.coordinators.groups.rebalances import Rebalance, RebalanceCause, RebalanceLog
from partitions.broker.coordinators.groups.records import (
    GroupKey,
    GroupValue,
    Key,
    decode_group,
    encode_group,
)
from partitions.broker.coordinators.groups.settings import CoordinatorSettings
from partitions.broker.coordinators.groups.share.group import ShareGroup
from partitions.broker.coordinators.groups.share.records import SHARE_KINDS
from partitions.broker.coordinators.groups.streams.group import StreamsGroup
from partitions.broker.coordinators.groups.streams.records import STREAMS_KINDS
from partitions.broker.coordinators.groups.streams.requests import (
    NO_OFFSETS,
    StreamsAnswer,
    StreamsHeartbeat,
)
from partitions.broker.coordinators.runtime.state import Done, StateChange
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.only_reads import only_reads
from raftlog.seams import Reactor

REFUSAL_PAUSE_US = 500_000
"""Members of a classic group learn this much later that its record was refused, as on a full disk.
They rejoin at once, so the group would otherwise rebalance without a pause."""

RETRY_US = 1_000_000
"""If a group's records could not be appended to `__consumer_offsets`, the write is retried after
this time."""


class Host(Protocol):
    """What a group needs of its coordinator."""

    reactor: Reactor
    settings: Callable[[], CoordinatorSettings]
    name_of: classic_members.TopicName
    knows_topics: bool
    id_of: TopicIdOf
    rebalance_log: RebalanceLog

    def get[G: CoordinatedGroup](self, group_id: str, kind: type[G]) -> G | None:
        """Return the group with this id if it is of the given kind, or else None."""

    def changed(self, group: CoordinatedGroup, retry_us: int | None = None) -> None:
        """Register a changed group as live, or remove it if it is `gone`.

        Also schedule `group.tick` for the group's next timeout, and for `retry_us` if given.
        """

    def submit(self, changes: list[StateChange], done: Done = ...) -> None:
        """Append records to `__consumer_offsets`, and call `done` later with the outcome."""

    def may_write(self, size: int) -> bool:
        """Return whether a group may write a record of `size` bytes to `__consumer_offsets`: it
        must not be too large for that topic, or for the space left in the coordinator's
        partition."""

    def may_hold(self, size: int) -> bool:
        """Return whether `size` more bytes fit under this broker's limit on the memory that the
        members of all groups take together."""


class Machine(Protocol):
    """The state machines of all kinds of groups implement this interface."""

    group_id: str

    @property
    def size(self) -> int:
        """Return the number of members."""

    @property
    def topics(self) -> frozenset[str] | None:
        """Return the topics that the members read, or None if that is unknown and could be any
        topic."""

    @property
    def held_bytes(self) -> int:
        """Estimate the memory that the group's members take."""

    @property
    def deadline(self) -> int | None:
        """Return when `tick` must be called next, or None if there is no deadline."""

    def tick(self, now_us: int) -> None:
        """Act on the timeouts that have expired, such as members' sessions."""

    def take_rebalance(self) -> Rebalance | None:
        """Return the cause of the rebalance that has begun since the last call, so that it can be
        logged once. Return None if none has begun."""


class CoordinatedGroup(ABC):
    """Connects the state machine of one group to its coordinator.

    By default it refuses the classic protocol's requests, such as JoinGroup; kinds that serve them
    override those methods.
    """

    name: ClassVar[str]
    """Clients see this name as the group's type, for example in ListGroups."""
    has_offsets: ClassVar[bool] = True
    machine: Machine
    key: Key
    """The group exists as long as the log has a record with this key."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._now_us = host.reactor.now_us
        self.rebalances = 0
        self.had_members = False
        """Whether the group had members at the last call of `Host.changed`."""

    @property
    @abstractmethod
    def state(self) -> str:
        """Return Kafka's name for the group's state, such as Stable or Empty."""

    @property
    @only_reads
    def protocol_type(self) -> str:
        return self.name

    @property
    @abstractmethod
    @only_reads
    def gone(self) -> bool:
        """Return whether nothing is left of the group except perhaps its offsets, so that the
        coordinator can drop it."""

    @property
    def gives_way(self) -> bool:
        """Return whether a classic JoinGroup request may discard this group, and create a classic
        group with the same id in its place."""
        return False

    def settle(self) -> None:
        """Act on the results of the latest call to the group's state machine: log any rebalance
        that has begun, and let the coordinator update its timers and its table of groups.
        Subclasses also send responses and write records here."""
        self._log_rebalance()
        self._host.changed(self)

    def _log_rebalance(self) -> None:
        machine = self.machine
        if (begun := machine.take_rebalance()) is not None:
            self.rebalances += not begun.is_under_way
            self._host.rebalance_log.write(machine.group_id, self.name, machine.size, begun)

    def tick(self, passed_us: int) -> None:
        """Expire the group's timeouts, such as members' sessions, if the earliest one was due at or
        before the time `passed_us`."""
        deadline = self.machine.deadline
        if deadline is not None and deadline <= passed_us:
            self.machine.tick(self._now_us())
        self.settle()

    def drop(self, error: ErrorCode) -> None:
        """Answer the group's pending JoinGroup and SyncGroup requests with `error`, because the
        coordinator is discarding the group."""

    @abstractmethod
    def delete(self) -> ErrorCode:
        """Begin to delete the group's own records, but not its offsets. Return NON_EMPTY_GROUP if
        it has members."""

    @abstractmethod
    def expire(self) -> None:
        """Delete the group from `__consumer_offsets` if no member uses it any more. The coordinator
        calls this periodically, and only for groups without committed offsets."""

    @abstractmethod
    def check_commit(
        self, sender: OffsetCommitter, partitions: Iterable[TopicPartition], *, transactional: bool
    ) -> ErrorCode:
        """Return NONE if the sender may commit offsets for these partitions, or else the error."""

    @only_reads
    def check_fetch(self, member_id: str, epoch: int) -> ErrorCode:
        """Return NONE if this member may fetch offsets. Classic groups allow every fetch, because
        their members do not identify themselves in it."""
        return ErrorCode.NONE

    @only_reads
    def has_epoch(self, member_id: str) -> bool:
        """Return whether this member commits offsets with a member epoch (KIP-848) rather than a
        generation."""
        return False

    def join(
        self, ticket: Requester[JoinAnswer], request: JoinRequest, topics: Topics
    ) -> ErrorCode:
        """Handle a JoinGroup. Return an error to refuse it at once; after NONE, `ticket` gets the
        response now or later."""
        return ErrorCode.INCONSISTENT_GROUP_PROTOCOL

    def sync(self, ticket: Requester[SyncAnswer], request: SyncRequest) -> ErrorCode:
        """Handle a SyncGroup. Return an error to refuse it at once; after NONE, `ticket` gets the
        response now or later."""
        return ErrorCode.UNKNOWN_MEMBER_ID

    def forget(self, ticket: Ticket) -> None:
        """Abandon the pending JoinGroup or SyncGroup `ticket`, whose client has disconnected."""

    def heartbeat(self, request: HeartbeatRequest) -> ErrorCode:
        return ErrorCode.UNKNOWN_MEMBER_ID

    def leave(self, requests: Sequence[LeaveRequest]) -> list[ErrorCode]:
        """Handle a LeaveGroup request, and return an error code for each member in it."""
        return [ErrorCode.UNKNOWN_MEMBER_ID] * len(requests)


class Classic(CoordinatedGroup):
    """A classic group. Its members are written to the log only once they have assignments."""

    name = "classic"
    machine: ClassicGroup

    def __init__(self, host: Host, group_id: str, snapshot: GroupSnapshot | None = None) -> None:
        super().__init__(host)
        self.key = GroupKey(group_id)
        settings = host.settings().groups
        if snapshot is None:
            self.machine = ClassicGroup(group_id, settings)
        else:
            self.machine = ClassicGroup.restored(group_id, settings, snapshot, self._now_us())

    @property
    @only_reads
    def state(self) -> str:
        return self.machine.state.value

    @property
    @only_reads
    def protocol_type(self) -> str:
        return self.machine.protocol_type or ""

    @property
    @only_reads
    def gone(self) -> bool:
        return self.machine.gone or (self.machine.idle and self.machine.snapshot() is None)

    def settle(self, pause_us: int = 0) -> None:
        """Send the JoinGroup and SyncGroup responses that the group's state machine has queued,
        after `pause_us`, and write the records that it has queued."""
        persists = []
        for effect in self.machine.effects():
            if isinstance(effect, Persist):
                persists.append(effect)
            elif pause_us:
                answer = partial(effect.ticket.answered, effect)
                self._host.reactor.call_at(self._now_us() + pause_us, answer)
            else:
                effect.ticket.answered(effect)
        for persist in persists:
            self._persist(persist)
        super().settle()

    def _persist(self, persist: Persist) -> None:
        def done(error: ErrorCode) -> None:
            self.machine.persisted(self._now_us(), persist.token, error)
            self.settle(REFUSAL_PAUSE_US if error else 0)

        change = self.record(persist.snapshot)
        if change.value is None or self._host.may_write(len(change.value)):
            self._host.submit([change], done)
        else:
            machine = self.machine
            self._host.rebalance_log.too_large(machine.group_id, machine.size, len(change.value))
            self._host.reactor.call_soon(partial(done, ErrorCode.MESSAGE_TOO_LARGE))

    def record(self, snapshot: GroupSnapshot | None) -> StateChange:
        """Encode `snapshot` as the group's record, or as its tombstone if it is None."""
        now_ms = self._host.reactor.wall_ms()
        return StateChange(self.key, snapshot and encode_group(GroupValue(snapshot, now_ms)))

    def drop(self, error: ErrorCode) -> None:
        self.machine.drop(error)
        self.settle()

    def delete(self) -> ErrorCode:
        error = self.machine.delete()
        self.settle()
        return error

    def expire(self) -> None:
        if self.machine.idle and self.machine.snapshot() is not None:
            self.delete()

    def check_commit(
        self, sender: OffsetCommitter, partitions: Iterable[TopicPartition], *, transactional: bool
    ) -> ErrorCode:
        error = self.machine.check_commit(self._now_us(), *sender, transactional=transactional)
        self.settle()
        return error

    def join(
        self, ticket: Requester[JoinAnswer], request: JoinRequest, topics: Topics
    ) -> ErrorCode:
        if not self._host.may_hold(size_of(request.protocols)):
            return ErrorCode.GROUP_MAX_SIZE_REACHED
        self.machine.join(self._now_us(), ticket, request)
        self.settle()
        return ErrorCode.NONE

    def sync(self, ticket: Requester[SyncAnswer], request: SyncRequest) -> ErrorCode:
        if not self._host.may_hold(sum(map(len, (request.assignments or {}).values()))):
            return ErrorCode.GROUP_MAX_SIZE_REACHED
        self.machine.sync(self._now_us(), ticket, request)
        self.settle()
        return ErrorCode.NONE

    def forget(self, ticket: Ticket) -> None:
        self.machine.forget(self._now_us(), ticket)
        self.settle()

    def heartbeat(self, request: HeartbeatRequest) -> ErrorCode:
        error = self.machine.heartbeat(self._now_us(), request)
        self.settle()
        return error

    def leave(self, requests: Sequence[LeaveRequest]) -> list[ErrorCode]:
        errors = self.machine.leave(self._now_us(), requests)
        self.settle()
        return errors


class Assigned[R: MemberHeartbeat, A: HeartbeatAnswer](CoordinatedGroup):
    """A consumer, share or streams group, whose partitions the broker assigns.

    When the group is deleted, the coordinator forgets it at once, but this object keeps retrying
    the write of its tombstones until they are committed.
    """

    machine: AssignedGroup[Any, R, A]

    def __init__(self, host: Host, group_id: str) -> None:
        super().__init__(host)
        self.machine = self.new_machine(group_id, host.settings())
        self.key = ConsumerKey(group_id, self.machine.layout.group)
        self._writes = 0
        """The number of appends that are neither committed nor refused yet."""
        self._former: Classic | None = None
        """The classic group that this one replaces, whose record the first write deletes."""

    @abstractmethod
    def new_machine(self, group_id: str, settings: CoordinatorSettings) -> AssignedGroup[Any, R, A]:
        """Create the state machine of an empty group of this kind."""

    def succeed(self, former: CoordinatedGroup, topics: Topics) -> None:
        """Prepare this new group to replace `former`, an existing group of another kind with the
        same id. Raise KafkaError if that is not allowed: only a classic group can be replaced this
        way."""
        if not isinstance(former, Classic):
            raise self.missing(former.machine.group_id)
        if not former.machine.idle:
            self.take_members(former.machine, topics)
        self._former = former

    def take_members(self, former: ClassicGroup, topics: Topics) -> None:
        """Take over the members of a classic group, or raise KafkaError. Only consumer groups can
        take them over."""
        text = f"{former.group_id} is a classic group: its members must leave or time out first"
        again = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS  # the last one has just left
        raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND if former.size else again, text)

    @classmethod
    @only_reads
    def missing(cls, group_id: str) -> KafkaError:
        return KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"there is no {cls.name} group {group_id}")

    @property
    @only_reads
    def state(self) -> str:
        return self.machine.state

    @property
    @only_reads
    def gone(self) -> bool:
        return self.machine.is_erased

    @property
    def gives_way(self) -> bool:
        """Return whether the group has no members, so that it may expire, or a group of another
        kind may take over its id. For a share group this is always false, because it has state in
        `__share_group_state`."""
        return self.has_offsets and not self.machine.members

    def group_heartbeat(
        self, request: R, topics: Topics, answered: Callable[[A | ErrorCode], None]
    ) -> A | None:
        """Handle a heartbeat, and return the response if the group has no uncommitted changes.

        Otherwise return None, and call `answered` when they are committed, so that no member acts
        on an assignment that a failover could lose. Raise KafkaError to refuse the heartbeat.
        """
        if request.epoch in (LEAVES, LEAVES_FOR_NOW):
            answer = self.machine.leave(self._now_us(), request)
        else:
            self._check_memory(request.size + MEMBER_BYTES * (request.epoch == JOINS))
            answer = self.machine.heartbeat(self._now_us(), request, topics)
        if self.machine.has_changes or self._writes:
            self.write(lambda error: answered(error or answer))
            return None
        self.settle()
        return answer

    def _check_memory(self, size: int) -> None:
        if size and not self._host.may_hold(size):
            text = "the members of all groups take too much memory"
            raise KafkaError(ErrorCode.GROUP_MAX_SIZE_REACHED, text)

    def write(self, done: Done = lambda error: None) -> None:
        """Append the group's changed records to `__consumer_offsets`, and call `done` with the
        outcome. If the append fails, the records are written again later."""
        changes, former, self._former = self.machine.changes(), self._former, None

        def written(error: ErrorCode) -> None:
            self._writes -= 1
            if error is not ErrorCode.NONE:
                self._write_again(changes).settle()
            done(error)

        self._writes += 1
        replaced = [former.record(None)] if former and former.machine.snapshot() else []
        self._host.submit([*replaced, *changes], written)
        self.settle()
        if former is not None:
            former.drop(ErrorCode.REBALANCE_IN_PROGRESS)

    def _write_again(self, changes: list[StateChange]) -> Self:
        """Mark the records of a failed write to be written again, and return the group object that
        must write them.

        That is normally this group. But if it was deleted and a new group with the same id has been
        created meanwhile, the new group writes its own values for these keys. Otherwise the old
        group's tombstones would delete the new group.
        """
        group = self._host.get(self.machine.group_id, type(self)) or self
        group.machine.write_again(changes)
        return group

    def settle(self) -> None:
        self._log_rebalance()
        self._host.changed(self, self._now_us() + RETRY_US if self.machine.has_changes else None)

    def tick(self, passed_us: int) -> None:
        super().tick(passed_us)
        if self.machine.has_changes:
            group = self._write_again(self.machine.changes()) if self.gone else self
            group.write()

    def delete(self) -> ErrorCode:
        if self.machine.members:
            return ErrorCode.NON_EMPTY_GROUP
        self.machine.erase()
        self.write()
        return ErrorCode.NONE

    def expire(self) -> None:
        if self.gives_way:
            self.delete()

    def check_commit(
        self, sender: OffsetCommitter, partitions: Iterable[TopicPartition], *, transactional: bool
    ) -> ErrorCode:
        if not self.has_offsets:
            return ErrorCode.GROUP_ID_NOT_FOUND
        if transactional and sender == OffsetCommitter():
            return ErrorCode.NONE  # producers need not say for which member they commit
        error = self.machine.check_commit(
            sender.member_id, sender.generation, partitions, self._host.id_of
        )
        is_stale = transactional and error is ErrorCode.STALE_MEMBER_EPOCH
        return ErrorCode.ILLEGAL_GENERATION if is_stale else error

    @only_reads
    def check_fetch(self, member_id: str, epoch: int) -> ErrorCode:
        return self.machine.check_fetch(member_id, epoch)

    @only_reads
    def has_epoch(self, member_id: str) -> bool:
        member = self.machine.members.get(member_id)
        return self.has_offsets and member is not None and member.subscription.classic is None


class ConsumerGroupKind(Assigned[MemberHeartbeat, HeartbeatAnswer]):
    """A KIP-848 consumer group. During a migration it also serves classic members."""

    name = CONSUMER
    machine: ConsumerGroup

    def new_machine(self, group_id: str, settings: CoordinatorSettings) -> ConsumerGroup:
        return ConsumerGroup(group_id, settings.consumer_groups)

    def take_members(self, former: ClassicGroup, topics: Topics) -> None:
        group_id, settings, generation = former.group_id, self.machine.settings, former.snapshot()
        fits = former.protocol_type == CONSUMER and former.size <= settings.max_size
        if not (settings.may_upgrade and fits):
            text = f"{group_id} is a classic group, and cannot become a consumer group: "
            text += "check its protocol type, group.consumer.migration.policy "
            text += "and group.consumer.max.size"
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, text)
        if former.state is not ClassicGroupState.STABLE or generation is None:
            text = f"{group_id} is a classic group that is rebalancing"
            raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, text)
        self.machine = classic_members.upgrade(
            group_id, settings, generation, former.protocols, topics, self._now_us()
        )

    def write(self, done: Done = lambda error: None) -> None:
        """Append the group's changed records to `__consumer_offsets`. If only members of the
        classic protocol remain, convert the group to a classic group, provided that
        group.consumer.migration.policy allows it."""
        generation = None
        if self.machine.has_lost_members and self.machine.settings.may_downgrade:
            generation = classic_members.downgrade(self.machine, self._host.name_of)
        why = Rebalance(RebalanceCause.CONVERTED)
        if generation is not None:
            why = self.machine.take_rebalance() or why
            self.machine.erase()
        super().write(done)
        if generation is not None:
            successor = Classic(self._host, self.machine.group_id, generation)
            # Without a leader, the record makes the next coordinator rebalance too.
            self._host.submit([successor.record(replace(generation, leader=None))])
            successor.machine.rebalance(self._now_us(), why)
            successor.settle()

    def join(
        self, ticket: Requester[JoinAnswer], request: JoinRequest, topics: Topics
    ) -> ErrorCode:
        """Handle a JoinGroup request from a member that uses the classic protocol in this KIP-848
        group. `ticket` gets the response once the group's changed records are committed. A refusal
        is returned as an error code, or raised as KafkaError."""
        if not self._host.may_write(size_of(request.protocols)):
            return ErrorCode.POLICY_VIOLATION
        self._check_memory(MEMBER_BYTES + size_of(request.protocols))
        answer = classic_members.join(self.machine, self._now_us(), ticket, request, topics)

        def done(error: ErrorCode) -> None:
            ticket.answered(JoinAnswer(ticket, error, answer.member_id) if error else answer)

        if self.machine.has_changes:
            self.write(done)
        else:
            done(ErrorCode.NONE)
        return ErrorCode.NONE

    def sync(self, ticket: Requester[SyncAnswer], request: SyncRequest) -> ErrorCode:
        now_us, name_of = self._now_us(), self._host.name_of
        ticket.answered(classic_members.sync(self.machine, now_us, ticket, request, name_of))
        return ErrorCode.NONE

    def heartbeat(self, request: HeartbeatRequest) -> ErrorCode:
        error = classic_members.heartbeat(self.machine, self._now_us(), request)
        self.settle()
        return error

    def leave(self, requests: Sequence[LeaveRequest]) -> list[ErrorCode]:
        errors = [classic_members.leave(self.machine, request) for request in requests]
        if self.machine.has_changes:
            self.write()
        return errors


class ShareGroupKind(Assigned[MemberHeartbeat, HeartbeatAnswer]):
    name = "share"
    has_offsets = False
    machine: ShareGroup

    def new_machine(self, group_id: str, settings: CoordinatorSettings) -> ShareGroup:
        return ShareGroup(group_id, settings.share_groups)

    def expire(self) -> None:
        """Forget deleted topics. The share group itself never expires."""
        if self._host.knows_topics:
            topic_ids, name_of = self.machine.first_sizes, self._host.name_of
            self.machine.forget_topics([each for each in topic_ids if name_of(each) is None])
            self.settle()

    def succeed(self, former: CoordinatedGroup, topics: Topics) -> None:
        """Refuse to replace any other group by a share group, even an empty one, because that group
        may have offsets."""
        text = f"{former.machine.group_id} is not a share group"
        text += f": a {former.name} group has this name until it is deleted"
        raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, text)


class StreamsGroupKind(Assigned[StreamsHeartbeat, StreamsAnswer]):
    name = "streams"
    machine: StreamsGroup

    def new_machine(self, group_id: str, settings: CoordinatorSettings) -> StreamsGroup:
        return StreamsGroup(group_id, settings.streams_groups)

    def group_heartbeat(
        self,
        request: StreamsHeartbeat,
        topics: Topics,
        answered: Callable[[StreamsAnswer | ErrorCode], None],
    ) -> StreamsAnswer | None:
        if not self._host.may_hold(request.offsets.size):
            request = replace(request, offsets=NO_OFFSETS)  # the group works without them
        return super().group_heartbeat(request, topics, answered)


ASSIGNED_KINDS = (ConsumerGroupKind, ShareGroupKind, StreamsGroupKind)
_KIND_OF: dict[KeyKind, type[Assigned[Any, Any]]] = {
    **dict.fromkeys(KeyKind, ConsumerGroupKind),
    **dict.fromkeys(SHARE_KINDS, ShareGroupKind),
    **dict.fromkeys(STREAMS_KINDS, StreamsGroupKind),
}


def restore(
    host: Host, group_id: str, committed: CommittedGroup
) -> Generator[None, None, list[CoordinatedGroup]]:
    """Rebuild the group with this id from its committed records, when a coordinator loads its log.
    The generator yields wherever other work may run.

    The result is a list, because the log may have records of several kinds of group under one id if
    a conversion was only partly written. Then the most recently written consumer, share or streams
    group with members survives. The classic group survives only if none of those does. The other
    consumer, share and streams groups are marked as deleted, and returned too, because they must
    still write their tombstones.
    """
    by_kind: dict[type[Assigned[Any, Any]], dict[ConsumerKey, bytes]] = {
        _KIND_OF[key.kind]: {} for key in reversed(committed.consumer)
    }
    for key, value in committed.consumer.items():
        by_kind[_KIND_OF[key.kind]][key] = value
    is_mixed = committed.members is not None or len(by_kind) > 1
    groups: list[CoordinatedGroup] = []
    for kind, own in by_kind.items():
        group = kind(host, group_id)
        machine = group.machine
        yield from machine.restore_in_steps(own, host.reactor.now_us())
        is_late = group.gone or not all(each.gone for each in groups)
        if is_late if machine.members else is_mixed:
            machine.erase()
        groups.append(group)
    if committed.members is not None and all(each.gone for each in groups):
        groups.append(Classic(host, group_id, decode_group(committed.members).snapshot))
    return groups
