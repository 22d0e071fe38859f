"""Serves share groups at a partition's leader: delivers records, and makes acknowledgements
durable.

The leader reads a group's state from its share coordinator when the first member fetches. Acquiring
records needs no write. Ending a delivery does: an acknowledgement is answered when the new state is
durable at the coordinator. One write is in flight at a time, and has all changes until then, so
they are stored in the order of the requests. When the leadership ends, everything is dropped, and
the next leader reads the state.

Two decisions depend on the group's settings and cannot be undone: where a new group starts, and
what becomes of a record that has failed. Both wait until this broker's metadata has every change of
settings that was acknowledged before.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from math import inf
from typing import NamedTuple

from partitions.broker.coordinators.groups.share.idle_partitions import RestingWindows
from partitions.broker.coordinators.groups.share.partial_batches import DecodedBatches
from partitions.broker.coordinators.groups.share.reading import (
    ShareDemand,
    ShareReader,
)
from partitions.broker.coordinators.groups.share.share_partition import (
    Acknowledgement,
    Acquired,
    DurableState,
    FailedRecords,
    RecordState,
    ShareLimits,
    SharePartition,
)
from partitions.broker.coordinators.groups.share.state_coordinators import ShareStates
from partitions.broker.coordinators.groups.share.state_records import (
    NO_OFFSET,
    ShareKey,
    ShareSnapshot,
)
from partitions.broker.coordinators.groups.share.traffic import GroupTraffic
from partitions.broker.coordinators.runtime.coordinators import CatchUp
from partitions.broker.coordinators.runtime.state import Done
from partitions.broker.replicas.interface import Replica
from partitions.broker.replicas.offline import read_error
from partitions.broker.replicas.watchers import ReplicaWatchers
from partitions.broker.storage.reading import TimeSearch
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.deadlines import Deadlines
from raftlog.errors import ReadFailed, WouldBlock
from raftlog.only_reads import only_reads
from raftlog.seams import Reactor
from raftlog.thresholds import threshold

AGAIN_US = 200_000
"""A share partition waits this long before it retries a call that failed because the group
coordinator, the share coordinator or the controller was not ready."""
PAUSED_US = 500_000
"""If a timer fires this much too late, the broker process is assumed to have been paused. The
broker then reads the requests that arrived meanwhile before it expires acquisition locks, so that
timely acknowledgements still count."""
RANGES_MAX = 2_000_000
"""All share groups on a broker together may track this many ranges (consecutive offsets with the
same delivery state), at about 200 bytes each. Above that, members get only records that are already
in flight, and no new ones."""
READS_MAX = 10
"""One fetch reads the log at most this many times if it finds only transaction markers and aborted
records."""
WHOLE_RANGES_MAX = threshold(32, tiny=(0, 2))
"""A share partition with at most this many ranges (consecutive offsets with the same delivery
state) always writes its whole state to the share coordinator. A larger one writes only its changes,
until those add up to the size of a full snapshot."""
UPDATES_MAX = threshold(1000, tiny=(1, 3))
"""A share partition sends the share coordinator at most this many incremental updates in a row. The
next write is a full snapshot of its state."""
NOT_READY = (
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.NOT_COORDINATOR,
)
_EXCLUDED = (
    ErrorCode.FENCED_LEADER_EPOCH,
    ErrorCode.FENCED_STATE_EPOCH,
    ErrorCode.INVALID_REQUEST,
)
"""With these errors the share coordinator fences a partition's leader: a newer leader has read the
share partition's state, or an administrator has reset or deleted that state."""


