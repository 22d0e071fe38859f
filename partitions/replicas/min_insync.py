"""`min.insync.replicas` above Raft's majority: acks=all then waits for that many replicas.

A minimum up to the majority is always met: a commit is durable on a majority. Above it, a write is
refused before its append while the ISR is too small. A committed entry is acknowledged when enough
replicas have stored it durably, or refused with NOT_ENOUGH_REPLICAS_AFTER_APPEND when too few of
them are connected, or have it in time. The ISR is too small by then, so that a producer's retries
add no further copies.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Protocol

from metadata.cluster.image import Topic
from metadata.settings import TopicConfig
from partitions.errors import ErrorCode, KafkaError
from raftlog.engine import Group
from raftlog.seams import Reactor
from raftlog.types import ReplicaId, Role

LAG_TIME_US = 30_000_000
"""The default of `replica.lag.time.max.ms`, which limits the wait for a replica."""


def with_reachable_minimum(config: TopicConfig, topic: Topic | None) -> TopicConfig:
    """A minimum above the replication factor means all replicas, as in Kafka. During a reassignment
    the former replicas count."""
    if topic is None:
        return config
    factor = 1
    for partition in topic.partitions:
        factor = max(factor, len(partition.former or partition.replicas))
        if factor >= config.min_insync_replicas:
            return config
    return replace(config, min_insync_replicas=factor)


class Isr(Protocol):
    """The in-sync replicas of the groups that are led here."""

    def members(self, group: Group) -> list[ReplicaId]:
        """The voters that are in sync now, the leader among them."""

    def expel_lacking(self, group: Group, index: int) -> None:
        """Take out the followers that lack this entry, which is overdue."""


class InsyncGate:
    """Waits for the in-sync replicas of groups."""

    __slots__ = ("_isr", "_lag_max_us", "_reactor", "_serves")

    def __init__(
        self,
        reactor: Reactor,
        serves: Callable[[ReplicaId, int], bool],
        isr: Isr,
        lag_max_us: int = LAG_TIME_US,
    ) -> None:
        """`serves(replica, group)`: is the replica online, and connected or local?"""
        self._reactor = reactor
        self._serves = serves
        self._isr = isr
        self._lag_max_us = lag_max_us

    def check(self, group: Group, wanted: int) -> None:
        """Raise NOT_ENOUGH_REPLICAS if `wanted` is above the majority, and the ISR is smaller;
        called before the append."""
        if not above_majority(group, wanted):
            return
        size = len(self._isr.members(group))
        if size < wanted:
            text = f"{size} of at least {wanted} replicas (min.insync.replicas) are in sync"
            raise KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, text)

    def wait(
        self, group: Group, index: int, wanted: int, done: Callable[[ErrorCode], None]
    ) -> None:
        """Call `done` when `wanted` voters have the committed entry `index`, or when they
        cannot."""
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
        """The result, or None while it is pending."""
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
        """(last durable entry, node) of the followers in the ISR, the highest first."""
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
    """Is this replica the only voter? Then a commit needs only its own fsync."""
    configuration = group.node.configuration
    return len(configuration.voters) == 1 and not configuration.outgoing


def above_majority(group: Group, wanted: int) -> bool:
    """Is `wanted` larger than the majority?"""
    return wanted > len(group.node.configuration.voters) // 2 + 1
