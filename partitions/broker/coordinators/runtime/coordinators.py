"""Keeps one broker's coordinators for an internal topic, and maps group ids and transactional ids
to its partitions."""

import struct
from collections.abc import Callable
from functools import lru_cache, partial
from typing import NamedTuple, Protocol

from metadata.cluster.image import MetadataImage
from metadata.cluster.leaders import Leader
from partitions.broker.coordinators.runtime.coordinator import (
    CoordinatorState,
    PartitionCoordinator,
)
from partitions.broker.replicas.interface import Replica
from partitions.broker.replicas.watchers import ReplicaWatchers
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.backoff import pause_after
from raftlog.only_reads import only_reads
from raftlog.seams import Reactor
from raftlog.time_slices import TimeSlices

CatchUp = Callable[[Callable[[bool], None]], None]
"""Calls back with True once the broker's metadata is as new as any broker's was at the call, or
with False if that cannot be ensured."""
ID_BYTES_MAX = 4096
"""A group id or transactional id may have this many bytes, which stays well below the 32 KiB that
the log's records allow."""
RELOAD_FIRST_US = 1_000_000
RELOAD_MAX_US = 60_000_000
"""After a partition's coordinator has failed, this broker does not load it again for a pause, which
doubles with each failure up to this limit. Other brokers have pauses of their own."""
FORGET_FAILURES_US = 600_000_000
"""A failure counts as the first if there was none for this long."""
NEW_TERM_US = 100_000
"""A new term begins this long after a failure, so that the successor has the appends in flight."""
PASS_ON_US = 500_000
"""A broker that leads a partition during its pause looks for a successor at this interval."""
HANDOVER_US = 2_000_000
"""A failed coordinator is still reported for this long after its term. By then another broker has
a coordinator for the partition, or clients can see that it has no leader."""


class _Failures(NamedTuple):
    """The recent failures of one partition's coordinators on this broker, whatever their terms."""

    total: int
    last_us: int
    reason: str

    @property
    def reload_us(self) -> int:
        return self.last_us + pause_after(self.total, RELOAD_FIRST_US, RELOAD_MAX_US)


class Leaders(Protocol):
    """Which broker leads each partition, as far as this broker knows."""

    def leader(self, group: int) -> Leader | None:
        """Return the newest known leader of a partition's Raft group, or None if none is known."""

    @property
    def leader_changes(self) -> ReplicaWatchers:
        """The watchers that are called whenever this broker learns of a new leader."""


class LoadingPauses(Protocol):
    """Keeps a partition's leadership away from this broker while that does not load it."""

    def announce(self, group: int, end_us: int) -> None:
        """Tell the other brokers until when this one does not load a Raft group's coordinator."""

    def pass_on(self, group: int) -> None:
        """Give up a Raft group's leadership, if another broker can load its coordinator now."""


@lru_cache(maxsize=1024)
@only_reads
def partition_for(name: str, count: int) -> int:
    """Return which of `count` partitions coordinates a group or transactional id. The hash is
    Java's String.hashCode without its sign bit."""
    value = 0
    data = name.encode("utf-16-be", "surrogatepass")
    for unit in struct.unpack(f">{len(data) // 2}H", data):
        value = (31 * value + unit) & 0xFFFF_FFFF
    return (value & 0x7FFF_FFFF) % count


