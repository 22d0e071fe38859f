"""What the handlers of all families need, and the interfaces of the broker's parts for them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

from metadata.cluster.image import MetadataImage
from metadata.cluster.leaders import Leader
from metadata.cluster.live_settings import LiveSettings
from metadata.quorum.description import QuorumView
from metadata.settings import ConfigEntry
from partitions.api.framework.authorization import Access
from partitions.coordinators.groups.share.share_partition import ShareLimits
from partitions.errors import ErrorCode
from partitions.health_causes import HealthWarning
from partitions.loggers import Loggers
from partitions.object_stores.seam import ObjectStore, ObjectStoreError
from partitions.replicas.compaction import CompactedPartition
from partitions.replicas.interface import DiskUsage, Replica
from partitions.replicas.leadership_transfers import Begun, LeadershipTransfer
from partitions.replicas.redundancy import Redundancy
from partitions.replicas.tier_state import PartitionTiers, TakeOver
from partitions.replicas.watchers import ReplicaWatchers
from partitions.storage.readers.pool import ReadPool
from raftlog.engine.pacing.write_back import WriteBacklog
from raftlog.seams import Reactor
from raftlog.timeouts import Timeouts
from raftlog.types import ReplicaId


class ApiSettings:
    """The broker's settings that are read with every request: `LiveSettings` is too slow."""

    def __init__(self, live: LiveSettings) -> None:
        self._live = live
        self.fetch_partitions_max = 10_000
        """Partitions in one Fetch: limits the memory of a long poll (watches, targets)."""
        self.refresh()

    def refresh(self) -> None:
        """Dynamic settings have changed."""
        live = self._live
        self.auto_create_topics = live.switch("auto.create.topics.enable")
        self.delete_topics = live.switch("delete.topic.enable")
        self.schemas_topic = live.text("schema.registry.topic")
        self.fetch_max_bytes = live.integer("fetch.max.bytes")
        self.described_partitions_max = live.integer("max.request.partition.size.limit")
        self.fetch_sessions_max = live.integer("max.incremental.fetch.session.cache.slots")
        self.rack_aware = live.optional_text("replica.selector.class") is not None
        self.validates_records = live.text("log.record.validation") == "records"
        self.offset_metadata_max_bytes = live.integer("offset.metadata.max.bytes")
        self.transaction_timeout_ms_max = live.integer("transaction.max.timeout.ms")
        self.dead_letters_prefix = live.text("errors.deadletterqueue.topic.name.prefix")
        self.create_dead_letters = live.switch("errors.deadletterqueue.auto.create.topics.enable")
        self.share_sessions_max = live.integer("group.share.max.share.sessions")
        self.share_limits = ShareLimits(
            live.integer("group.share.partition.max.record.locks"),
            live.integer("group.share.delivery.count.limit"),
            live.integer("group.share.record.lock.duration.ms") * 1000,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class BaseServices:
    """What every family of handlers gets. Each adds what it uses, in its own `services`."""

    reactor: Reactor
    timeouts: Timeouts
    image: Callable[[], MetadataImage]
    """The newest image that this broker has."""
    settings: ApiSettings
    access: Access


class ItemOutcome(NamedTuple):
    """The controller's result for one item of a request."""

    error: ErrorCode
    message: str | None = None
    values: Mapping[str, Any] = {}
    """Values of the item if `error` is NONE; the operation's description names them."""


class ControllerReply(NamedTuple):
    """The controller's answer to one call."""

    error: ErrorCode
    """NONE, or why nothing was decided: NOT_CONTROLLER, REQUEST_TIMED_OUT, ..."""
    message: str | None = None
    items: tuple[ItemOutcome, ...] = ()
    """One per item, in the order of the request; empty if `error` is set."""


class ProducerIdReply(NamedTuple):
    """A new producer id, or the error."""

    error: ErrorCode
    producer_id: int = -1


class QuorumReply(NamedTuple):
    """A description of the metadata quorum, or the error."""

    error: ErrorCode
    message: str | None = None
    view: QuorumView | None = None
    """None if `error` is set."""


OnAllowed = Callable[[int], None]


class ControllerRequests(Protocol):
    """Requests to the controller, on whichever broker it runs."""

    def node(self) -> int | None:
        """The controller's node, if it is known."""

    def electing(self) -> Collection[str]:
        """The new topics whose first leaders are not known here yet, for a few seconds at most."""

    def call(
        self,
        operation: str,
        arguments: Mapping[str, Any],
        on_done: Callable[[ControllerReply], None],
        due_us: int | None = None,
    ) -> None:
        """Send an operation to the controller.

        `metadata.quorum.controller_operations` has the operations with `items`, and their
        arguments. `on_done` runs exactly once, at once or within a
        bounded time; if possible after this broker's image holds the decision, and every live
        broker knows the leaders of new partitions. It waits for these until `due_us` at most (None:
        for a default time).
        """

    def use_mutations(
        self, user: str, client_id: str, counts: Sequence[int], strict: bool, on_done: OnAllowed
    ) -> None:
        """Count partitions that a client wants to create or delete, one number for each topic
        (`ClientQuotas.mutate`). `on_done` runs once, with the number of topics that are allowed."""

    def allocate_producer_id(self, on_done: Callable[[ProducerIdReply], None]) -> None:
        """A new, unique producer id; `on_done` runs once, at once or later."""

    def describe_quorum(self, on_done: Callable[[QuorumReply], None]) -> None:
        """The metadata quorum as known to its leader; `on_done` runs once, at once or within a
        bounded time."""


class Partitions(Protocol):
    """Leaders and replicas of partitions, as known to this broker."""

    def leader(self, group: int) -> Leader | None:
        """The newest known leadership of a Raft group."""

    def leader_term(self, group: int) -> int:
        """The term of the group's last known leader, also if that has resigned; 0 without one."""

    def out_of_sync(self, group: int) -> tuple[int, ...]:
        """The nodes that the group's leader has found to be behind."""

    @property
    def leader_changes(self) -> ReplicaWatchers:
        """Notified when results of `leader` have changed."""

    @property
    def leaders_version(self) -> int:
        """Changes with the results of `leader`, `out_of_sync`, `is_offline` and `is_connected`."""

    @property
    def readers(self) -> ReadPool:
        """Reads what is not in memory, and lets large reads take turns."""

    @property
    def redundancy(self) -> Redundancy:
        """Tells which replicas are behind, and which groups need a broker."""

    @property
    def has_space_to_follow(self) -> bool:
        """Does the disk take the records of other leaders?"""

    @property
    def disk_backlog(self) -> WriteBacklog:
        """Tells whether the disk is behind with writes."""

    def replica(self, topic_id: bytes, partition: int) -> Replica | None:
        """This broker's replica of a partition, or None."""

    def is_offline(self, group: int, replica: ReplicaId | None = None) -> bool:
        """Is the partition's replica on `replica` (None: on this broker) offline?"""

    def is_connected(self, replica: ReplicaId) -> bool:
        """Is this broker connected to `replica`'s broker (or the same)?"""

    def has_ended(self, replica: ReplicaId) -> bool:
        """Is it known that the process of a broker that is not connected has ended?"""

    def unheard(self, groups: Iterable[int], now_us: int) -> set[int]:
        """The groups led here that may have another leader by now, because there was no contact to
        a majority for nearly an election time-out."""

    def hand_over(
        self, leader: int, moves: Sequence[LeadershipTransfer], on_done: Callable[[Begun], None]
    ) -> None:
        """Ask node `leader` to transfer leaderships, MOVES_PER_CALL_MAX at most.

        `on_done` runs once, at once or within a bounded time. A transfer that was started may still
        fail: `leader(group)` shows the result.
        """

    def disk_usage(self) -> DiskUsage:
        """Disk usage of this broker. Raises OSError if the file system cannot be read."""


class Configs(Protocol):
    """The settings in force."""

    def of_topic(self, name: str) -> Mapping[str, ConfigEntry]:
        """The settings in force for a topic, by name (`metadata.settings.topic_entries`)."""

    def of_group(self, group_id: str) -> Mapping[str, ConfigEntry]:
        """The settings in force for a group, by name (`metadata.settings.group_entries`)."""

    def of_broker(self) -> Mapping[str, ConfigEntry]:
        """This broker's settings in force, by name (`metadata.settings.broker_entries`)."""

    def tiering_problem(self) -> str | None:
        """Why this broker cannot use the object store."""

    def tiers(self, topic_id: bytes) -> Mapping[int, PartitionTiers]:
        """The state of a topic's tiered partitions that are led here, by number."""

    def compactions(self, topic_id: bytes) -> Sequence[CompactedPartition]:
        """The compaction of a topic's replicas on this broker."""

    def warnings(self) -> Sequence[HealthWarning]:
        """What this broker finds wrong while it works."""

    def resume_tiering(self, topic: str, partition: int, stop_id: str) -> bool:
        """End the stop of a partition that is led here; False unless it has this id."""

    def take_over(
        self,
        done: Callable[[TakeOver | ObjectStoreError], None],
        *,
        is_trial: bool,
        is_forced: bool,
    ) -> None:
        """Make the cluster the owner of its objects in tiered storage."""

    def stored(self) -> ObjectStore | None:
        """The object store at the cluster's URL, if it has one."""

    @property
    def loggers(self) -> Loggers:
        """The log levels of this process."""