class GroupRules(NamedTuple):
    """The settings of one share group that a partition's leader applies."""

    limits: ShareLimits = ShareLimits()
    first_age_ms: float = 0
    """share.auto.offset.reset: a new group starts at the first record that is at most this old. 0
    means `latest`, and infinity `earliest`."""
    read_committed: bool = False
    """share.isolation.level: if true, members get no records of open or aborted transactions."""
    dead_letter_topic: str = ""
    """errors.deadletterqueue.topic.name: records that were rejected or have used up their
    deliveries go to this topic. It may be empty: see `SharePartition.decide`."""
    copies_records: bool = False
    """errors.deadletterqueue.copy.record.enable: dead letters include the failed record's key,
    value and headers."""
    dead_letter_owner: str = ""
    """errors.deadletterqueue.owner: records are only copied if this client may read them."""


class Delivery(NamedTuple):
    """A partition's result for one ShareFetch: whole batches, and the offsets acquired in them."""

    records: bytes
    acquired: list[Acquired]


NOTHING = Delivery(b"", [])


class LedSharePartition:
    """Serves one share group in one partition for one leader epoch, and keeps its state durable."""

    def __init__(self, key: ShareKey, replica: Replica, leader: ShareLeader) -> None:
        self.key = key
        self.epoch = replica.leader_epoch
        self.closed: ErrorCode | None = None
        """The error with which it was closed; None while it is in use."""
        self.partition: SharePartition | None = None
        """The window; None until its state has been read from the share coordinator."""
        self.replica = replica
        self._leader = leader
        self._reactor = leader.reactor
        self._snapshot = ShareSnapshot(DurableState(NO_OFFSET))
        self._watchers = ReplicaWatchers()
        self._waiting: list[Done] = []
        """Callbacks that wait for changes not yet sent to the share coordinator. They move to
        `_sent` when the next write begins."""
        self._sent: list[Done] = []
        self._changed = self._writing = False
        self._updates_left = self._updated_ranges = 0
        self.failed: list[FailedRecords] = []
        """Records that are durably ARCHIVING, and whose dead letters are still to be written."""
        self._failed_sent: list[FailedRecords] = []
        self.rests = False
        """Whether no member fetches from this broker any more. The share partition then closes as
        soon as its state and its dead letters are written."""
        self._reader = ShareReader(replica, leader.decoded_batches)
        self._is_reading = False
        """Whether a read from the disk is in flight; there is at most one."""
        self._read_failed: ReadFailed | None = None
        """The error of the last read from the disk, for the next fetch that would wait for the
        disk."""
        self._deciding: dict[object, Done | None] = {}
        """Each entry is a postponed write of the state, with the callback of the acknowledgement
        that waits for it (None if no client waits). The write is postponed because records were
        rejected or have used up their deliveries, and what happens to them depends on group
        settings that must be brought up to date first."""

    # --- the durable state

    def load(self) -> None:
        """Check that the group exists, then read its state from the share coordinator. Retry while
        either coordinator is not ready."""

        def exists(error: ErrorCode) -> None:
            if error is not ErrorCode.NONE:
                loaded(error, None)
            elif self.closed is None:
                self._leader.states.read(self.key, self.epoch, self.replica.histories, loaded)

        def loaded(error: ErrorCode, value: ShareSnapshot | None) -> None:
            if self.closed is not None:
                return
            if error in NOT_READY:
                self._reactor.call_at(self._reactor.now_us() + AGAIN_US, self.load)
            elif value is None:
                self._leader.drop(self, error)
            else:
                self._snapshot = value
                start, batches = value.state
                # A new group's start and the fate of failed records cannot be undone, so these two
                # cases must wait for up-to-date settings. Others go on without the controller.
                has_failed = any(each.state is RecordState.ARCHIVING for each in batches)
                insists = start == NO_OFFSET or has_failed
                self._with_current_rules(lambda: self._begin(value.state), insists=insists)

        if self.closed is None:
            self._leader.exists(self.key.group_id, exists)

    def _with_current_rules(self, then: Callable[[], None], *, insists: bool = True) -> None:
        """Bring this broker's copy of the group's settings up to date with the controller, and then
        call `then`, unless the share partition has closed meanwhile.

        If the controller cannot be reached, keep retrying if `insists` is true. Otherwise call
        `then` anyway, with settings that may be stale.
        """

        def caught_up(sure: bool) -> None:
            if insists and not sure:
                self._reactor.call_at(self._reactor.now_us() + AGAIN_US, ask)
            elif self.closed is None:
                then()

        def ask() -> None:
            if self.closed is None:
                self._leader.catch_up(caught_up)

        ask()

    def _begin(self, state: DurableState) -> None:
        """Start to deliver records, from the `state` that the share coordinator has returned.

        If the group is new in this partition, its start offset is first chosen and made durable, so
        that the next leader cannot choose a later one and skip records.
        """
        limits = self._leader.rules(self.key.group_id).limits

        def begin(error: ErrorCode = ErrorCode.NONE) -> None:
            if error is ErrorCode.NONE:
                self.partition = self._window(state, limits)
                if self.partition.deadline is not None:
                    self._leader.touched(self)
                self._failed_sent = self.partition.failed
                self._note_failed()
                self._watchers.wake()
                if self.rests:
                    self.rest()

        if state.start == NO_OFFSET:

            def found(offset: int) -> None:
                nonlocal state
                state = DurableState(offset)
                self._snapshot = self._snapshot._replace(deleted=self.replica.log_start_offset)
                self._save(begin, state)

            self._find_start(found)
        else:
            begin()

    def _window(self, state: DurableState, limits: ShareLimits) -> SharePartition:
        """Return the object that tracks the group's in-flight records in this partition.

        If one was cached when the group's last member left, it is reused, so that its redelivery
        backoffs continue. Otherwise a new one is built from the stored `state`.
        """
        now_us = self._reactor.now_us()
        kept = self._leader.resting.take(self.key, self.epoch, state)
        if kept is not None:
            kept.adopt(limits, now_us)
            kept.end_pauses(now_us)
            return kept
        traffic = self._leader.traffic.of(self.key.group_id, self.key.topic_id)
        chance = self._reactor.random.random
        return SharePartition(state, limits, traffic, now_us=now_us, chance=chance)

    def _follow_rules(self, partition: SharePartition) -> GroupRules:
        """Look up the share group's current settings, apply those for deliveries (such as the lock
        duration and the delivery count limit) to `partition`, and return the settings."""
        rules = self._leader.rules(self.key.group_id)
        if partition.adopt(rules.limits, self._reactor.now_us()):
            self._leader.touched(self)
            self._reactor.call_soon(self._watchers.wake)
        return rules

    def _find_start(self, found: Callable[[int], None]) -> None:
        """Call `found` with the group's start offset in a partition that is new to it."""

        def answered(error: ErrorCode, is_added: bool) -> None:
            if self.closed is not None:
                return
            if error is not ErrorCode.NONE:
                again = partial(self._find_start, found)
                self._reactor.call_at(self._reactor.now_us() + AGAIN_US, again)
            elif is_added:
                found(self.replica.log_start_offset)
            else:
                self._find_reset_offset(found)

        self._leader.is_added(self.key, answered)

    def _find_reset_offset(self, found: Callable[[int], None]) -> None:
        """Call `found` with the offset that share.auto.offset.reset selects. A read from the disk
        that fails is retried."""
        age_ms, replica = self._leader.rules(self.key.group_id).first_age_ms, self.replica
        if age_ms in (0, inf):
            found(replica.log_start_offset if age_ms else replica.high_watermark)
            return
        since_ms, search = self._reactor.wall_ms() - int(age_ms), TimeSearch()

        def look(failure: ReadFailed | None = None) -> None:
            if self.closed is not None:
                return
            try:
                with replica.nowait():
                    first = replica.offset_for_timestamp(since_ms, search)
            except WouldBlock as blocked:
                blocked.wait(look)
            except KafkaError as error:
                self._leader.drop(self, error.code)
            else:
                found(replica.high_watermark if first is None else first.offset)

        look()

    def _save(self, done: Done | None, state: DurableState | None = None) -> None:
        """Schedule a write of this share partition's state to the share coordinator, after the
        write in flight if there is one. `done` is called when the state is durable, or with an
        error if the share partition closes first."""
        if done is not None:
            self._waiting.append(done)
        self._changed = True
        if state is not None:
            self._snapshot = self._snapshot._replace(state=state)
        if not self._writing:
            self._writing = True
            self._reactor.call_soon(self._write)

    def _write(self) -> None:
        if self.closed is not None:
            return
        self._sent += self._waiting
        self._waiting.clear()
        self._changed = False
        value, partition, write = self._snapshot, self.partition, self._leader.states.write
        if partition is not None:
            state = partition.take_changes()
            self._updated_ranges += len(state.batches)
            # An update is worthwhile only if the window is larger than a small snapshot, than all
            # updates since the last snapshot, and than twice this update.
            cheap_ranges = max(WHOLE_RANGES_MAX, self._updated_ranges, 2 * len(state.batches))
            if self._updates_left and len(partition) > cheap_ranges:
                self._updates_left -= 1
                write = self._leader.states.update
            else:
                self._updates_left = UPDATES_MAX if self._leader.states.takes_updates else 0
                self._updated_ranges = 0
                state = partition.durable()
            value = value._replace(state=state, done=partition.done)
            self._failed_sent = partition.failed
        self._snapshot = value._replace(snapshot_epoch=value.snapshot_epoch + 1)
        write(self.key, self._snapshot, self._written)

    def _written(self, error: ErrorCode, restarted: ShareSnapshot | None) -> None:
        if self.closed is not None:
            return
        if error in NOT_READY:
            self._updates_left = 0  # The coordinator may or may not have the last changes.
            self._reactor.call_at(self._reactor.now_us() + AGAIN_US, self._write)
        elif error is not ErrorCode.NONE:
            self._leader.drop(self, error)
        else:
            if restarted is not None:
                self._snapshot = self._snapshot._replace(
                    snapshot_epoch=restarted.snapshot_epoch, state_epoch=restarted.state_epoch
                )
            sent, self._sent = self._sent, []
            self._writing = self._changed
            if self._changed:
                self._reactor.call_soon(self._write)
            for done in sent:
                done(ErrorCode.NONE)
            self._note_failed()
            if self.rests:
                self.rest()

    def _note_failed(self) -> None:
        """Start to write failed records to the dead-letter topic, but only those that the share
        coordinator has already stored as failed for good (ARCHIVING).

        If a dead letter were written before that, the next leader could deliver the record again
        after a failover.
        """
        if self.partition is not None:
            self.failed = self.partition.still_failed(self._failed_sent)
        if self.failed:
            self._leader.write_dead_letters(self)

    def archive(self, failed: list[FailedRecords], end: int) -> None:
        """Mark the `failed` records before offset `end` as done, and save that state. The caller
        has written them durably to the dead-letter topic, or the group has no such topic any
        more."""
        if self.partition is not None:
            self.partition.archive(failed, end)
            self._save(None)
            self._after()

    def skip_deleted(self) -> None:
        """Advance the group's start offset to the log start offset, after retention or
        DeleteRecords has removed records.

        The number of unfinished offsets that are skipped is stored in the same write as the new
        start offset. So they are counted as deleted exactly once, and never as consumed.
        """
        if self.partition is None:
            return
        if deleted := self.partition.trim(self.replica.log_start_offset):
            self._snapshot = self._snapshot._replace(deleted=self._snapshot.deleted + deleted)
            self.failed = self.partition.still_failed(self.failed)
            self._save(None)
            self._leader.touched(self)

    def check(self) -> None:
        """Find out whether an administrator has reset or deleted this share partition's state, by
        writing the state again. If so, the share coordinator refuses the write, and the share
        partition closes."""
        self._save(None)

    def rest(self) -> None:
        """Close the share partition as soon as its state and dead letters are written, because
        its group has no members on this broker. If a member uses it again before that, it stays
        open."""
        self.rests = True
        if not self._writing and not self.failed and not self._deciding:
            if self.partition is not None and self.closed is None:
                self._leader.resting.keep(self.key, self.epoch, self.partition)
            self._leader.drop(self, ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def close(self, error: ErrorCode) -> None:
        """Fail all pending acknowledgements with `error`, and wake waiting fetches. Writes in
        flight may or may not take effect."""
        self.closed = error
        waiting = [*self._sent, *self._waiting, *filter(None, self._deciding.values())]
        self._sent, self._waiting, self._deciding = [], [], {}
        for done in waiting:
            done(error)
        self._watchers.wake()

    # --- members

    def watch(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Call `callback` once when records may have become available, or the share partition
        closes. Return a function that cancels the callback."""
        return self._watchers.add(callback)

    def deliver(self, member: str, wanted: ShareDemand) -> Delivery:
        """Acquire available records for the member, and return them. The result is empty if there
        are none, or the state is still loading."""
        partition = self.partition
        if partition is None:
            return NOTHING
        before = partition.start, partition.end, len(partition)
        delivery = NOTHING
        try:
            delivery = self._deliver(partition, member, wanted)
        finally:
            if not delivery.acquired and before != (partition.start, partition.end, len(partition)):
                self._save(None)  # no acknowledgement follows, and the lag has changed
        return delivery

    def _deliver(self, partition: SharePartition, member: str, wanted: ShareDemand) -> Delivery:
        rules, replica = self._follow_rules(partition), self.replica
        self.skip_deleted()
        end = replica.last_stable_offset if rules.read_committed else replica.high_watermark
        if self._leader.is_full:
            # Too many ranges are tracked. Deliver only records already in the window, since
            # finishing them frees memory.
            end = min(end, partition.end)  # Only finishing these makes space.
        for attempt in range(READS_MAX):
            offset = partition.next_offset(wanted.if_isolated)
            if offset is None or offset >= end:
                if attempt and partition.next_is_isolated:  # It was behind offsets without records.
                    self._reactor.call_soon(self._watchers.wake)
                return NOTHING
            try:
                batches = self._reader.read(offset, end, wanted, rules.read_committed)
            except WouldBlock as blocked:
                self._wait(blocked)
                return NOTHING
            self._read_failed = None
            if not batches:
                return NOTHING
            read = self._reader.locate(offset, batches, wanted, rules.limits.record_locks)
            acquired = partition.acquire(
                *(member, self._reactor.now_us(), read, wanted.records),
                exactly=wanted.exactly,
                if_isolated=wanted.if_isolated,
            )
            self._leader.touched(self)
            if acquired:
                return Delivery(self._reader.records_of(batches, acquired), acquired)
        self._reactor.call_soon(self._watchers.wake)  # nothing but markers so far
        return NOTHING

    def _wait(self, blocked: WouldBlock) -> None:
        """Start the background read of records that a fetch did not find in memory, and wake the
        waiting fetches when it ends. Raise KafkaError if the previous read from the disk has
        failed."""
        failure, self._read_failed = self._read_failed, None
        if failure is not None:
            raise read_error(failure)
        if not self._is_reading:
            self._is_reading = True
            blocked.wait(self._read_ended)

    def _read_ended(self, failure: ReadFailed | None) -> None:
        self._is_reading, self._read_failed = False, failure
        self._watchers.wake()

    def acknowledge(
        self, member: str, acknowledgements: Iterable[Acknowledgement], done: Done
    ) -> None:
        """Apply a member's acknowledgements, and call `done` when the new state is durable. If
        KafkaError is raised, none was applied."""
        if self.partition is None:
            raise KafkaError(
                ErrorCode.INVALID_RECORD_STATE,
                "the member has no locks: the partition's leader is new, and delivers the records "
                "again",
            )
        now_us = self._reactor.now_us()
        self._follow_rules(self.partition)
        if self.partition.acknowledge(member, now_us, acknowledgements):
            self._ended(self.partition, done)
        else:
            done(ErrorCode.NONE)
        self._after()

    def release(self, member: str) -> None:
        """Release all records of a member that has left, so that other members can acquire them."""
        if self.partition is not None:
            self._follow_rules(self.partition)
            if self.partition.release(member, self._reactor.now_us()):
                self._ended(self.partition, None)
                self._after()

    def expire(self, now_us: int) -> None:
        """End the acquisition locks and redelivery backoffs that have expired by `now_us`."""
        if self.partition is not None:
            self._follow_rules(self.partition)
            has_due = self.partition.end_pauses(now_us)
            if self.partition.expire(now_us):
                self._ended(self.partition, None)
                self._after()
            elif has_due:
                self._after()
            else:
                self._leader.touched(self)

    def _ended(self, partition: SharePartition, done: Done | None) -> None:
        """Save the state after deliveries have ended (by acknowledgement, lock timeout or a
        member's departure), and call `done` when it is durable.

        If records were rejected or have used up their deliveries, this write first waits until the
        group's settings are up to date, since those decide what happens to the records. Later
        acknowledgements do not wait behind it.
        """
        undecided, ticket = partition.take_undecided(), object()

        def decide() -> None:
            self._follow_rules(partition)
            partition.decide(undecided, self._reactor.now_us())
            self._save(self._deciding.pop(ticket))
            self._after()

        if undecided:
            self._deciding[ticket] = done
            self._with_current_rules(decide)
        else:
            self._save(done)

    def _after(self) -> None:
        self._leader.touched(self)
        self._watchers.wake()


class ShareLeader:
    """The share partitions of all groups, in the partitions that this broker leads."""

    def __init__(
        self,
        reactor: Reactor,
        exists: Callable[[str, Done], None],
        is_added: Callable[[ShareKey, Callable[[ErrorCode, bool], None]], None],
        states: ShareStates,
        rules: Callable[[str], GroupRules],
        catch_up: CatchUp,
        write_dead_letters: Callable[[LedSharePartition], None],
    ) -> None:
        """`exists` asks a group's coordinator whether that share group exists
        (`ShareGroupExistence.ask`), and `is_added` is `AddedPartitions.ask`. `rules` returns a
        share group's settings by its id."""
        self.reactor = reactor
        self.exists = exists
        self.is_added = is_added
        self.states = states
        self.rules = rules
        self.catch_up = catch_up
        self.write_dead_letters = write_dead_letters
        self.traffic = GroupTraffic()
        self.resting = RestingWindows()
        self.decoded_batches = DecodedBatches()
        self._doubted: set[str] = set()
        """`forget_deleted_groups` has asked the group coordinators whether these share groups still
        exist, and has no response yet."""
        self.ranges = 0
        self._ranges_of: dict[LedSharePartition, int] = {}
        self._of_group: dict[str, dict[LedSharePartition, None]] = {}
        self._led: dict[tuple[bytes, int], dict[str, LedSharePartition]] = {}
        """Open share partitions by (topic id, partition), then by group id."""
        self._timers = Deadlines[LedSharePartition](reactor, self._look, PAUSED_US)

    @only_reads
    def __len__(self) -> int:
        return sum(map(len, self._led.values()))

    @only_reads
    def __iter__(self) -> Iterator[LedSharePartition]:
        return iter([led for groups in self._led.values() for led in groups.values()])

    @property
    def is_full(self) -> bool:
        """Return whether the share groups on this broker have reached their common memory limit,
        RANGES_MAX ranges of offsets. Members then get only records that are already in flight."""
        return self.ranges > RANGES_MAX

    @property
    def failed(self) -> int:
        """Return the number of records on this broker that were rejected or have used up their
        deliveries, and are not yet written to their share group's dead-letter topic."""
        return sum([each.last + 1 - each.first for led in self for each in led.failed])

    @only_reads
    def find(self, key: ShareKey) -> LedSharePartition | None:
        """Return the share partition `key` (one share group in one topic partition) if this broker
        is currently serving it, or else None."""
        return self._led.get((key.topic_id, key.partition), {}).get(key.group_id)

    def obtain(self, group_id: str, replica: Replica) -> LedSharePartition:
        """Return the group's share partition for the replica's current leader epoch. If there is
        none, create it and start loading its state."""
        key = ShareKey(group_id, replica.topic_id, replica.partition)
        led = self.find(key)
        if led is None or led.epoch != replica.leader_epoch:
            if led is not None:
                self.drop(led, ErrorCode.NOT_LEADER_OR_FOLLOWER)
            led = LedSharePartition(key, replica, self)
            self._led.setdefault((key.topic_id, key.partition), {})[group_id] = led
            self._of_group.setdefault(group_id, {})[led] = None
            led.load()
        led.rests = False
        return led

    def resume(self, group_id: str, replica: Replica) -> None:
        """Start serving a share group in the partition of `replica` although no member fetches from
        it, in order to write the failed records that a previous leader has not yet written to the
        dead-letter topic."""
        if self.find(ShareKey(group_id, replica.topic_id, replica.partition)) is None:
            self.obtain(group_id, replica).rests = True

    def drop(self, led: LedSharePartition, error: ErrorCode) -> None:
        """Close a share partition, and fail its pending requests with `error`. The next request
        loads its state again.

        Fencing errors reach clients as NOT_LEADER_OR_FOLLOWER, so that they retry.
        """
        partition = led.key.topic_id, led.key.partition
        groups = self._led.get(partition, {})
        if groups.get(led.key.group_id) is led:
            del groups[led.key.group_id]
            if not groups:
                del self._led[partition]
            of_group = self._of_group[led.key.group_id]
            del of_group[led]
            if not of_group:
                del self._of_group[led.key.group_id]
        self.ranges -= self._ranges_of.pop(led, 0)
        self._timers.forget(led)
        led.close(ErrorCode.NOT_LEADER_OR_FOLLOWER if error in _EXCLUDED else error)

    def rest(self, group_id: str) -> None:
        """Close all of a group's share partitions on this broker, each as soon as its state and
        dead letters are written. The caller has found that no member of the group fetches from this
        broker any more. An administrator may then change the stored state."""
        for led in list(self._of_group.get(group_id, ())):
            led.rest()

    def forget_deleted_groups(self) -> None:
        """Drop the metrics and cached windows of share groups that were deleted. A group that has
        any, but no open share partition on this broker, is looked up at its coordinator."""
        known = {*self.traffic.groups, *[key.group_id for key, _ in self.resting]}
        for group_id in sorted(known - self._of_group.keys() - self._doubted):
            self._doubted.add(group_id)
            self.exists(group_id, partial(self._forget_if_deleted, group_id))

    def _forget_if_deleted(self, group_id: str, error: ErrorCode) -> None:
        self._doubted.remove(group_id)
        if error is ErrorCode.GROUP_ID_NOT_FOUND and group_id not in self._of_group:
            self.traffic.forget(group_id)
            self.resting.forget_group(group_id)

    def leadership(self, replica: Replica) -> None:
        """Close the share partitions of earlier leader epochs, after this replica has gained or
        lost the leadership."""
        self.resting.forget(replica.topic_id, replica.partition)
        groups = self._led.get((replica.topic_id, replica.partition), {})
        for led in list(groups.values()):
            if not replica.is_leader or led.epoch != replica.leader_epoch:
                self.drop(led, ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def touched(self, led: LedSharePartition) -> None:
        """Reschedule a share partition's timer for its next lock or backoff expiry, and update the
        broker's count of tracked offset ranges. Call this after the state of its records has
        changed."""
        if led.partition is not None and led.closed is None:
            self._timers.set(led, led.partition.deadline)
            self.ranges += len(led.partition) - self._ranges_of.get(led, 0)
            self._ranges_of[led] = len(led.partition)

    def _look(self, led: LedSharePartition, passed_us: int) -> None:
        led.expire(passed_us)
