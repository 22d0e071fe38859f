"""The share groups of a partition, at its leader.

The leader reads a group's state from its coordinator when the first member comes. Deliveries need
no write. The end of one does: an acknowledgement is answered when the new state is durable there.
There is one write at a time, which has all changes until then, so their order is that of the
requests. When the leadership ends, everything is dropped, and the next leader reads the state.

Where a new group begins, and what becomes of a record that has failed, follows from settings and is
stored for good. Both wait until the image here has every setting that was acknowledged before.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from math import inf
from typing import NamedTuple

from partitions.coordinators.groups.share.reading import ShareDemand, ShareReader, with_records
from partitions.coordinators.groups.share.resting import RestingWindows
from partitions.coordinators.groups.share.share_partition import (
    Acknowledgement,
    Acquired,
    DurableState,
    FailedRecords,
    RecordState,
    ShareLimits,
    SharePartition,
)
from partitions.coordinators.groups.share.state_coordinators import ShareStates
from partitions.coordinators.groups.share.state_records import NO_OFFSET, ShareKey, ShareSnapshot
from partitions.coordinators.groups.share.traffic import GroupTraffic
from partitions.coordinators.runtime.coordinators import CatchUp
from partitions.coordinators.runtime.state import Done
from partitions.errors import ErrorCode, KafkaError
from partitions.replicas.interface import Replica
from partitions.replicas.offline import read_error
from partitions.replicas.watchers import ReplicaWatchers
from partitions.storage.reading import TimeSearch
from raftlog.deadlines import Deadlines
from raftlog.errors import ReadFailed, WouldBlock
from raftlog.only_reads import only_reads
from raftlog.seams import Reactor
from raftlog.thresholds import threshold

AGAIN_US = 200_000
"""Pause before the coordinator is asked again."""
PAUSED_US = 500_000
"""A deadline that is noticed later means that the process was paused: requests are read first."""
RANGES_MAX = 2_000_000
"""Limit of ranges with a state of their own, over all groups: 200 bytes each. Above it, members get
no new records."""
READS_MAX = 10
"""Reads for one delivery, if they find nothing but markers and aborted transactions."""
WHOLE_RANGES_MAX = threshold(32, tiny=(0, 2))
"""A window with more ranges is written as updates, until these are as large as it is."""
UPDATES_MAX = threshold(1000, tiny=(1, 3))
"""The most updates that follow one snapshot."""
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
"""There is another leader, or an administrator has set or deleted the state."""


class GroupRules(NamedTuple):
    """The settings of a share group."""

    limits: ShareLimits = ShareLimits()
    first_age_ms: float = 0
    """share.auto.offset.reset: a new group begins with the first record that is not older. 0: with
    the next one."""
    read_committed: bool = False
    """share.isolation.level."""
    dead_letter_topic: str = ""
    """errors.deadletterqueue.topic.name."""
    copies_records: bool = False
    """errors.deadletterqueue.copy.record.enable."""


class Delivery(NamedTuple):
    """Batches, and which of their records the member has acquired."""

    records: bytes
    acquired: list[Acquired]


NOTHING = Delivery(b"", [])


class LedSharePartition:
    """One group in one partition, during one leadership."""

    def __init__(self, key: ShareKey, replica: Replica, leader: ShareLeader) -> None:
        self.key = key
        self.epoch = replica.leader_epoch
        self.closed: ErrorCode | None = None
        """Why it is not used any more."""
        self.partition: SharePartition | None = None
        """None until the state is there."""
        self.replica = replica
        self._leader = leader
        self._reactor = leader.reactor
        self._snapshot = ShareSnapshot(DurableState(NO_OFFSET))
        self._watchers = ReplicaWatchers()
        self._waiting: list[Done] = []
        """Acknowledgements that no write has yet."""
        self._sent: list[Done] = []
        self._changed = self._writing = False
        self._updates_left = self._updated_ranges = 0
        self.failed: list[FailedRecords] = []
        """Records whose dead letters are missing, as of the last write."""
        self._failed_sent: list[FailedRecords] = []
        self.rests = False
        """Are there no members?"""
        self._reader = ShareReader(replica)
        self._is_reading = False
        """Does it wait for the disk? There is one such read at a time."""
        self._read_failed: ReadFailed | None = None
        """For the next member that would have to wait."""
        self._deciding: dict[object, Done | None] = {}
        """Ends of deliveries that wait for current settings."""

    # --- the durable state

    def load(self) -> None:
        """Read the state if the group exists, until its coordinators have answered."""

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
                has_failed = any(each.state is RecordState.ARCHIVING for each in batches)
                insists = start == NO_OFFSET or has_failed
                self._with_current_rules(lambda: self._begin(value.state), insists=insists)

        if self.closed is None:
            self._leader.exists(self.key.group_id, exists)

    def _with_current_rules(self, then: Callable[[], None], *, insists: bool = True) -> None:
        """Call `then` when the rules have all changes until now, unless this is closed before.
        Without `insists` also if the controller cannot be reached."""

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
        """The start of a new group is written first: the next leader must not choose a later
        one."""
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
        """The window that the last member has left, with its pauses, or else a new one."""
        now_us = self._reactor.now_us()
        kept = self._leader.resting.take(self.key, self.epoch, state)
        if kept is not None:
            kept.adopt(limits, now_us)
            kept.end_pauses(now_us)
            return kept
        traffic = self._leader.traffic.of(self.key.group_id)
        chance = self._reactor.random.random
        return SharePartition(state, limits, traffic, now_us=now_us, chance=chance)

    def _follow_rules(self, partition: SharePartition) -> GroupRules:
        """Give the window the group's present settings, and return them."""
        rules = self._leader.rules(self.key.group_id)
        if partition.adopt(rules.limits, self._reactor.now_us()):
            self._leader.touched(self)
            self._reactor.call_soon(self._watchers.wake)
        return rules

    def _find_start(self, found: Callable[[int], None]) -> None:
        """Where a new group begins. A read that fails is repeated."""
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
        """Write the state at the end of the pass, or after the write under way."""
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

    def _written(self, error: ErrorCode) -> None:
        if self.closed is not None:
            return
        if error in NOT_READY:
            self._updates_left = 0  # The coordinator may or may not have the last changes.
            self._reactor.call_at(self._reactor.now_us() + AGAIN_US, self._write)
        elif error is not ErrorCode.NONE:
            self._leader.drop(self, error)
        else:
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
        """A dead letter must not be written before the state says that its record is not delivered
        again."""
        if self.partition is not None:
            self.failed = self.partition.still_failed(self._failed_sent)
        if self.failed:
            self._leader.write_dead_letters(self)

    def archive(self, failed: list[FailedRecords], end: int) -> None:
        """The dead letters of these records are durable, as far as they are before `end`."""
        if self.partition is not None:
            self.partition.archive(failed, end)
            self._save(None)
            self._after()

    def skip_deleted(self) -> None:
        """Move the window past what the log has lost. The number of offsets that were not done is
        stored with the window's new start, so they are counted once, and never as done."""
        if self.partition is None:
            return
        if deleted := self.partition.trim(self.replica.log_start_offset):
            self._snapshot = self._snapshot._replace(deleted=self._snapshot.deleted + deleted)
            self.failed = self.partition.still_failed(self.failed)
            self._save(None)
            self._leader.touched(self)

    def check(self) -> None:
        """Write the state again: if an administrator has changed or deleted it, this is closed."""
        self._save(None)

    def rest(self) -> None:
        """Close this when everything is written, unless it is used again before."""
        self.rests = True
        if not self._writing and not self.failed and not self._deciding:
            if self.partition is not None and self.closed is None:
                self._leader.resting.keep(self.key, self.epoch, self.partition)
            self._leader.drop(self, ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def close(self, error: ErrorCode) -> None:
        """Answer everything that waits; the outcome of its writes is unknown."""
        self.closed = error
        waiting = [*self._sent, *self._waiting, *filter(None, self._deciding.values())]
        self._sent, self._waiting, self._deciding = [], [], {}
        for done in waiting:
            done(error)
        self._watchers.wake()

    # --- members

    def watch(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Run `callback` once when records may have become available, or this is closed. Returns a
        function that cancels it."""
        return self._watchers.add(callback)

    def deliver(self, member: str, wanted: ShareDemand) -> Delivery:
        """Available records for the member, if there are any."""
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
                return Delivery(with_records(batches, acquired), acquired)
        self._reactor.call_soon(self._watchers.wake)  # nothing but markers so far
        return NOTHING

    def _wait(self, blocked: WouldBlock) -> None:
        """Members ask again when the records are in memory. Raises KafkaError after a failure."""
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
        """Call `done` when the new state is durable. Raises KafkaError if nothing was done."""
        if self.partition is None:
            raise KafkaError(
                ErrorCode.INVALID_RECORD_STATE, "the member has no locks: the leader is new"
            )
        now_us = self._reactor.now_us()
        self._follow_rules(self.partition)
        if self.partition.acknowledge(member, now_us, acknowledgements):
            self._ended(self.partition, done)
        else:
            done(ErrorCode.NONE)
        self._after()

    def release(self, member: str) -> None:
        """The member has left: others get its records."""
        if self.partition is not None:
            self._follow_rules(self.partition)
            if self.partition.release(member, self._reactor.now_us()):
                self._ended(self.partition, None)
                self._after()

    def expire(self, now_us: int) -> None:
        """End the locks and pauses whose time is over."""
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
        """Write the ends of deliveries. If records have failed, these wait; later ones need not."""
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
    """The share groups of all partitions that this broker leads."""

    def __init__(
        self,
        reactor: Reactor,
        exists: Callable[[str, Done], None],
        states: ShareStates,
        rules: Callable[[str], GroupRules],
        catch_up: CatchUp,
        write_dead_letters: Callable[[LedSharePartition], None],
    ) -> None:
        """`exists`: see `ShareGroupExistence.ask`; `rules` of a group, by its id."""
        self.reactor = reactor
        self.exists = exists
        self.states = states
        self.rules = rules
        self.catch_up = catch_up
        self.write_dead_letters = write_dead_letters
        self.traffic = GroupTraffic()
        self.resting = RestingWindows()
        self._doubted: set[str] = set()
        """The groups for which `forget_deleted_groups` awaits an answer."""
        self.ranges = 0
        self._ranges_of: dict[LedSharePartition, int] = {}
        self._of_group: dict[str, dict[LedSharePartition, None]] = {}
        self._led: dict[tuple[bytes, int], dict[str, LedSharePartition]] = {}
        """By topic id and partition, then by group."""
        self._timers = Deadlines[LedSharePartition](reactor, self._look, PAUSED_US)

    @only_reads
    def __len__(self) -> int:
        return sum(map(len, self._led.values()))

    @only_reads
    def __iter__(self) -> Iterator[LedSharePartition]:
        return iter([led for groups in self._led.values() for led in groups.values()])

    @property
    def is_full(self) -> bool:
        """Do the windows of all groups take so much memory that none may grow?"""
        return self.ranges > RANGES_MAX

    @property
    def failed(self) -> int:
        """Records whose dead letters are missing."""
        return sum([each.last + 1 - each.first for led in self for each in led.failed])

    @only_reads
    def find(self, key: ShareKey) -> LedSharePartition | None:
        """The group's state, if it has members here."""
        return self._led.get((key.topic_id, key.partition), {}).get(key.group_id)

    def obtain(self, group_id: str, replica: Replica) -> LedSharePartition:
        """The group's state, which may have to be read first."""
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
        """Write the dead letters that a former leader has left, also if there are no members."""
        if self.find(ShareKey(group_id, replica.topic_id, replica.partition)) is None:
            self.obtain(group_id, replica).rests = True

    def drop(self, led: LedSharePartition, error: ErrorCode) -> None:
        """Forget a state, and answer with `error`; the next request reads it again."""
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
        """The group has no members here: forget its states when they are written. An administrator
        may change them meanwhile."""
        for led in list(self._of_group.get(group_id, ())):
            led.rest()

    def forget_deleted_groups(self) -> None:
        """Ask the coordinators about the groups that have only counters here, and drop the counters
        of those that no longer exist."""
        for group_id in sorted(self.traffic.groups.keys() - self._of_group.keys() - self._doubted):
            self._doubted.add(group_id)
            self.exists(group_id, partial(self._forget_if_deleted, group_id))

    def _forget_if_deleted(self, group_id: str, error: ErrorCode) -> None:
        self._doubted.remove(group_id)
        if error is ErrorCode.GROUP_ID_NOT_FOUND and group_id not in self._of_group:
            self.traffic.forget(group_id)

    def leadership(self, replica: Replica) -> None:
        """A replica's leadership was confirmed here, or lost."""
        self.resting.forget(replica.topic_id, replica.partition)
        groups = self._led.get((replica.topic_id, replica.partition), {})
        for led in list(groups.values()):
            if not replica.is_leader or led.epoch != replica.leader_epoch:
                self.drop(led, ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def touched(self, led: LedSharePartition) -> None:
        """The locks or pauses have changed."""
        if led.partition is not None and led.closed is None:
            self._timers.set(led, led.partition.deadline)
            self.ranges += len(led.partition) - self._ranges_of.get(led, 0)
            self._ranges_of[led] = len(led.partition)

    def _look(self, led: LedSharePartition, passed_us: int) -> None:
        led.expire(passed_us)
