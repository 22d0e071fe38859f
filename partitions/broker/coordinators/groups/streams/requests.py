"""The StreamsGroupHeartbeat request and its response, independent of protocol versions."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from partitions.broker.coordinators.groups.assigned.members import Subscription
from partitions.broker.coordinators.groups.assigned.requests import (
    JOINS,
    HeartbeatAnswer,
    MemberHeartbeat,
)
from partitions.broker.coordinators.groups.streams.tasks import TaskId
from partitions.broker.coordinators.groups.streams.topology import InternalTopic, Topology
from raftlog.only_reads import only_reads


class StatusCode(IntEnum):
    """Kafka's codes for the conditions that a heartbeat response reports."""

    STALE_TOPOLOGY = 0
    MISSING_SOURCE_TOPICS = 1
    INCORRECTLY_PARTITIONED_TOPICS = 2
    MISSING_INTERNAL_TOPICS = 3
    SHUTDOWN_APPLICATION = 4
    ASSIGNMENT_DELAYED = 5


class StreamsStatus(NamedTuple):
    code: StatusCode
    detail: str


Endpoint = tuple[str, int]
"""An instance of a streams application serves interactive queries at this host and port."""


@dataclass(frozen=True, slots=True)
class Instance(Subscription):
    """What a member has reported about itself, and about its application instance."""

    process_id: str = ""
    """Members with the same process id run in one process, and share its state directory."""
    topology_epoch: int = -1
    endpoint: Endpoint | None = None
    tags: tuple[tuple[str, str], ...] = ()
    """The `client.tag.*` settings, as sorted (name, value) pairs."""

    @property
    @only_reads
    def size(self) -> int:
        """Estimate how many bytes of memory the member's strings take."""
        host = self.endpoint[0] if self.endpoint else ""
        tags = sum([len(key) + len(value) for key, value in self.tags])
        return len(self.client_id) + len(self.process_id) + len(host) + tags


class TaskOffsets(NamedTuple):
    """A member's report on its local state, as sums over each task's changelogs."""

    positions: Mapping[TaskId, int] | None = None
    ends: Mapping[TaskId, int] | None = None

    @property
    @only_reads
    def size(self) -> int:
        """Estimate how many bytes of memory the report takes."""
        return sum([200 + len(name) for offsets in self for name, _ in offsets or ()])

    def applied_to(self, known: TaskOffsets) -> TaskOffsets:
        """Return the report with its omitted parts taken from `known`."""
        return TaskOffsets(
            known.positions if self.positions is None else self.positions,
            known.ends if self.ends is None else self.ends,
        )


NO_OFFSETS = TaskOffsets()


@dataclass(frozen=True, slots=True)
class StreamsHeartbeat(MemberHeartbeat):
    """A StreamsGroupHeartbeat request; None means unchanged. `owned` has tasks, not partitions."""

    topology: Topology | None = None
    """A member sends the application's topology only when it joins."""
    process_id: str | None = None
    endpoint: Endpoint | None = None
    endpoints_epoch: int = 0
    """The epoch of the last table of endpoints (`group.Endpoints`) that the member has received."""
    tags: tuple[tuple[str, str], ...] | None = None
    shuts_down: bool = False
    """The member requests that all instances of the application shut down."""
    offsets: TaskOffsets = NO_OFFSETS

    @property
    @only_reads
    def size(self) -> int:
        """Estimate the bytes that the heartbeat's topology, tags and endpoint add to the group's
        records."""
        tags = sum([len(key) + len(value) for key, value in self.tags or ()])
        topology = self.topology.size if self.topology else 0
        return topology + tags + len(self.endpoint[0] if self.endpoint else "")

    def instance_after(self, known: Instance) -> Instance:
        """Return the member's description after this heartbeat, with omitted fields taken from
        `known`."""
        timeout_ms = self.rebalance_timeout_ms
        return Instance(
            instance_id=self.instance_id or known.instance_id,
            rack_id=self.rack_id or known.rack_id,
            client_id=self.client_id,
            client_host=self.client_host,
            rebalance_timeout_ms=known.rebalance_timeout_ms if timeout_ms == -1 else timeout_ms,
            process_id=self.process_id or known.process_id,
            topology_epoch=known.topology_epoch if self.topology is None else self.topology.epoch,
            endpoint=self.endpoint if self.epoch == JOINS else self.endpoint or known.endpoint,
            tags=known.tags if self.tags is None else self.tags,
        )


class Located(NamedTuple):
    """The partitions whose state can be queried at one endpoint, by topic."""

    endpoint: Endpoint
    active: dict[str, list[int]]
    standby: dict[str, list[int]]


@dataclass(frozen=True, slots=True)
class StreamsAnswer(HeartbeatAnswer):
    """A StreamsGroupHeartbeat response."""

    statuses: tuple[StreamsStatus, ...] = ()
    endpoints_epoch: int = 0
    endpoints: tuple[Located, ...] | None = None
    """None if the member already has the current table."""
    missing: tuple[InternalTopic, ...] = ()
    """The caller should create these internal topics, which the topology needs."""
