"""Defines what all API handlers get, and the interfaces through which they use the rest of the
broker."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

from metadata.cluster.image import MetadataImage
from metadata.cluster.leaders import Leader
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.quorum.description import QuorumView
from metadata.cluster.settings import ConfigEntry
from partitions.broker.api.framework.authorization import Access
from partitions.broker.coordinators.runtime.coordinators import LoadingPauses
from partitions.broker.loggers import Loggers
from partitions.broker.replicas.compaction import CompactedPartition
from partitions.broker.replicas.interface import DiskUsage, Replica
from partitions.broker.replicas.leadership_transfers import Begun, LeadershipTransfer
from partitions.broker.replicas.partition_retention import HeldPartition, Limits
from partitions.broker.replicas.redundancy import Redundancy
from partitions.broker.replicas.tier_state import PartitionTiers, TakeOver
from partitions.broker.replicas.waiting_records import NextRecord
from partitions.broker.replicas.watchers import ReplicaWatchers
from partitions.broker.storage.readers.pool import ReadPool
from partitions.object_stores.seam import ObjectStore, ObjectStoreError
from partitions.protocol.errors import ErrorCode
from partitions.protocol.health_causes import HealthWarning
from raftlog.engine.pacing.write_back import WriteBacklog
from raftlog.seams import Reactor
from raftlog.timeouts import Timeouts
from raftlog.types import ReplicaId


class ApiSettings:
    """Caches the settings that handlers read on every request, as `LiveSettings` is too slow."""

    def __init__(self, live: LiveSettings) -> None:
        self._live = live
        self.fetch_partitions_max = 10_000
        """The most partitions that one Fetch may name, which limits the memory of a long poll."""
        self.refresh()

    def refresh(self) -> None:
        """Read the cached settings again. Call this whenever dynamic settings have changed."""
        live = self._live
        self.auto_create_topics = live.switch("auto.create.topics.enable")
        self.creates_delay_names = live.switch("unsafe.kafka.defaults")
        """Whether automatic creation also makes topics that are named like delay topics."""
        self.reuses_topic_names = live.switch("unsafe.reuse.topic.names")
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


@dataclass(frozen=True, slots=True, kw_only=True)
class BaseServices:
    """What every handler may use of the broker. Each family's `services` module has a subclass."""

    reactor: Reactor
    timeouts: Timeouts
    image: Callable[[], MetadataImage]
    """Returns the newest metadata image that this broker has."""
    settings: ApiSettings
    access: Access


class ItemOutcome(NamedTuple):
    """The controller's result for one item of a request, such as one topic."""

    error: ErrorCode
    message: str | None = None
    values: Mapping[str, Any] = {}
    """What a successful item returns, such as a new topic's id.
    `metadata.cluster.quorum.controller_operations` lists the names for each operation."""


class ControllerReply(NamedTuple):
    """The controller's reply to one call, with a result for each item."""

    error: ErrorCode
    """NONE, or why the whole call has no result, such as NOT_CONTROLLER or REQUEST_TIMED_OUT."""
    message: str | None = None
    items: tuple[ItemOutcome, ...] = ()
    """In the order of the request; empty if `error` is set."""


class ProducerIdReply(NamedTuple):
    """A newly allocated producer id, or the error that prevented the allocation."""

    error: ErrorCode
    producer_id: int = -1


class QuorumReply(NamedTuple):
    """The controller's description of the metadata quorum, or an error."""

    error: ErrorCode
    message: str | None = None
    view: QuorumView | None = None
    """None if `error` is set."""


OnAllowed = Callable[[int], None]


class ControllerRequests(Protocol):
    """Handlers use this interface to send requests to the controller, on whichever broker it
    runs."""

    def node(self) -> int | None:
        """Return the id of the broker that is the controller, or None if that is unknown."""

    def is_metadata_behind(self) -> bool:
        """Return whether the controller has named metadata that this broker has yet to apply."""

    def electing(self) -> Collection[str]:
        """Return the new topics whose first leaders this broker does not know yet. A topic stays in
        the list for a few seconds at most."""

    def call(
        self,
        operation: str,
        arguments: Mapping[str, Any],
        on_done: Callable[[ControllerReply], None],
        due_us: int | None = None,
    ) -> None:
        """Send an operation, such as the creation of topics, to the controller.

        `metadata.cluster.quorum.controller_operations` lists the operations that take a list of
        `items`, and their arguments. `on_done` runs exactly once, immediately or within a bounded
        time. If possible, it runs only after this broker's copy of the metadata shows the change,
        and every live broker knows the leaders of new partitions. After the controller's answer,
        the call waits for those leaders for half of the time until `due_us`, the request's
        deadline, or for a default time if that is None.
        """

    def use_mutations(
        self, user: str, client_id: str, counts: Sequence[int], strict: bool, on_done: OnAllowed
    ) -> None:
        """Charge the partitions that a client wants to create or delete to its
        `controller_mutation_rate` quota (`ClientQuotas.mutate`).

        `counts` has the number of partitions for each topic. `on_done` runs once, with the number
        of topics that the quota allows.
        """

    def allocate_producer_id(self, on_done: Callable[[ProducerIdReply], None]) -> None:
        """Allocate a producer id that is unique in the cluster. `on_done` runs once, immediately or
        later."""

    def describe_quorum(self, on_done: Callable[[QuorumReply], None]) -> None:
        """Fetch the state of the metadata quorum from its leader. `on_done` runs once, immediately
        or within a bounded time."""


