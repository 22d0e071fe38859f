"""The group coordinator of one partition of `__consumer_offsets`, for one confirmed leader epoch.

`CommittedGroups` has the committed records, and one table has the live state machines of all
`kinds` of groups. A group that only has offsets needs no entry in the table: it is an empty classic
group, which is created on demand.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial
from itertools import chain

import structlog

from metadata.cluster.image import MetadataImage
from partitions.broker.coordinators.groups import offset_deletion, records
from partitions.broker.coordinators.groups.assigned.requests import (
    JOINS,
    HeartbeatAnswer,
    MemberHeartbeat,
    Topics,
)
from partitions.broker.coordinators.groups.classic.messages import (
    JoinAnswer,
    JoinRequest,
    Requester,
)
from partitions.broker.coordinators.groups.consumer.classic_members import TopicName
from partitions.broker.coordinators.groups.epoch_times import EpochTimes
from partitions.broker.coordinators.groups.idle_offsets import IDLE_MS, IdleOffsets
from partitions.broker.coordinators.groups.kinds import (
    Assigned,
    Classic,
    CoordinatedGroup,
    ShareGroupKind,
    restore,
)
from partitions.broker.coordinators.groups.log_lengths import LogLengths
from partitions.broker.coordinators.groups.member_memory import MemberMemory
from partitions.broker.coordinators.groups.offsets import (
    EXPIRED_MAX,
    CommittedGroup,
    CommittedGroups,
    OffsetCommitter,
    TopicPartition,
    expired,
    offset_changes,
)
from partitions.broker.coordinators.groups.rebalances import RebalanceLog
from partitions.broker.coordinators.groups.records import (
    CommittedOffset,
    GroupKey,
    OffsetKey,
    decode_group,
)
from partitions.broker.coordinators.groups.settings import CoordinatorSettings
from partitions.broker.coordinators.groups.share.group import ShareGroup
from partitions.broker.coordinators.groups.starts import GroupStarts
from partitions.broker.coordinators.runtime.coordinator import (
    CoordinatorState,
    PartitionCoordinator,
)
from partitions.broker.coordinators.runtime.guard import answers_later
from partitions.broker.coordinators.runtime.loading import Batches
from partitions.broker.coordinators.runtime.open_changes import NO_PRODUCER, Producer
from partitions.broker.coordinators.runtime.state import Done, StateChange
from partitions.broker.replicas.interface import Replica
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.partition_masks import PartitionMask
from partitions.protocol.records.dead_letters import REPLAY_GROUP
from raftlog.deadlines import Deadlines
from raftlog.only_reads import only_reads
from raftlog.seams import Reactor
from raftlog.time_slices import slices

log = structlog.get_logger()

GROUPS_MAX = 20_000
"""One partition of `__consumer_offsets` holds about this many groups at most, not counting idle
ones. Further ones are refused."""
PAUSED_US = 500_000
"""If a timer fires this much too late, the broker process is assumed to have been paused. The
broker then reads the requests that arrived meanwhile before it expires sessions, so that timely
heartbeats still count."""
SLICE_GROUPS = 50
"""The coordinator loads this many groups or records of members, or searches this many groups for
offsets to delete, before it lets other work run on the event loop."""
SLICE_OFFSETS = 250
"""A search for offsets that have expired, or whose topic is deleted, lets other work run on the
event loop after it has examined about this many offsets."""
LARGE_BYTES = 64 * 1024
LIVE_BYTES_MAX = 64 * 1024 * 1024
"""When the current records (the latest value of each key) in one partition of `__consumer_offsets`
exceed this size, commits that would add new offsets are refused."""
FULL = 0.9
"""Idle offsets are deleted when a partition of `__consumer_offsets` has this fraction of
GROUPS_MAX, or of the bytes above which it refuses large groups (see `may_write`)."""
_NO_TOPICS = frozenset[str]()


class GroupCoordinator(PartitionCoordinator):
    """Manages the members and offsets of the groups whose ids hash to one partition.

    The groups call back into it through `kinds.Host`.
    """

    def __init__(
        self,
        replica: Replica,
        reactor: Reactor,
        settings: Callable[[], CoordinatorSettings],
        memory: MemberMemory,
        later: Callable[[Callable[[], None]], None],
        name_of: TopicName,
        id_of: Callable[[str], bytes | None],
        image: Callable[[], MetadataImage],
        lengths: LogLengths,
        is_being_filled: Callable[[str], bool],
        idle_on_broker: Callable[[], list[IdleOffsets]],
    ) -> None:
        self._committed = CommittedGroups()
        super().__init__(replica, reactor, records, self._committed.apply, later)
        self.knows_topics = False
        """Whether `know_topics` has compared the loaded offsets with current metadata, and begun to
        delete those of deleted topics."""
        self.id_of = id_of
        self._assumed_ids: dict[str, bytes | None] = {}
        """The ids of the topics whose loaded offsets name none, as of `know_topics`."""
        self.reactor, self.settings, self.name_of = self._reactor, settings, name_of
        self.rebalance_log = RebalanceLog(self._reactor)
        self.groups: dict[str, CoordinatedGroup] = {}
        """Live groups by id; one that has only offsets needs no entry. Only `changed` adds and
        removes single entries."""
        self._unrecorded: set[str] = set()
        """Ids of classic groups without a record in the log, which count toward GROUPS_MAX too.
        Other kinds always write a record."""
        self._restored: list[CoordinatedGroup] = []
        """The groups that were rebuilt from the log so far collect here. They are all added to
        `groups` when loading is complete."""
        self._is_being_filled = is_being_filled
        self._memory = memory
        self._emptied: dict[str, None] = {}
        """Ids of groups whose last offset was deleted, by a client or with its topic. They exist
        until the next `expire`, so that DeleteGroups succeeds for them."""
        self._timers = Deadlines[CoordinatedGroup](
            self._reactor, lambda group, us: group.tick(us), PAUSED_US
        )
        self._logged_limits: set[str] = set()
        """The limits that this partition has reached, logged once between two calls of `expire`."""
        self._is_forgetting = False
        """Whether offsets of deleted topics are being deleted."""
        self._has_more_to_forget = False
        """Whether a further search for such offsets is due."""
        self._epoch_times = EpochTimes()
        self._image = image
        self._starts = GroupStarts(
            committed=self._committed,
            appender=self._appender,
            guard=self.guard,
            image=image,
            is_being_filled=is_being_filled,
            lengths=lengths,
        )
        self._idle = IdleOffsets()
        self._idle_on_broker = idle_on_broker
        self._found_idle = IdleOffsets()
        """The result of the search that is under way, or else `_idle`."""

    # --- life cycle

    def _on_batches_loaded(self, batches: Batches, keys: list[bytes]) -> None:
        self._epoch_times.read(batches, keys)

    def _restore(self) -> Iterator[None]:
        return (None for _ in slices(self._restore_all(), SLICE_GROUPS))

    def _restore_all(self) -> Iterator[None]:
        now_ms = self._reactor.wall_ms()
        for group_id, committed in list(self._committed.groups.items()):
            groups = yield from restore(self, group_id, committed)
            self._restored += groups
            if live := [each for each in groups if each.machine.size and each.has_offsets]:
                since_ms = self._epoch_times.of(live[0].key, default=now_ms)
                if isinstance(live[0], Classic) and committed.members is not None:
                    since_ms = decode_group(committed.members).since_ms
                self._starts.memberships.begin(group_id, now_ms if since_ms < 0 else since_ms, 0)
            elif committed.consumer and not any(each.machine.size for each in groups):
                committed.left_ms = self._epoch_times.of(groups[0].key, default=now_ms)
            yield
        self._epoch_times = EpochTimes()

    def _activate(self) -> None:
        restored, self._restored = self._restored, []
        for group in restored:
            group.settle()

    def _refuse_waiting(self) -> None:
        groups, self.groups = self.groups, {}
        for group in groups.values():
            group.drop(ErrorCode.NOT_COORDINATOR)

    def _drop(self) -> None:
        self._timers.clear()
        self._restored.clear()
        self._memory.release(self)
        self.groups = {}

    # --- the table

    @only_reads
    def __len__(self) -> int:
        return len(self.ids())

    @only_reads
    def ids(self) -> Collection[str]:
        """Return the ids of all groups, including those that only have offsets."""
        stored = chain(self._committed.groups, self._open.owners())
        return dict.fromkeys(chain(self.groups, stored, self._emptied))

    @only_reads
    def find(self, group_id: str) -> CoordinatedGroup | None:
        """Return the group with this id, whatever its kind, or None. A group that only has
        offsets, committed or pending, is returned as an empty classic group."""
        group = self.groups.get(group_id)
        if group is None and (
            group_id in self._committed.groups
            or group_id in self._open.owners()
            or group_id in self._emptied
        ):
            return Classic(self, group_id)
        return group

    @only_reads
    def get[G: CoordinatedGroup](self, group_id: str, kind: type[G]) -> G | None:
        """Return the group with this id if it is of the given kind, or else None."""
        group = self.find(group_id)
        return group if isinstance(group, kind) else None

    @only_reads
    def first_sizes(self, group_id: str) -> Mapping[bytes, int]:
        """Return `ShareGroup.first_sizes`, or nothing if there is no such share group."""
        group = self.get(group_id, ShareGroupKind)
        return {} if group is None else group.machine.first_sizes

    @only_reads
    def or_empty(self, group_id: str) -> CoordinatedGroup:
        """Return the in-memory group with this id. If there is none, return an empty classic group,
        which refuses every member's request as coming from an unknown member."""
        return self.groups.get(group_id) or Classic(self, group_id)

    def changed(self, group: CoordinatedGroup, retry_us: int | None = None) -> None:
        if self.state in (CoordinatorState.CLOSED, CoordinatorState.FAILED):
            return
        machine = group.machine
        group_id = machine.group_id
        has_members = machine.size > 0
        if group.had_members and not has_members and group_id in self._committed.groups:
            self._committed.groups[group_id].left_ms = self._reactor.wall_ms()
        if has_members and not group.had_members:
            self._in_use_again(group_id)
        has_changed, group.had_members = has_members != group.had_members, has_members
        is_gone = group.gone
        self._memory.count(self, group, 0 if is_gone else machine.held_bytes)
        if is_gone:
            self._timers.forget(group)
            if self.groups.get(group_id) is group:
                del self.groups[group_id]
                self._unrecorded.discard(group_id)
        else:
            self._timers.set(group, machine.deadline)
            self.groups[group_id] = group
            if group_id not in self._committed.groups and isinstance(group, Classic):
                self._unrecorded.add(group_id)
            else:
                self._unrecorded.discard(group_id)
        self._timers.set(group, retry_us)
        if has_changed:
            self._note_membership(group_id)

    def submit(self, changes: list[StateChange], done: Done = lambda error: None) -> None:
        self._submit(changes, done)

    def may_write(self, size: int) -> bool:
        """Return whether a group may write a record of `size` bytes to `__consumer_offsets`.

        The record must fit the topic's max.message.bytes. A record above LARGE_BYTES is also
        refused if it would fill this partition beyond half of its limit LIVE_BYTES_MAX, so that one
        client's huge groups leave space for those of others.
        """
        is_large = size > LARGE_BYTES
        if is_large and self._live_bytes() + size > LIVE_BYTES_MAX // 2:
            return False
        return size <= self._replica.max_message_bytes

    def may_hold(self, size: int) -> bool:
        return self._memory.used + size <= self._memory.limit

    def _obtain(self, group_id: str) -> CoordinatedGroup | None:
        """Return the group with this id, or else a new classic group. Return None if a new one is
        needed, but this partition of `__consumer_offsets` has too many groups."""
        group = self.find(group_id)
        if group is None and not self._has_too_many_groups():
            return Classic(self, group_id)
        return group

    def _has_too_many_groups(self) -> bool:
        known = len(self._unrecorded) + len(self._committed.groups) + len(self._emptied)
        if known - self._idle.whole_groups < GROUPS_MAX:
            return False
        self._log_full(f"it has {GROUPS_MAX} groups, and refuses new ones")
        return True

    def _log_full(self, reason: str) -> None:
        if reason not in self._logged_limits:
            self._logged_limits.add(reason)
            log.error(
                "a partition of __consumer_offsets is full", partition=self.partition, reason=reason
            )

    # --- members

    @answers_later()
    def group_heartbeat[R: MemberHeartbeat, A: HeartbeatAnswer](
        self,
        kind: type[Assigned[R, A]],
        group_id: str,
        request: R,
        topics: Topics,
        done: Callable[[A | ErrorCode], None],
    ) -> A | None:
        """Pass a ConsumerGroupHeartbeat, ShareGroupHeartbeat or StreamsGroupHeartbeat request to
        the group `group_id`. The first member that joins creates the group.

        Return the response at once if the group has no uncommitted records. Otherwise return None,
        and call `done` when they are committed.
        """
        if not self.may_write(request.size):
            text = "the subscription is too long, or other groups have too much metadata"
            raise KafkaError(ErrorCode.POLICY_VIOLATION, text)
        group = self.get(group_id, kind)
        if group is None:
            if request.epoch != JOINS:
                raise kind.missing(group_id)
            group = self._new(kind, group_id, topics)
        return group.group_heartbeat(request, topics, done)

    @answers_later()
    def create[R: MemberHeartbeat, A: HeartbeatAnswer](
        self, kind: type[Assigned[R, A]], group_id: str, topics: Topics, done: Done
    ) -> None:
        """Create an empty group of this kind unless it exists, and call `done` when it does. Raise
        KafkaError if it cannot be created."""
        if self.get(group_id, kind) is not None:
            done(ErrorCode.NONE)
            return
        group = self._new(kind, group_id, topics)
        group.machine.begin()
        group.write(done)

    @answers_later()
    def change_share_group(
        self, group_id: str, change: Callable[[ShareGroup], None], done: Done
    ) -> None:
        """Let `change` modify a share group, and call `done` when that is committed."""
        group = self.get(group_id, ShareGroupKind)
        if group is None:
            done(ErrorCode.GROUP_ID_NOT_FOUND)
        else:
            change(group.machine)
            group.write(done)

    def _new[R: MemberHeartbeat, A: HeartbeatAnswer](
        self, kind: type[Assigned[R, A]], group_id: str, topics: Topics
    ) -> Assigned[R, A]:
        """Return a new group object of this kind, which the coordinator registers only when the
        group first writes its records. Raise KafkaError if the id belongs to a group that cannot be
        replaced, or if there are too many groups."""
        group, former = kind(self, group_id), self.find(group_id)
        if former is not None:
            group.succeed(former, topics)
        elif self._has_too_many_groups():
            raise KafkaError(
                ErrorCode.POLICY_VIOLATION,
                "there are too many groups on this coordinator: delete unused ones",
            )
        return group

    def join(
        self, group_id: str, ticket: Requester[JoinAnswer], request: JoinRequest, topics: Topics
    ) -> ErrorCode:
        """Pass a JoinGroup request to the group `group_id`. The first member that joins creates a
        classic group. Return an error to refuse the request at once; after NONE, `ticket` gets the
        response now or later."""
        if not self.settings().groups.allows_session(request.session_timeout_ms):
            return ErrorCode.INVALID_SESSION_TIMEOUT
        group = self.find(group_id)
        if group is None or group.gives_way:
            if request.member_id:
                return ErrorCode.UNKNOWN_MEMBER_ID
            if group is not None:
                group.delete()
            group = self._obtain(group_id)
        return ErrorCode.POLICY_VIOLATION if group is None else group.join(ticket, request, topics)

    # --- offsets

    @answers_later(accepted=ErrorCode.NONE)
    def commit(
        self,
        group_id: str,
        sender: OffsetCommitter,
        offsets: Mapping[TopicPartition, CommittedOffset],
        done: Done,
        producer: Producer = NO_PRODUCER,
    ) -> ErrorCode:
        """Commit a group's offsets, as part of the transaction of `producer` if one is given.

        Return an error to refuse the commit at once. After NONE, `done` is called later with the
        outcome of the write.
        """
        is_member = sender.generation >= 0
        group = self.find(group_id) if is_member else self._obtain(group_id)
        if group is None:
            return ErrorCode.ILLEGAL_GENERATION if is_member else ErrorCode.POLICY_VIOLATION
        error = group.check_commit(sender, offsets, transactional=producer != NO_PRODUCER)
        if error is ErrorCode.NONE and self._live_bytes() > LIVE_BYTES_MAX:
            self._log_full(
                f"it has {LIVE_BYTES_MAX} bytes of live records, and refuses new offsets"
            )
            # Every open transaction has values of its own, also for offsets that exist.
            is_new = producer != NO_PRODUCER and self._open.size_bytes > LIVE_BYTES_MAX
            if is_new or not offsets.keys() <= self.offsets(group_id).keys():
                return ErrorCode.POLICY_VIOLATION
        if error is ErrorCode.NONE:
            if begun := self._begin(group_id, {topic: None for topic, _ in offsets}):
                self._reactor.call_soon(partial(self._starts.review, group_id, begun))
            if not is_member:
                self._in_use_again(group_id)
            self._submit(offset_changes(group_id, offsets), done, producer)
        return error

    @property
    def replica(self) -> Replica:
        """This coordinator's partition of `__consumer_offsets`."""
        return self._replica

    @only_reads
    def in_transaction(self, producer: Producer) -> bool:
        """Return whether the producer has an open transaction in this partition of
        `__consumer_offsets`."""
        return self._replica.in_transaction(*producer)

    @only_reads
    def last_batch_of(self, producer: Producer) -> int:
        """Return the offset of the producer's last batch or transaction marker in this partition of
        `__consumer_offsets`."""
        return self._replica.last_batch_of(producer.id)

    def _live_bytes(self) -> int:
        """Return the size of the records that count against LIVE_BYTES_MAX."""
        return self._committed.live_bytes + self._open.size_bytes - self._idle.size_bytes

    @only_reads
    def is_unstable(self, group_id: str, partition: TopicPartition) -> bool:
        """Return whether an open transaction has a pending commit of the group's offset for this
        partition."""
        return OffsetKey(group_id, *partition) in self._open

    @only_reads
    def pending_offsets(self, group_id: str) -> Iterator[tuple[OffsetKey, int]]:
        """Yield the keys of a group's offsets in open transactions, each with a producer id."""
        for key in self._open.keys_of(group_id):
            for producer_id in self._open.values_of(key):
                yield key, producer_id

    @only_reads
    def offsets(self, group_id: str) -> Mapping[TopicPartition, CommittedOffset]:
        """Return a group's committed offsets. Before sending them to a client, call `confirm`,
        which checks with a majority of replicas that this broker still leads the coordinator's
        partition."""
        committed = self._committed.groups.get(group_id)
        return {} if committed is None else committed.offsets

    @only_reads
    def is_of_deleted_topic(self, topic: str, offset: CommittedOffset) -> bool:
        """Return whether an offset belongs to a deleted topic, whose successor of the same name
        must not get it. Its tombstone may still be on its way, or have been refused.

        Until `knows_topics`, True may also mean that this broker has not heard of the topic yet.
        """
        return self._is_deleted(topic, offset.topic_id)

    def _is_deleted(self, topic: str, topic_id: bytes) -> bool:
        if topic_id or self.knows_topics:
            stored = topic_id or self._assumed_ids.get(topic)
            return stored is None or stored != self.id_of(topic)
        return False

    def _values_of(self, key: OffsetKey) -> list[CommittedOffset]:
        """Return a key's committed offset, and its pending ones in open transactions."""
        committed = self.offsets(key.group).get((key.topic, key.partition))
        pending = self._open.values_of(key).values()
        return [each for each in (committed, *pending) if each is not None]

    @answers_later()
    def delete_offsets(self, group_id: str, partitions: list[TopicPartition], done: Done) -> None:
        """Delete committed and pending offsets; `done` is called later."""

        def settled(error: ErrorCode) -> None:
            if error is ErrorCode.NONE and group_id not in self._committed.groups:
                self._emptied[group_id] = None
            if error is ErrorCode.NONE:
                self._idle.discard(group_id)
            done(error)

        keys = [OffsetKey(group_id, *partition) for partition in partitions]
        late = [key for key in keys if self._appender.is_pending(key)]
        self._remove(keys, settled, late=late, ahead=self._starts.before_deleting(group_id, keys))

    def _remove(
        self,
        keys: Iterable[OffsetKey],
        done: Done,
        *,
        late: Iterable[OffsetKey] = (),
        more: Iterator[list[OffsetKey]] | None = None,
        ahead: Iterable[StateChange] = (),
    ) -> None:
        deletion = offset_deletion.OffsetDeletion(
            self._reactor, self._values_of, self._appender, self._later
        )
        deletion.start(keys, done, late=late, more=more, ahead=ahead)

    # --- partitions without a commit

    @only_reads
    def from_start(self, group_id: str, topic: str) -> PartitionMask:
        """Return the partitions of a topic in which a consumer group starts at the log start
        offset, unless it has a commit there."""
        is_wanted = self.settings().reads_added_partitions
        return self._starts.from_start(group_id, topic) if is_wanted else 0

    @only_reads
    def begun_topics(self, group_id: str) -> Collection[str]:
        """Return the names of the topics that a consumer group has begun to read."""
        return self._starts.topics(group_id) if self.settings().reads_added_partitions else ()

    @only_reads
    def subscribed(self, group_id: str, topics: Collection[str]) -> list[str]:
        """Return those of `topics` for which `begins_to_read` has to be called."""
        group = self.groups.get(group_id)
        if group is None or not (group.machine.size and self.settings().reads_added_partitions):
            return []
        # Finding the subscribed topics takes a look at every member.
        unsettled = {name for name in {*topics} if not self._starts.is_settled(group_id, name)}
        return sorted(unsettled.intersection(self._read_by(group_id) or ())) if unsettled else []

    @answers_later()
    def begins_to_read(self, group_id: str, topics: list[str], done: Done) -> None:
        """Note that a group's offsets are asked for in topics that its members subscribe to. Call
        `done` when `from_start` is up to date. The broker's metadata should have caught up."""
        self._begin(group_id, topics)
        self._starts.review(group_id, topics, done)

    @answers_later()
    def copy_starts(self, group_id: str, masks: Mapping[str, PartitionMask], done: Done) -> None:
        """Take over from a source cluster which partitions a group reads from their start. Topics
        that its members here subscribe to are left as they are."""
        read = self._read_by(group_id)
        is_wanted = self.settings().reads_added_partitions and read is not None
        unread = {name: masks[name] for name in masks if is_wanted and name not in (read or ())}
        self._starts.copy(group_id, unread, done)

    def _begin(self, group_id: str, topics: Iterable[str]) -> list[str]:
        if not self.settings().reads_added_partitions:
            return []
        return self._starts.begin(group_id, topics, knows_topics=self.knows_topics)

    @only_reads
    def _read_by(self, group_id: str) -> frozenset[str] | None:
        group = self.groups.get(group_id)
        return group.machine.topics if group is not None and group.has_offsets else _NO_TOPICS

    def _note_membership(self, group_id: str) -> None:
        group, memberships = self.groups.get(group_id), self._starts.memberships
        if group is not None and group.has_offsets and group.machine.size:
            memberships.begin(group_id, self._reactor.wall_ms(), self._image().next_group_id)
        elif group_id in self._committed.groups:
            memberships.end(group_id, self._reactor.wall_ms())
        else:
            memberships.forget(group_id)

    def _check_starts(self, group_id: str) -> None:
        """Write the records that a group lacks, as after an upgrade, and delete those of topics
        that it no longer reads."""
        read, stored = self._read_by(group_id), self._committed.groups.get(group_id)
        pending = chain(self._open.keys_of(group_id), self._appender.keys_of(group_id))
        committed = {topic for topic, _ in self.offsets(group_id)}
        committed.update([key.topic for key in pending if type(key) is OffsetKey])
        in_use = sorted(committed.union(self._starts.topics(group_id) if read is None else read))
        self._begin(group_id, in_use)
        self._starts.review(group_id, in_use)
        has_members = group_id in self.groups and self.groups[group_id].machine.size > 0
        for name in sorted({*self._starts.topics(group_id)}.difference(in_use)):
            if committed and not has_members:
                self._starts.pause(group_id, name)
            else:
                left_ms = -1 if stored is None else self._left_ms(group_id, stored)
                self._starts.abandon(group_id, name, left_ms)

    # --- whole groups

    @answers_later(accepted=ErrorCode.NONE)
    def delete(self, group_id: str, done: Done) -> ErrorCode:
        """Delete a group with its committed and pending offsets. Return an error to refuse at once;
        after NONE, `done` is called later with the outcome."""
        group = self.find(group_id)
        if group is None:
            return ErrorCode.GROUP_ID_NOT_FOUND
        # The group's tombstone and those of its offsets are separate writes. The first may be
        # refused while the others succeed, so `done` also checks that the group's record is gone.
        done = offset_deletion.unless_it_stays(self._committed, group.key, done)
        error = group.delete()
        if error is ErrorCode.NONE:
            self._emptied.pop(group_id, None)
            self.rebalance_log.forget(group_id)
            self._idle.discard(group_id)
            keys = [OffsetKey(group_id, *partition) for partition in self.offsets(group_id)]
            late = sorted(k for k in self._appender.keys_of(group_id) if type(k) is OffsetKey)
            keys += self._open.keys_of(group_id)
            ahead = self._starts.before_deleting_group(group_id)
            self._remove(dict.fromkeys(keys), done, late=late, ahead=ahead)
        return error

    def know_topics(self) -> None:
        """Begin to delete the offsets of topics that no longer exist.

        The broker's metadata must be at least as new as the offsets that this coordinator has
        loaded. An offset that was stored without a topic id is taken to belong to the topic that
        has its name now. Every later commit has its topic's id.
        """
        names = [name for name, topic_id in self._committed.topics() if not topic_id]
        names += [key.topic for key in self._open.written_keys()]
        self._assumed_ids = {name: self.id_of(name) for name in set(names)}
        self.knows_topics = True
        self.forget_deleted_topics()
        self._in_slices(self._tidy())

    def topics_deleted(self) -> None:
        """Schedule `forget_deleted_topics`, once for all topics that are deleted together."""
        if not self._has_more_to_forget:
            self._has_more_to_forget = True
            self._later(self.forget_deleted_topics)

    def forget_deleted_topics(self) -> None:
        """Delete the committed, pending and in-flight offsets of topics that no longer exist.

        One deletion runs at a time, because a second one would find the same offsets again.
        """
        self._has_more_to_forget = self._is_forgetting
        if (
            self._is_forgetting
            or self.state is not CoordinatorState.ACTIVE
            or not self.knows_topics
        ):
            return
        topics = {topic: None for topic in self._committed.topics() if self._is_deleted(*topic)}
        pending = self._open.written_keys()
        late = offset_deletion.offsets_in(self._appender.unsettled(), self._is_deleted)
        if topics or pending or late:
            committed = self._committed.offsets_in(topics, SLICE_GROUPS, SLICE_OFFSETS)
            keys = map(self._to_forget, chain(committed, slices(pending, SLICE_OFFSETS)))
            self._remove(next(keys, []), self._forgotten, late=late, more=keys)
            self._is_forgetting = True

    def _to_forget(self, keys: Iterable[OffsetKey]) -> list[OffsetKey]:
        """Select the keys to delete, and let their groups exist without them.

        A deletion may take many appends, and clients may commit in a new topic of the same name
        meanwhile. A key with such an offset is left out, because its tombstone would delete both.
        """
        chosen = [
            key
            for key in sorted(set(keys))
            if (values := self._values_of(key))
            and all(self._is_deleted(key.topic, each.topic_id) for each in values)
        ]
        self._emptied.update(dict.fromkeys([key.group for key in chosen]))
        return chosen

    def _forgotten(self, error: ErrorCode) -> None:
        if error not in (ErrorCode.NONE, ErrorCode.NOT_COORDINATOR):
            log.warning("cannot delete the offsets of deleted topics yet", reason=error.name)
        self._is_forgetting = False
        if self._has_more_to_forget:
            self._later(self.forget_deleted_topics)

    def expire(self) -> None:
        """Delete offsets that have expired (KIP-211), and those left over from deleted topics."""
        self._emptied.clear()
        self._logged_limits.clear()
        self.forget_deleted_topics()
        self._in_slices(chain(self._for_each(self._committed.groups, self._expire), self._tidy()))

    def _for_each(self, group_ids: Iterable[str], visit: Callable[[str], None]) -> Iterator[None]:
        """Call `visit` for each of these groups, and yield wherever other work may run."""
        groups = offsets = 0
        for group_id in list(group_ids):
            groups += 1
            offsets += self._partitions_of(group_id)
            visit(group_id)
            if groups >= SLICE_GROUPS or offsets >= SLICE_OFFSETS:
                groups = offsets = 0
                yield

    def _partitions_of(self, group_id: str) -> int:
        """Estimate how many partitions a visit of this group looks at."""
        topics = filter(None, map(self._image().topic, self._starts.topics(group_id)))
        return max(len(self.offsets(group_id)), sum([len(each.partitions) for each in topics]))

    def _expire(self, group_id: str) -> None:
        group, committed = self.groups.get(group_id), self._committed.groups.get(group_id)
        if committed is None:
            return
        if committed.members is not None and group and group.key != GroupKey(group_id):
            # The group has changed its kind, and the tombstone of its classic record was refused
            # then.
            self.submit([StateChange(GroupKey(group_id), None)])
        if keys := self._unused(group_id, self.settings().retention_ms)[:EXPIRED_MAX]:
            ahead = self._starts.before_deleting(group_id, keys)
            self._remove(keys, lambda error: None, ahead=ahead)  # the next check repeats a refusal
        elif group and not committed.offsets and group_id not in self._open.owners():
            # A group stays while it has a start, so that it can be described and deleted.
            if not any(self.from_start(group_id, name) for name in self.begun_topics(group_id)):
                group.expire()

    def _left_ms(self, group_id: str, committed: CommittedGroup) -> int:
        """Return when the group's last member left, or -1 if it has members or never had any."""
        group = self.groups.get(group_id)
        if group is not None and group.machine.size:
            return -1
        if committed.members is None:
            return committed.left_ms
        return max(committed.left_ms, decode_group(committed.members).since_ms)

    @only_reads
    def last_uses_ms(self, group_id: str) -> dict[str, int]:
        """Return when a consumer group last used each of its topics: now if a member reads it, and
        otherwise at its last commit there, or when its last member left."""
        group, committed = self.groups.get(group_id), self._committed.groups.get(group_id)
        found: dict[str, int] = {}
        if committed is not None:
            left_ms = self._left_ms(group_id, committed)
            for (topic, _), offset in committed.offsets.items():
                found[topic] = max(found.get(topic, left_ms), offset.commit_ms)
        if group is not None and group.machine.size:
            read = group.machine.topics
            found |= dict.fromkeys(found if read is None else read, self._reactor.wall_ms())
        return found

    def _unused(self, group_id: str, retention_ms: int | None) -> list[OffsetKey]:
        """Return the keys of the group's offsets that have expired with this retention."""
        group, committed = self.groups.get(group_id), self._committed.groups.get(group_id)
        in_use = _NO_TOPICS if group is None else group.machine.topics
        if committed is None or in_use is None:
            return []
        # The members of a mirrored group are in another cluster.
        in_use |= {*filter(self._is_being_filled, {topic for topic, _ in committed.offsets})}
        # Without these offsets, dead letters would be sent twice.
        if group_id.startswith(REPLAY_GROUP):
            in_use |= {topic for (topic, _), each in committed.offsets.items() if each.metadata}
        left_ms, now_ms = self._left_ms(group_id, committed), self._reactor.wall_ms()
        partitions = expired(committed, in_use, left_ms, now_ms, retention_ms)
        # An open transaction keeps the offsets that it is about to replace, and their group.
        keys = [OffsetKey(group_id, *each) for each in partitions]
        return [key for key in keys if key not in self._open]

    # --- idle offsets

    @property
    def idle(self) -> IdleOffsets:
        return self._idle

    @only_reads
    def idle_offsets(self, group_id: str) -> Mapping[TopicPartition, CommittedOffset]:
        """Return the offsets that were idle at the last check. Some may be replaced by now."""
        group = self._idle.groups.get(group_id)
        return {} if group is None else group.offsets

    def _in_use_again(self, group_id: str) -> None:
        for idle in self._idle, self._found_idle:
            if (group := idle.groups.get(group_id)) is not None and group.is_whole:
                idle.discard(group_id)

    def _tidy(self) -> Iterator[None]:
        """Free space if it is needed, and check where the groups start."""
        if self.settings().retention_ms is None:
            self._found_idle = idle = IdleOffsets()
            yield from self._for_each(self._committed.groups, partial(self._find_idle, idle))
            self._idle = idle
            groups, size = idle.excess(self._idle_on_broker())
            groups = max(groups, len(self._committed.groups) - int(FULL * GROUPS_MAX))
            size = max(size, self._committed.live_bytes - int(FULL * LIVE_BYTES_MAX / 2))
            chosen: list[str] = []
            for some in slices(idle.to_free(groups, size), SLICE_GROUPS):
                chosen += some
                yield
            yield from self._for_each(chosen, self._delete_idle)
        self._starts.forget_settled()
        memberships = self._starts.memberships
        for some in slices(memberships.ids(), SLICE_OFFSETS):
            for group_id in some:
                memberships.prune(group_id, self._reactor.wall_ms(), self._image().topics)
            yield
        if self.knows_topics and self.settings().reads_added_partitions:
            group_ids = chain(self._committed.groups, self._committed.starts)
            yield from self._for_each(dict.fromkeys(group_ids), self._check_starts)

    def _find_idle(self, idle: IdleOffsets, group_id: str) -> None:
        if keys := self._unused(group_id, IDLE_MS):
            group, committed = self.groups.get(group_id), self._committed.groups[group_id]
            offsets = {key[1:]: committed.offsets[key[1:]] for key in keys}
            is_whole = len(keys) == len(committed.offsets) and not (group and group.machine.size)
            idle.add(group_id, offsets, self._left_ms(group_id, committed), is_whole=is_whole)

    def _delete_idle(self, group_id: str) -> None:
        """Delete the group's offsets that are still idle, and then the group if it has no more."""

        def deleted(error: ErrorCode) -> None:
            if error is ErrorCode.NONE:  # a refusal is repeated at the next check
                self._idle.discard(group_id)
                self._expire(group_id)

        if keys := self._unused(group_id, IDLE_MS)[:EXPIRED_MAX]:
            self._remove(keys, deleted, ahead=self._starts.before_deleting(group_id, keys))
