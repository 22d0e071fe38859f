"""The groups of one partition of `__consumer_offsets`, for one confirmed leader epoch.

Committed records are in `CommittedGroups`. The members of classic groups, which are only partly in
the log, are in a `ClassicGroup` per group. A group without members and without a record of its own
needs no such object: it is created on request and dropped when it is idle. Groups of the protocol
`consumer` are in `ConsumerGroups`, and so are share and streams groups. An empty group of one kind
becomes one of another when such a member joins.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from itertools import chain

import structlog

from partitions.coordinators.groups import offset_deletion, records
from partitions.coordinators.groups.assigned.requests import (
    JOINS,
    Heartbeat,
    HeartbeatAnswer,
    Topics,
)
from partitions.coordinators.groups.assigned_groups import AssignedGroups
from partitions.coordinators.groups.classic.consumer_metadata import CONSUMER
from partitions.coordinators.groups.classic.group import ClassicGroup
from partitions.coordinators.groups.classic.members import size_of
from partitions.coordinators.groups.classic.messages import (
    GroupDescription,
    GroupSnapshot,
    GroupState,
    HeartbeatRequest,
    JoinRequest,
    LeaveRequest,
    Persist,
    SyncRequest,
)
from partitions.coordinators.groups.clients import Member, Requester
from partitions.coordinators.groups.consumer import classic_members
from partitions.coordinators.groups.consumer.classic_members import TopicName
from partitions.coordinators.groups.consumer.group import ConsumerGroup
from partitions.coordinators.groups.consumer.groups import Answered, ConsumerGroups
from partitions.coordinators.groups.consumer.records import ConsumerKey
from partitions.coordinators.groups.member_memory import HeldMemory, MemberMemory
from partitions.coordinators.groups.offsets import CommittedGroups, TopicPartition, expired
from partitions.coordinators.groups.records import (
    CommittedOffset,
    GroupKey,
    GroupValue,
    OffsetKey,
    decode_group,
    encode_group,
)
from partitions.coordinators.groups.settings import CoordinatorSettings
from partitions.coordinators.groups.share.group import ShareGroup
from partitions.coordinators.groups.streams.group import StreamsGroup
from partitions.coordinators.runtime.coordinator import PartitionCoordinator, State
from partitions.coordinators.runtime.open_changes import NO_PRODUCER, Producer
from partitions.coordinators.runtime.state import Change, Done
from partitions.errors import ErrorCode, KafkaError
from partitions.replicas.interface import Replica
from raftlog.deadlines import Deadlines
from raftlog.seams import Reactor
from raftlog.time_slices import slices

log = structlog.get_logger()

GROUPS_MAX = 20_000
"""Approximate limit of groups in one partition; further ones are refused."""
PAUSED_US = 500_000
"""A deadline that is noticed later means that the process was paused: requests are read first."""
SLICE_GROUPS = 50
"""Groups whose members are decoded per time slice."""
LARGE_BYTES = 64 * 1024
LIVE_BYTES_MAX = 64 * 1024 * 1024
"""Limit of committed records in one partition; above it, new offsets of a group are refused."""


class Coordinator(PartitionCoordinator):
    """The groups of one partition."""

    def __init__(
        self,
        replica: Replica,
        reactor: Reactor,
        settings: Callable[[], CoordinatorSettings],
        held: MemberMemory,
        later: Callable[[Callable[[], None]], None],
        name_of: TopicName,
    ) -> None:
        self._committed = CommittedGroups()
        super().__init__(replica, reactor, records, self._committed.apply, later)
        self.knows_topics = False
        """Has `know_topics` been called?"""
        self._settings = settings
        self._groups: dict[str, ClassicGroup] = {}
        self._held = HeldMemory(held)
        self._emptied: dict[str, None] = {}
        """Groups whose last offset was deleted by a client, or with its topic. They exist until the
        next `expire`, so that clients can still delete them."""
        self._timers = Deadlines(reactor, self._look, PAUSED_US)
        make = partial(
            ConsumerGroups, reactor, self._held, self._submit, name_of=name_of, late_us=PAUSED_US
        )
        self.assigned = AssignedGroups(make, settings)
        """Those whose partitions the broker assigns."""
        self.consumer_groups = self.assigned.consumer
        self.consumer_groups.on_downgrade = self._downgraded
        self.share_groups, self.streams_groups = self.assigned.share, self.assigned.streams
        self._full = False
        self._start()

    # --- life cycle

    def _restore(self) -> Iterator[None]:
        for some in slices(list(self._committed.groups.items()), SLICE_GROUPS):
            for group_id, committed in some:
                self.assigned.restore(group_id, committed)
                if committed.members is not None and self.assigned.get(group_id) is None:
                    self._restore_group(group_id, decode_group(committed.members).snapshot)
            yield

    def _restore_group(self, group_id: str, snapshot: GroupSnapshot) -> None:
        settings, now = self._settings().groups, self._reactor.now_us()
        self._groups[group_id] = ClassicGroup.restored(group_id, settings, snapshot, now)

    def _activate(self) -> None:
        for group in list(self._groups.values()):
            self._after(group)
        self.assigned.start()

    def _drop(self) -> None:
        self._timers.clear()
        groups, self._groups = self._groups, {}
        for group in groups.values():
            group.drop(ErrorCode.NOT_COORDINATOR)
            self._answer(group)
        self.assigned.close()
        self._held.clear()

    # --- groups

    def __len__(self) -> int:
        return len(dict.fromkeys(self.ids()))

    def ids(self) -> Iterator[str]:
        """The ids of all groups, without duplicates."""
        known = (self._groups, self._committed.groups, self._emptied, self.assigned)
        yield from dict.fromkeys(chain.from_iterable(known))

    def members(self, group_id: str) -> int:
        """Current number of members of the group."""
        assigned = self.assigned.get(group_id)
        if assigned is not None:
            return len(assigned.members)
        group = self._groups.get(group_id)
        return 0 if group is None else group.size

    def _find(self, group_id: str) -> ClassicGroup | None:
        """The state machine of a classic group, if the group exists."""
        if self.assigned.get(group_id) is not None:
            return None
        group = self._groups.get(group_id)
        if group is None and (group_id in self._committed.groups or group_id in self._emptied):
            return self._make(group_id)
        return group

    def _make(self, group_id: str) -> ClassicGroup:
        group = self._groups[group_id] = ClassicGroup(group_id, self._settings().groups)
        return group

    def _obtain(self, group_id: str) -> ClassicGroup | None:
        """The group's state machine, created if necessary; None if there are too many groups."""
        group = self._find(group_id)
        if group is None:
            if self._has_too_many_groups():
                return None
            group = self._make(group_id)
        return group

    def _has_too_many_groups(self) -> bool:
        known = len(self._groups) + len(self._committed.groups) + len(self._emptied)
        return self._is_full(known >= GROUPS_MAX)

    def _is_full(self, full: bool) -> bool:
        if full and not self._full:
            log.error(
                "a partition of __consumer_offsets has too many groups", partition=self.partition
            )
        self._full = full
        return full

    def _look(self, group: ClassicGroup, passed_us: int) -> None:
        if group.deadline is not None and group.deadline <= passed_us:
            group.tick(self._reactor.now_us())
            self._after(group)
        else:
            self._timers.set(group, group.deadline)

    def _after(self, group: ClassicGroup) -> None:
        """Carry out the effects of a call."""
        for persist in self._answer(group):
            self._persist(group, persist)
        if self.state is State.CLOSED:
            return
        self._held.set(group, group.held_bytes)
        if group.gone or (group.idle and group.snapshot() is None):
            self._discard(group)
        else:
            self._timers.set(group, group.deadline)

    def _discard(self, group: ClassicGroup) -> None:
        self._held.set(group, 0)
        if self._groups.get(group.group_id) is group:
            del self._groups[group.group_id]
        self._timers.forget(group)

    def _answer(self, group: ClassicGroup) -> list[Persist]:
        """Deliver the answers; return the records to write."""
        persists = []
        for effect in group.effects():
            if isinstance(effect, Persist):
                persists.append(effect)
            else:
                effect.ticket.answered(effect)  # type: ignore[attr-defined]
        return persists

    def _persist(self, group: ClassicGroup, persist: Persist) -> None:
        value = None
        if persist.snapshot is not None:
            value = encode_group(GroupValue(persist.snapshot, self._reactor.wall_ms()))
        change = Change(GroupKey(group.group_id), value)

        def done(error: ErrorCode) -> None:
            if self.state is not State.CLOSED:
                group.persisted(self._reactor.now_us(), persist.token, error)
                self._after(group)

        if value is not None and not self._has_room(len(value)):
            self._reactor.call_soon(lambda: done(ErrorCode.MESSAGE_TOO_LARGE))
        else:
            self._submit([change], done)

    def _has_room(self, size: int) -> bool:
        """For a group's record. Large ones may only use half of the memory, so that one client's
        groups do not keep out those of others."""
        is_large = size > LARGE_BYTES
        if is_large and self._live_bytes() + size > LIVE_BYTES_MAX // 2:
            return False
        return size <= self._replica.max_message_bytes

    # --- members of groups whose partitions the broker assigns

    def consumer_heartbeat(
        self, group_id: str, request: Heartbeat, topics: Topics, answered: Answered
    ) -> HeartbeatAnswer | None:
        """See `ConsumerGroups.heartbeat`. A classic group may change its kind with the first member
        of the new protocol."""
        self._check_size(request)
        if self.consumer_groups.get(group_id) is not None:
            return self.consumer_groups.heartbeat(group_id, request, topics, answered)
        classic = self._replaceable(group_id, request, "consumer group")
        if classic is None or classic.idle:
            group = ConsumerGroup(group_id, self._settings().consumer_groups)
        else:
            group = self._upgraded(classic, topics)
        return self._begin(self.consumer_groups, group, classic, request, topics, answered)

    def streams_heartbeat(
        self, group_id: str, request: Heartbeat, topics: Topics, answered: Answered
    ) -> HeartbeatAnswer | None:
        """See `ConsumerGroups.heartbeat`. A classic group without members may change its kind."""
        self._check_size(request)
        if self.streams_groups.get(group_id) is not None:
            return self.streams_groups.heartbeat(group_id, request, topics, answered)
        classic = self._replaceable(group_id, request, "streams group")
        if classic is not None and not classic.idle:
            text = f"{group_id} is a classic group: first, the sessions of its members have to end"
            again = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS  # the last one has just left
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND if classic.size else again, text)
        group = StreamsGroup(group_id, self._settings().streams_groups)
        return self._begin(self.streams_groups, group, classic, request, topics, answered)

    def _check_size(self, request: Heartbeat) -> None:
        if not self._has_room(request.size):
            text = "the subscription is too long, or other groups have too much metadata"
            raise KafkaError(ErrorCode.POLICY_VIOLATION, text)

    def _replaceable(self, group_id: str, request: Heartbeat, kind: str) -> ClassicGroup | None:
        """The classic group whose place a new one takes, if there is one."""
        if request.epoch != JOINS or self.assigned.get(group_id) is not None:
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"there is no {kind} {group_id}")
        classic = self._find(group_id)
        if classic is None and self._has_too_many_groups():
            raise KafkaError(ErrorCode.POLICY_VIOLATION, "there are too many groups")
        return classic

    def _begin(
        self,
        groups: ConsumerGroups,
        group: ConsumerGroup,
        classic: ClassicGroup | None,
        request: Heartbeat,
        topics: Topics,
        answered: Answered,
    ) -> HeartbeatAnswer | None:
        """The first heartbeat of a group."""
        key = GroupKey(group.group_id)
        record = [Change(key, None)] if classic and classic.snapshot() else []
        answer = groups.heartbeat(group.group_id, request, topics, answered, group, record)
        if classic is not None:
            classic.drop(ErrorCode.REBALANCE_IN_PROGRESS)
            self._answer(classic)
            self._discard(classic)
        return answer

    def create_share_group(self, group_id: str, done: Done) -> None:
        """`done` is called when there is such a group, at once or later. Raises KafkaError."""
        if self.share_groups.get(group_id) is not None:
            done(ErrorCode.NONE)
            return
        self._check_new_share_group(group_id)
        self.share_groups.create(group_id, done)

    def _check_new_share_group(self, group_id: str) -> None:
        """Consumer groups do not become share groups, even if they are empty: they have committed
        offsets."""
        if self.exists(group_id):
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"{group_id} is not a share group")
        if self._has_too_many_groups():
            raise KafkaError(ErrorCode.POLICY_VIOLATION, "there are too many groups")

    def share_heartbeat(
        self, group_id: str, request: Heartbeat, topics: Topics, answered: Answered
    ) -> HeartbeatAnswer | None:
        """See `ConsumerGroups.heartbeat`."""
        self._check_size(request)
        new = None
        if self.share_groups.get(group_id) is None:
            if request.epoch != JOINS:
                text = f"there is no share group {group_id}"
                raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, text)
            self._check_new_share_group(group_id)
            new = ShareGroup(group_id, self._settings().share_groups)
        return self.share_groups.heartbeat(group_id, request, topics, answered, new)

    def _upgraded(self, classic: ClassicGroup, topics: Topics) -> ConsumerGroup:
        """The consumer group that a classic group with members becomes."""
        settings, generation = self._settings().consumer_groups, classic.snapshot()
        if (
            not settings.may_upgrade
            or classic.protocol_type != CONSUMER
            or classic.size > settings.max_size
        ):
            text = f"{classic.group_id} is a classic group, and cannot become one of the other kind"
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, text)
        if classic.state is not GroupState.STABLE or generation is None:
            text = f"{classic.group_id} is a classic group that is rebalancing"
            raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, text)
        now_us = self._reactor.now_us()
        return classic_members.upgrade(classic.group_id, settings, generation, topics, now_us)

    def _downgraded(self, group_id: str, generation: GroupSnapshot) -> None:
        value = encode_group(GroupValue(generation, self._reactor.wall_ms()))
        self._submit([Change(GroupKey(group_id), value)], lambda error: None)
        self._restore_group(group_id, generation)
        self._groups[group_id].rebalance(self._reactor.now_us())
        self._after(self._groups[group_id])

    # --- members of classic groups

    def join(
        self, group_id: str, requester: Requester, request: JoinRequest, topics: Topics
    ) -> ErrorCode:
        """A code other than NONE is the answer; otherwise `requester` gets one, now or later."""
        if not self._settings().groups.allows_session(request.session_timeout_ms):
            return ErrorCode.INVALID_SESSION_TIMEOUT
        consumer_group = self.consumer_groups.get(group_id)
        streams_group = self.streams_groups.get(group_id)
        if self.share_groups.get(group_id) or (streams_group and streams_group.members):
            return ErrorCode.INCONSISTENT_GROUP_PROTOCOL
        if consumer_group is not None and consumer_group.members:
            if not self._has_room(size_of(request.protocols)):
                return ErrorCode.POLICY_VIOLATION
            self.consumer_groups.join(consumer_group, requester, request, topics)
            return ErrorCode.NONE
        group = self._find(group_id)
        if group is None and request.member_id:
            return ErrorCode.UNKNOWN_MEMBER_ID
        if consumer_group is not None:
            self.consumer_groups.erase(consumer_group)
        if streams_group is not None:
            self.streams_groups.erase(streams_group)
        if not self._held.has_room(size_of(request.protocols)):
            return ErrorCode.GROUP_MAX_SIZE_REACHED
        group = group or self._obtain(group_id)
        if group is None:
            return ErrorCode.POLICY_VIOLATION
        group.join(self._reactor.now_us(), requester, request)
        self._after(group)
        return ErrorCode.NONE

    def sync(self, group_id: str, requester: Requester, request: SyncRequest) -> ErrorCode:
        """A code other than NONE is the answer; otherwise `requester` gets one, now or later."""
        consumer_group = self.consumer_groups.get(group_id)
        if consumer_group is not None:
            self.consumer_groups.sync(consumer_group, requester, request)
            return ErrorCode.NONE
        group = self._find(group_id)
        if group is None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        assigned = sum(map(len, (request.assignments or {}).values()))
        if not self._held.has_room(assigned):
            return ErrorCode.GROUP_MAX_SIZE_REACHED
        group.sync(self._reactor.now_us(), requester, request)
        self._after(group)
        return ErrorCode.NONE

    def forget(self, group_id: str, requester: Requester) -> None:
        """The client behind `requester` has left."""
        group = self._groups.get(group_id)
        if group is not None:
            group.forget(self._reactor.now_us(), requester)
            self._after(group)

    def heartbeat(self, group_id: str, request: HeartbeatRequest) -> ErrorCode:
        """The answer to a heartbeat."""
        consumer_group = self.consumer_groups.get(group_id)
        if consumer_group is not None:
            return self.consumer_groups.classic_heartbeat(consumer_group, request)
        group = self._find(group_id)
        if group is None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        error = group.heartbeat(self._reactor.now_us(), request)
        self._after(group)
        return error

    def leave(self, group_id: str, requests: list[LeaveRequest]) -> list[ErrorCode]:
        """One answer per member."""
        consumer_group = self.consumer_groups.get(group_id)
        if consumer_group is not None:
            return self.consumer_groups.leave(consumer_group, requests)
        group = self._find(group_id)
        if group is None:
            return [ErrorCode.UNKNOWN_MEMBER_ID] * len(requests)
        errors = group.leave(self._reactor.now_us(), requests)
        self._after(group)
        return errors

    # --- offsets

    def commit(
        self,
        group_id: str,
        member: Member,
        offsets: Mapping[TopicPartition, CommittedOffset],
        done: Done,
        producer: Producer = NO_PRODUCER,
    ) -> ErrorCode:
        """A code other than NONE is the answer; otherwise `done` is called later. With a producer,
        the offsets are part of its transaction."""
        error = self._check_commit(group_id, member, offsets, transactional=producer != NO_PRODUCER)
        if error is ErrorCode.NONE and self._is_full(self._live_bytes() > LIVE_BYTES_MAX):
            # Every open transaction has values of its own, also for offsets that exist.
            is_new = producer != NO_PRODUCER and self._open.size_bytes > LIVE_BYTES_MAX
            if is_new or not offsets.keys() <= self.offsets(group_id).keys():
                return ErrorCode.POLICY_VIOLATION
        if error is ErrorCode.NONE:
            changes = [Change(OffsetKey(group_id, *place), v) for place, v in offsets.items()]
            self._submit(changes, done, producer)
        return error

    def _check_commit(
        self,
        group_id: str,
        member: Member,
        places: Iterable[TopicPartition],
        *,
        transactional: bool,
    ) -> ErrorCode:
        assigned = self.assigned.get(group_id)
        if assigned is not None:
            if self.share_groups.get(group_id) is not None:
                return ErrorCode.GROUP_ID_NOT_FOUND
            if transactional and member == Member():
                return ErrorCode.NONE  # producers need not say for which member they commit
            error = assigned.check_commit(member.member_id, member.generation, places)
            is_stale = transactional and error is ErrorCode.STALE_MEMBER_EPOCH
            return ErrorCode.ILLEGAL_GENERATION if is_stale else error
        group = self._find(group_id)
        if group is None and member.generation >= 0:
            return ErrorCode.ILLEGAL_GENERATION
        group = group or self._obtain(group_id)
        if group is None:
            return ErrorCode.POLICY_VIOLATION
        error = group.check_commit(self._reactor.now_us(), *member, transactional=transactional)
        self._after(group)
        return error

    def check_fetch(self, group_id: str, member_id: str, epoch: int) -> ErrorCode:
        """May this member fetch offsets? Members of classic groups do not say who they are."""
        group = self.assigned.get(group_id)
        return ErrorCode.NONE if group is None else group.check_fetch(member_id, epoch)

    def in_transaction(self, producer: Producer) -> bool:
        """Has the producer an open transaction in this partition?"""
        return self._replica.in_transaction(*producer)

    def last_batch_of(self, producer: Producer) -> int:
        """Offset of the producer's last batch in this partition, markers included."""
        return self._replica.last_batch_of(producer.id)

    def _live_bytes(self) -> int:
        return self._committed.live_bytes + self._open.size_bytes

    def is_unstable(self, group_id: str, place: TopicPartition) -> bool:
        """Has an open transaction changed this offset?"""
        return OffsetKey(group_id, *place) in self._open

    def offsets(self, group_id: str) -> Mapping[TopicPartition, CommittedOffset]:
        """The committed offsets of a group; call `confirm` before returning them to a client."""
        committed = self._committed.groups.get(group_id)
        return {} if committed is None else committed.offsets

    def delete_offsets(self, group_id: str, places: list[TopicPartition], done: Done) -> None:
        """Delete committed offsets; `done` is called later."""

        def settled(error: ErrorCode) -> None:
            if error is ErrorCode.NONE and group_id not in self._committed.groups:
                self._emptied[group_id] = None
            done(error)

        keys = [OffsetKey(group_id, *place) for place in places]
        self._remove(keys, settled, late=[k for k in keys if self._appender.is_pending(k)])

    def _remove(
        self, keys: Iterable[OffsetKey], done: Done, *, late: Iterable[OffsetKey] = ()
    ) -> None:
        offset_deletion.OffsetDeletion(self._reactor, self._committed, self._appender).start(
            keys, done, late=late
        )

    def topics_in_use(self, group_id: str) -> frozenset[str] | None:
        """Topics that members of the group subscribe to; None if unknown, then it may be any."""
        assigned = self.assigned.get(group_id)
        if assigned is not None:
            return assigned.topics
        group = self._groups.get(group_id)
        if group is None:
            return frozenset()
        self._after(group)  # `exists` may have made it
        return group.topics

    # --- whole groups

    def exists(self, group_id: str) -> bool:
        """Is there such a group, of any kind?"""
        return self.assigned.get(group_id) is not None or self._find(group_id) is not None

    def describe(self, group_id: str) -> GroupDescription | None:
        """The description of a classic group; None if there is none."""
        group = self._find(group_id)
        if group is None:
            return None
        description = group.describe()
        self._after(group)
        return description

    def delete(self, group_id: str, done: Done) -> ErrorCode:
        """A code other than NONE is the answer; otherwise `done` is called later."""
        assigned = self.assigned.get(group_id)
        if assigned is not None:
            if assigned.members:
                return ErrorCode.NON_EMPTY_GROUP
            key = ConsumerKey(group_id, assigned.layout.group)
            done = offset_deletion.unless_it_stays(self._committed, key, done)
            self.assigned.erase(assigned)
            error = ErrorCode.NONE
        else:
            group = self._find(group_id)
            if group is None:
                return ErrorCode.GROUP_ID_NOT_FOUND
            error = group.delete()
            done = offset_deletion.unless_it_stays(self._committed, GroupKey(group_id), done)
            self._after(group)
        if error is ErrorCode.NONE:
            self._emptied.pop(group_id, None)
            keys = [OffsetKey(group_id, *place) for place in self.offsets(group_id)]
            late = sorted(k for k in self._appender.keys_of(group_id) if type(k) is OffsetKey)
            self._remove(keys, done, late=late)
        return error

    def know_topics(self, id_of: Callable[[str], bytes | None]) -> None:
        """Delete the offsets of topics that do not exist. `id_of(name)` is None for such a topic;
        its metadata is at least as new as this coordinator."""
        self.knows_topics = True
        self._forget(offset_deletion.not_as_in(id_of))

    def forget_topics(self, deleted: Mapping[str, bytes]) -> None:
        """Delete the offsets of deleted topics, given as ids by name. Offsets without a topic id
        are deleted only after `know_topics`: before, the deletion may be that of an older topic
        with the same name, and the offsets those of a new one."""
        self._forget(offset_deletion.among(deleted, by_name=self.knows_topics))

    def _forget(self, gone: offset_deletion.Gone) -> None:
        if self.state is State.ACTIVE:
            keys = sorted(self._committed.offsets_in(gone))
            late = offset_deletion.offsets_in(self._appender.unsettled(), gone)
            if keys or late:
                self._emptied.update(dict.fromkeys([key.group for key in keys]))
                self._remove(keys, self._forgotten, late=late)

    def _forgotten(self, error: ErrorCode) -> None:
        if error not in (ErrorCode.NONE, ErrorCode.NOT_COORDINATOR):
            log.warning(
                "cannot delete the offsets of deleted topics before they expire", reason=error.name
            )

    def expire(self) -> None:
        """Delete offsets that have expired (KIP-211)."""
        self._emptied.clear()
        for group_id in list(self.ids()):
            self._expire(group_id)

    def _expire(self, group_id: str) -> None:
        committed, in_use = self._committed.groups.get(group_id), self.topics_in_use(group_id)
        if committed is None or in_use is None:
            return
        if committed.members is not None and self.assigned.get(group_id) is not None:
            # refused when the group became one of the new kind
            self._submit([Change(GroupKey(group_id), None)], lambda error: None)
        now_ms, retention_ms = self._reactor.wall_ms(), self._settings().retention_ms
        left_ms = -1
        if committed.members is not None and not self.members(group_id):
            left_ms = decode_group(committed.members).since_ms
        places = expired(committed, in_use, left_ms, now_ms, retention_ms)
        if places:
            # refused deletions are repeated at the next check
            self._remove([OffsetKey(group_id, *place) for place in places], lambda error: None)
        elif not committed.offsets:
            self._delete_unused(group_id)

    def _delete_unused(self, group_id: str) -> None:
        """Delete the records of a group without members and offsets."""
        assigned, group = self.assigned.get(group_id), self._find(group_id)
        if assigned is not None and not assigned.members:
            if self.share_groups.get(group_id) is None:  # they have states elsewhere
                self.assigned.erase(assigned)
        if group is not None:
            if group.idle and group.snapshot() is not None:
                group.delete()
            self._after(group)
