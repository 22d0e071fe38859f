"""The heartbeats of members, their answers, and the topics that a group looks up."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Protocol

from partitions.coordinators.groups.assigned.members import Assignment, Subscription, size_of
from raftlog.only_reads import only_reads

JOINS = 0
"""The epoch of a member that joins."""
LEAVES = -1
LEAVES_FOR_NOW = -2
"""The epoch of a static member that will be back before its session ends."""


@dataclass(frozen=True, slots=True)
class MemberHeartbeat:
    """A ConsumerGroupHeartbeat. A field is None if it has not changed since the last one."""

    member_id: str
    epoch: int
    instance_id: str | None = None
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topics: tuple[str, ...] | None = None
    pattern: str | None = None
    rebalance_timeout_ms: int = -1
    """-1 if it has not changed."""
    assignor: str | None = None
    owned: Assignment | None = None
    """The partitions that the member reads."""

    @property
    @only_reads
    def size(self) -> int:
        """Size of the subscription in a record, if it has changed."""
        return size_of(self.topics or ()) + len(self.pattern or "")

    def applied_to(self, known: Subscription) -> Subscription:
        """What is known of the member after this heartbeat."""
        topics, timeout_ms = self.topics, self.rebalance_timeout_ms
        return Subscription(
            instance_id=self.instance_id or known.instance_id,
            rack_id=self.rack_id or known.rack_id,
            client_id=self.client_id,
            client_host=self.client_host,
            topics=known.topics if topics is None else tuple(sorted(set(topics))),
            pattern=known.pattern if self.pattern is None else self.pattern,
            rebalance_timeout_ms=known.rebalance_timeout_ms if timeout_ms == -1 else timeout_ms,
            assignor=self.assignor or known.assignor,
        )


@dataclass(frozen=True, slots=True)
class HeartbeatAnswer:
    """The answer to a heartbeat."""

    member_id: str
    epoch: int
    assigned: Assignment | None = None
    """None if it has not changed."""
    next_ms: int = 0
    """When the member should send the next heartbeat."""


class Topics(Protocol):
    """The cluster's topics, as the sender of a heartbeat may see them."""

    @property
    def image(self) -> int:
        """The position in the metadata log."""

    @property
    def time_ms(self) -> int:
        """Wall-clock time."""

    @property
    def ids(self) -> Mapping[str, bytes]:
        """By name. The same object as long as no topic is created or deleted."""

    def size(self, topic_id: bytes) -> int:
        """The number of partitions."""

    def matching(self, pattern: str) -> frozenset[str]:
        """The topics that match a regular expression and that the member may describe. Raises
        KafkaError if it is not valid."""
