"""Enforces a `min.insync.replicas` above Raft's majority: acks=all then waits for that many
replicas.

A minimum up to the majority is always met, because a commit is durable on a majority. With a higher
minimum, a write is refused before its append while the ISR is too small. A committed entry is
acknowledged when enough replicas have stored it durably. It fails with
NOT_ENOUGH_REPLICAS_AFTER_APPEND when too few replicas are connected, or too few store it in time.
The ISR is too small by then, so a producer's retries add no further copies.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Protocol

from metadata.cluster.image import Partition
from metadata.cluster.settings import TopicConfig
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.engine import Group
from raftlog.seams import Reactor
from raftlog.types import ReplicaId, Role

LAG_TIME_US = 30_000_000
"""The default of `replica.lag.time.max.ms`, which limits the wait for a replica."""


def reachable_minimum(minimum: int, partition: Partition) -> int:
    """Return `min.insync.replicas`, lowered to the partition's number of replicas as in Kafka.

    During a reassignment, the smaller of the old and the new number counts.
    """
    return min(minimum, len(partition.replicas), len(partition.former or partition.replicas))


def with_reachable_minimum(config: TopicConfig, partition: Partition) -> TopicConfig:
    """Return a topic's settings as they apply to one of its partitions."""
    minimum = reachable_minimum(config.min_insync_replicas, partition)
    if minimum == config.min_insync_replicas:
        return config
    return replace(config, min_insync_replicas=minimum)


class Isr(Protocol):
    """The interface through which the enforcement of `min.insync.replicas` reads and shrinks the
    ISRs of the partitions that this broker leads."""

    def members(self, group: Group) -> list[ReplicaId]:
        """Return the voters that are in sync now, including the leader."""

    def expel_lacking(self, group: Group, index: int) -> None:
        """Remove from the ISR the followers that still lack the Raft entry `index`, after a write
        has waited too long for them."""


class InsyncGate:
    """Refuses or delays the acknowledgement of writes until `min.insync.replicas` replicas have
    them."""

    __slots__ = ("_isr", "_lag_max_us", "_reactor", "_serves")

    def __init__(
        self,
        reactor: Reactor,
        serves: Callable[[ReplicaId, int], bool],
        isr: Isr,
        lag_max_us: int = LAG_TIME_US,
    ) -> None:
        """`serves(replica, group)` tells whether a replica is online, and on this broker or a
        connected one."""
        self._reactor = reactor
        self._serves = serves
        self._isr = isr
        self._lag_max_us = lag_max_us

    def check(self, group: Group, wanted: int) -> None:
        """Check before an append that enough replicas are in sync. Raises NOT_ENOUGH_REPLICAS if
        `wanted` is above the majority, and the ISR is smaller."""
        # A leader that has just stepped down has no ISR. Raft then refuses the append itself.
        if not above_majority(group, wanted) or group.node.role is not Role.LEADER:
            return
        size = len(self._isr.members(group))
        if size < wanted:
            text = f"{size} of at least {wanted} replicas (min.insync.replicas) are in sync"
            raise KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, text)

    def wait(
        self, group: Group, index: int, wanted: int, done: Callable[[ErrorCode], None]
    ) -> None:
        """Call `done` with NONE when `wanted` voters have stored the committed entry `index`, or
        with an error when they cannot do so in time."""
        self._check(group, index, wanted, self._reactor.now_us() + self._lag_max_us, done)

    def _check(
        self, group: Group, index: int, wanted: int, late_us: int, done: Callable[[ErrorCode], None]
    ) -> None:
        outcome = self._outcome(group, index, wanted, late_us)
        if outcome is None:
            group.when_heard(partial(self._check, group, index, wanted, late_us, done))
        else:
            done(outcome)

    def _outcome(self, group: Group, index: int, wanted: int, late_us: int) -> ErrorCode | None:
        """Return the error code for a write that waits for `wanted` replicas, or None if it has to
        wait on."""
        if group.closed or group.node.role is not Role.LEADER:
            return ErrorCode.NOT_LEADER_OR_FOLLOWER
        if self._holders(group, index) >= wanted:
            return ErrorCode.NONE
        if self._live(group) < wanted:
            return ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND
        if self._reactor.now_us() >= late_us:
            self._isr.expel_lacking(group, index)
            return ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND
        return None

    def held(self, group: Group) -> list[tuple[int, int]]:
        """Return (index of the last durable entry, broker id) for each follower in the ISR, the
        highest index first."""
        node = group.node
        return sorted(
            [
                (node.progress[voter].match, voter.node)
                for voter in self._isr.members(group)
                if voter != node.me
            ],
            reverse=True,
        )

    def _live(self, group: Group) -> int:
        return sum(self._serves(voter, group.id) for voter in group.node.configuration.voters)

    def _holders(self, group: Group, index: int) -> int:
        node = group.node
        others = sum(
            node.progress[replica].match >= index
            for replica in node.configuration.voters
            if replica != node.me and replica in node.progress
        )
        return others + (node.stable >= index)


def has_one_voter(group: Group) -> bool:
    """Return whether the Raft group has a single voter, so that a commit needs only the leader's
    own fsync."""
    configuration = group.node.configuration
    return len(configuration.voters) == 1 and not configuration.outgoing


def above_majority(group: Group, wanted: int) -> bool:
    """Return whether `wanted` replicas are more than a majority of the Raft group's voters."""
    return wanted > len(group.node.configuration.voters) // 2 + 1
