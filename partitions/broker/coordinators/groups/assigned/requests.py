"""The inputs and outputs of a broker-assigned group: heartbeats, their responses, and the cluster's
topics."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Protocol

from partitions.broker.coordinators.groups.assigned.members import Assignment, Subscription, size_of
from raftlog.only_reads import only_reads

JOINS = 0
"""A heartbeat with this member epoch asks to join the group."""
LEAVES = -1
LEAVES_FOR_NOW = -2
"""A static member sends this epoch to leave temporarily. It keeps its partitions until its session
expires."""


@dataclass(frozen=True, slots=True)
class MemberHeartbeat:
    """A ConsumerGroupHeartbeat or ShareGroupHeartbeat request; None means unchanged."""

    member_id: str
    epoch: int
    instance_id: str | None = None
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topics: tuple[str, ...] | None = None
    pattern: str | None = None
    rebalance_timeout_ms: int = -1
    """-1 if unchanged."""
    assignor: str | None = None
    owned: Assignment | None = None
    """The partitions that the member says it is reading."""
    has_request_quota: bool = False
    """A `request_percentage` applies to the sender, so its connection may be paused."""

    @property
    @only_reads
    def size(self) -> int:
        """Estimate how many bytes the subscribed topic names and the regular expression in this
        heartbeat take. Fields that it omits as unchanged count as 0."""
        return size_of(self.topics or ()) + len(self.pattern or "")

    def applied_to(self, known: Subscription) -> Subscription:
        """Return the member's subscription after this heartbeat, with omitted fields taken from
        `known`."""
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
    member_id: str
    epoch: int
    assigned: Assignment | None = None
    """The member's partitions, or None if it is known to have them."""
    next_ms: int = 0
    """The interval until the member's next heartbeat."""


class Topics(Protocol):
    """The cluster's topics, as the client that sent a heartbeat may see them."""

    @property
    def image(self) -> int:
        """The position in the metadata log that this view reflects."""

    @property
    def time_ms(self) -> int:
        """Return the current wall-clock time."""

    @property
    def ids(self) -> Mapping[str, bytes]:
        """Return the topic ids by name. The same Python object is returned until a topic is created
        or deleted, so callers can detect that with `is`."""

    def size(self, topic_id: bytes) -> int:
        """Return the topic's number of partitions."""

    def matching(self, pattern: str) -> frozenset[str]:
        """Return the topics that match a regular expression and that the member may describe. Raise
        KafkaError if the expression is invalid."""
