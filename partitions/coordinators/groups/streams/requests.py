"""The heartbeats of members of streams groups, and their answers."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from partitions.coordinators.groups.assigned.members import Subscription
from partitions.coordinators.groups.assigned.requests import HeartbeatAnswer, MemberHeartbeat
from partitions.coordinators.groups.streams.topology import InternalTopic, Topology
from raftlog.only_reads import only_reads


class StatusCode(IntEnum):
    """What members are told about their group."""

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
"""Host and port at which an instance answers queries about its state."""


@dataclass(frozen=True, slots=True)
class Instance(Subscription):
    """What a member says about itself, and about the instance of the application it is in."""

    process_id: str = ""
    """The members of one process share its directory for states."""
    topology_epoch: int = -1
    endpoint: Endpoint | None = None
    tags: tuple[tuple[str, str], ...] = ()
    """client.tag.*, sorted."""

    @property
    @only_reads
    def size(self) -> int:
        """Approximate memory of its texts."""
        host = self.endpoint[0] if self.endpoint else ""
        tags = sum([len(key) + len(value) for key, value in self.tags])
        return len(self.client_id) + len(self.process_id) + len(host) + tags


@dataclass(frozen=True, slots=True)
class StreamsHeartbeat(MemberHeartbeat):
    """A StreamsGroupHeartbeat. `owned` are tasks. None: not changed since the last one."""

    topology: Topology | None = None
    """Only of members that join."""
    process_id: str | None = None
    endpoint: Endpoint | None = None
    endpoints_epoch: int = 0
    """The last one that the member was told."""
    tags: tuple[tuple[str, str], ...] | None = None
    shuts_down: bool = False
    """The member asks all others to stop."""

    @property
    @only_reads
    def size(self) -> int:
        """Size of what it adds to the records, besides the usual."""
        tags = sum([len(key) + len(value) for key, value in self.tags or ()])
        topology = self.topology.size if self.topology else 0
        return topology + tags + len(self.endpoint[0] if self.endpoint else "")

    def instance_after(self, known: Instance) -> Instance:
        """What is known of the member after this heartbeat."""
        timeout_ms = self.rebalance_timeout_ms
        return Instance(
            instance_id=self.instance_id or known.instance_id,
            rack_id=self.rack_id or known.rack_id,
            client_id=self.client_id,
            client_host=self.client_host,
            rebalance_timeout_ms=known.rebalance_timeout_ms if timeout_ms == -1 else timeout_ms,
            process_id=self.process_id or known.process_id,
            topology_epoch=known.topology_epoch if self.topology is None else self.topology.epoch,
            endpoint=self.endpoint or known.endpoint,
            tags=known.tags if self.tags is None else self.tags,
        )


class Located(NamedTuple):
    """The partitions whose state a member has, by topic."""

    endpoint: Endpoint
    active: dict[str, list[int]]
    standby: dict[str, list[int]]


@dataclass(frozen=True, slots=True)
class StreamsAnswer(HeartbeatAnswer):
    """The answer to a StreamsGroupHeartbeat."""

    statuses: tuple[StreamsStatus, ...] = ()
    endpoints_epoch: int = 0
    endpoints: tuple[Located, ...] | None = None
    """Who has which state; None if it has not changed."""
    missing: tuple[InternalTopic, ...] = ()
    """Topics to create."""