class Coordinators[C: PartitionCoordinator]:
    """A coordinator for each partition of the internal `topic` that this broker leads."""

    invalid_id = ErrorCode.INVALID_REQUEST
    """Clients get this error for a group id or transactional id that is too long."""

    def __init__(
        self,
        topic: str,
        reactor: Reactor,
        image: Callable[[], MetadataImage],
        expiry_interval_us: int,
    ) -> None:
        self.topic = topic
        self._reactor = reactor
        self._image = image
        self._expiry_interval_us = expiry_interval_us
        self._coordinators: dict[int, C] = {}
        self._handing_over: dict[int, C] = {}
        """The failed coordinators whose terms have just ended, by partition."""
        self._slices = TimeSlices(reactor)
        self._failures: dict[int, _Failures] = {}
        self.start_new_term: Callable[[int], None] = lambda group: None
        """Set by the broker. It ends this broker's term as the leader of a Raft group."""
        self.failure_count = 0
        """How often any of these coordinators has failed since the broker's start."""
        self.pauses: LoadingPauses | None = None
        """Set by the broker."""

    def _make(self, replica: Replica) -> C:
        """Create the coordinator for a replica whose leadership has just been confirmed."""
        raise NotImplementedError

    def start(self) -> None:
        """Start the timer that periodically makes this broker's coordinators delete expired state,
        such as old offsets or unused transactional ids."""
        self._reactor.call_at(self._reactor.now_us() + self._expiry_interval_us, self._expire)

    def _expire(self) -> None:
        # Each coordinator does its first slice of work at once, and there may be fifty of them.
        for coordinator in self._coordinators.values():
            self._slices.later(partial(_expire_if_active, coordinator))
        self._slices.later(self.start)  # last, so that a short interval cannot fill the queue

    def leadership(self, replica: Replica) -> None:
        """Close a partition's old coordinator and create a new one as needed, after this replica
        has gained or lost the leadership."""
        if replica.topic != self.topic:
            return
        former = self._coordinators.get(replica.partition)
        if former is not None:
            if replica.is_leader and former.epoch == replica.leader_epoch:
                return
            del self._coordinators[replica.partition]
            if former.state is CoordinatorState.FAILED:
                self._hand_over(former)
            former.close()
        if replica.is_leader:
            self._handing_over.pop(replica.partition, None)
            coordinator = self._coordinators[replica.partition] = self._make(replica)
            coordinator.on_failed = partial(self._failed, replica)
            failures = self._failures.get(replica.partition)
            if failures is not None and self._reactor.now_us() < failures.reload_us:
                coordinator.load_at(failures.reload_us, failures.reason)
                self._pass_on_soon(replica, coordinator)
            else:
                coordinator.guard.run(coordinator.load)

    def _pass_on_soon(self, replica: Replica, waiting: C) -> None:
        """Offer the leadership to other brokers for as long as a coordinator waits to load."""

        def pass_on() -> None:
            if waiting.state is CoordinatorState.FAILED and not waiting.guard.is_stopped:
                self._pass_on_soon(replica, waiting)
                if self.pauses is not None:
                    self.pauses.pass_on(replica.group)

        self._reactor.call_at(self._reactor.now_us() + PASS_ON_US, pass_on)

    def _hand_over(self, failed: C) -> None:
        """Keep reporting a failed coordinator after its term. Until the next leader is confirmed,
        no broker has a coordinator for the partition, and all would look complete and healthy."""

        def forget() -> None:
            if self._handing_over.get(failed.partition) is failed:
                del self._handing_over[failed.partition]

        self._handing_over[failed.partition] = failed
        self._reactor.call_at(self._reactor.now_us() + HANDOVER_US, forget)

    def _failed(self, replica: Replica) -> None:
        """Count a coordinator's failure, and get its partition a new term.

        Another broker then loads it, which helps if the cause is in this broker's release or files.
        If all fail, the leadership goes to each when its pause is over.
        """
        coordinator, now_us = self._coordinators[replica.partition], self._reactor.now_us()
        before = self._failures.get(replica.partition)
        total = before.total if before and now_us < before.last_us + FORGET_FAILURES_US else 0
        self._failures[replica.partition] = _Failures(total + 1, now_us, coordinator.failure)
        self.failure_count += 1
        end_us = self._failures[replica.partition].reload_us

        def end_term() -> None:
            if self.pauses is not None:
                self.pauses.announce(replica.group, end_us)
            if coordinator.state is CoordinatorState.FAILED:
                self.start_new_term(replica.group)

        self._reactor.call_at(now_us + NEW_TERM_US, end_term)

    @only_reads
    def partition_of(self, name: str) -> int | None:
        """Return the partition whose leader coordinates the group or transactional id, or None if
        the internal topic does not exist yet. Raise KafkaError if the id is too long."""
        if len(name) > ID_BYTES_MAX or len(name.encode()) > ID_BYTES_MAX:
            text = f"a group id or transactional id has at most {ID_BYTES_MAX} bytes"
            raise KafkaError(self.invalid_id, text)
        topic = self._image().topic(self.topic)
        return None if topic is None else partition_for(name, len(topic.partitions))

    @only_reads
    def node_of(self, name: str, leaders: Leaders) -> int | None:
        """Return the broker that coordinates the group or transactional id, or None if that is
        unknown. Raise KafkaError if the id is too long."""
        number = self.partition_of(name)
        topic = self._image().topic(self.topic)
        if topic is None or number is None:
            return None
        leader = leaders.leader(topic.partitions[number].group)
        return None if leader is None else leader.node

    @only_reads
    def nodes(self, leaders: Leaders) -> set[int] | None:
        """Return the brokers that lead partitions of the internal topic, or None if any leader is
        unknown."""
        topic = self._image().topic(self.topic)
        found = [leaders.leader(each.group) for each in topic.partitions] if topic else []
        return None if None in found else {leader.node for leader in found if leader}

    @only_reads
    def find(self, name: str) -> C:
        """Return the coordinator of a group or transactional id, if it is on this broker and
        active.

        Otherwise raise KafkaError with NOT_COORDINATOR, COORDINATOR_LOAD_IN_PROGRESS or
        COORDINATOR_NOT_AVAILABLE.
        """
        partition = self.partition_of(name)
        return self.at(-1 if partition is None else partition)

    @only_reads
    def at(self, partition: int) -> C:
        """Return the active coordinator of a partition. Raise KafkaError if it is not on this
        broker, is still loading, or has failed."""
        coordinator = self._coordinators.get(partition)
        if coordinator is None or coordinator.state is CoordinatorState.CLOSED:
            raise KafkaError(
                ErrorCode.NOT_COORDINATOR,
                "this broker is not the coordinator; find the coordinator again",
            )
        if coordinator.state is not CoordinatorState.ACTIVE:
            raise _not_ready(self.topic, coordinator)
        return coordinator

    @only_reads
    def all(self) -> list[C]:
        """Return all active coordinators on this broker. Raise KafkaError if any is still loading
        or has failed, because a listing would lack its part."""
        by_state = self.by_state()
        if not_ready := by_state[CoordinatorState.FAILED] or by_state[CoordinatorState.LOADING]:
            raise _not_ready(self.topic, not_ready[0])
        return by_state[CoordinatorState.ACTIVE]

    @only_reads
    def by_state(self) -> dict[CoordinatorState, list[C]]:
        """Return this broker's coordinators grouped by state, and sorted by partition. FAILED
        includes those that have failed in a term that has just ended."""
        found: dict[CoordinatorState, list[C]] = {state: [] for state in CoordinatorState}
        for partition, coordinator in sorted((self._handing_over | self._coordinators).items()):
            is_former = partition in self._handing_over
            found[CoordinatorState.FAILED if is_former else coordinator.state].append(coordinator)
        return found


def _expire_if_active(coordinator: PartitionCoordinator) -> None:
    if coordinator.state is CoordinatorState.ACTIVE:
        coordinator.guard.run(coordinator.expire)


@only_reads
def _not_ready(topic: str, coordinator: PartitionCoordinator) -> KafkaError:
    if coordinator.state is CoordinatorState.LOADING:
        return KafkaError(
            ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "the coordinator is still loading its log"
        )
    return KafkaError(
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        f"the coordinator of {topic}-{coordinator.partition} has failed; see the broker's log",
    )