class Partitions(Protocol):
    """Handlers use this interface for what this broker knows about the leaders and replicas of
    partitions."""

    def leader(self, group: int) -> Leader | None:
        """Return the newest known leader of a Raft group with its term, or None."""

    @property
    def coordinator_pauses(self) -> LoadingPauses | None:
        """Keeps partitions away from brokers whose coordinators for them have failed."""

    def leader_term(self, group: int) -> int:
        """Return the term of the Raft group's last known leader, even if it has resigned, or 0 if
        there was none."""

    def out_of_sync(self, group: int) -> tuple[int, ...]:
        """Return the brokers whose replicas the Raft group's leader has reported as out of sync."""

    @property
    def leader_changes(self) -> ReplicaWatchers:
        """Return the set of callbacks that are notified whenever the leader of any partition
        changes."""

    @property
    def leaders_version(self) -> int:
        """A number that changes with what this broker knows of the partitions.

        That covers their leaders, their out-of-sync or offline replicas, and the connected brokers.
        """

    @property
    def readers(self) -> ReadPool:
        """Return the thread pool that reads records from the disk. It also limits how many bytes
        the broker reads in one iteration of its event loop."""

    @property
    def redundancy(self) -> Redundancy:
        """Return a `Redundancy`, which reports which replicas are behind, and which Raft groups may
        be unable to accept writes if a given broker stops."""

    @property
    def has_space_to_follow(self) -> bool:
        """Return whether the disk has enough free space to replicate the records of other
        leaders."""

    @property
    def disk_backlog(self) -> WriteBacklog:
        """Return a `WriteBacklog`, which reports whether the broker's disk has fallen behind with
        writes."""

    def replica(self, topic_id: bytes, partition: int) -> Replica | None:
        """Return this broker's replica of a partition, or None if it has none."""

    def is_offline(self, group: int, replica: ReplicaId | None = None) -> bool:
        """Return whether the Raft group's replica on the broker `replica` is offline. None means
        this broker."""

    def is_connected(self, replica: ReplicaId) -> bool:
        """Return whether `replica` belongs to this broker, or to a broker that this one is
        connected to."""

    def has_stopped(self, node: int, /) -> bool:
        """Return whether a broker has shut down in order. Clients then see it as fenced."""

    def has_ended(self, replica: ReplicaId) -> bool:
        """Return whether the process of a disconnected broker is known to have exited."""

    def unheard(self, groups: Iterable[int], now_us: int) -> set[int]:
        """Return those of the Raft groups led by this broker that may have another leader by now,
        because no majority was heard for nearly an election timeout."""

    def hand_over(
        self, leader: int, moves: Sequence[LeadershipTransfer], on_done: Callable[[Begun], None]
    ) -> None:
        """Ask the broker `leader` to transfer leaderships, at most `MOVES_PER_CALL_MAX` of them.

        `on_done` runs once, immediately or within a bounded time. A transfer that has started may
        still fail; `leader(group)` shows the result.
        """

    def disk_usage(self) -> DiskUsage:
        """Return the disk usage of this broker. Raise OSError if the file system cannot be read."""


class Configs(Protocol):
    """Handlers use this interface for the effective settings, and for this broker's tiering,
    compaction, warnings and loggers."""

    def of_topic(self, name: str) -> Mapping[str, ConfigEntry]:
        """Return a topic's effective settings, by name (see `topic_entries`)."""

    def of_group(self, group_id: str) -> Mapping[str, ConfigEntry]:
        """Return a group's effective settings, by name (see `group_entries`)."""

    def of_broker(self) -> Mapping[str, ConfigEntry]:
        """Return this broker's effective settings, by name (see `broker_entries`)."""

    def tiering_problem(self) -> str | None:
        """Return why this broker cannot use the object store, or None if nothing is wrong."""

    def tiers(self, topic_id: bytes) -> Mapping[int, PartitionTiers]:
        """Return the state of tiered storage for each of the topic's partitions that this broker
        leads, by partition number."""

    def compactions(self, topic_id: bytes) -> Sequence[CompactedPartition]:
        """Return the progress of log compaction for each of the topic's replicas on this broker."""

    def retention_limits(self, topic: str) -> Limits:
        """Return the limits of a topic's retention on this broker."""

    def waiting_record(self, group: int, offset: int) -> NextRecord | None:
        """Return the first record from `offset` on, in the partition of a Raft group that this
        broker leads. Return None while that is being read."""

    def held_partitions(self) -> Iterable[HeldPartition]:
        """Return the partitions in which this broker's last check of retention found a hold."""

    def end_drain_wait(self) -> None:
        """Stop draining for the causes that are gone, without the usual wait."""

    def warning_steps(self) -> Iterable[Sequence[HealthWarning]]:
        """Return the problems that this broker has noticed while running, for the health report.
        Other work may run between two steps."""

    def resume_tiering(self, topic: str, partition: int, stop_id: str) -> bool:
        """Restart the uploads to the object store for a partition that this broker leads, after
        they have stopped.

        `stop_id` is the id that the leader reported when it stopped them. Return False, and do
        nothing, if it is not the current one.
        """

    def take_over(
        self,
        done: Callable[[TakeOver | ObjectStoreError], None],
        *,
        is_trial: bool,
        is_forced: bool,
    ) -> None:
        """Make this cluster the one that may write to its data in the object store of tiered
        storage, and call `done` with the result. That is needed when another cluster, such as one
        whose disks were copied to start this one, uses the same objects.

        With `is_trial`, only check whether taking over is possible. With `is_forced`, take over
        even if the other cluster still seems to run.
        """

    def stored(self) -> ObjectStore | None:
        """Return the object store of tiered storage, or None if the cluster has none configured."""

    @property
    def loggers(self) -> Loggers:
        """The log levels of this process."""
