"""The interface of the broker for its request handlers: their only access to the rest of it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from metadata.cluster.image import MetadataImage
from metadata.cluster.leaders import Leader
from metadata.quorum.description import QuorumView
from metadata.settings import ConfigEntry
from partitions.api.framework.byte_budget import ByteBudget
from partitions.coordinators.groups.coordinators import GroupCoordinators
from partitions.coordinators.groups.share.leader import ShareLeader
from partitions.coordinators.groups.share.state_coordinators import ShareStateCoordinators
from partitions.coordinators.runtime.coordinators import CatchUp
from partitions.coordinators.transactions.admission import Admission
from partitions.coordinators.transactions.coordinators import TransactionCoordinators
from partitions.coordinators.transactions.markers import MarkerWriter
from partitions.errors import ErrorCode
from partitions.loggers import Loggers
from partitions.replicas.interface import DiskUsage, Replica
from partitions.replicas.leadership_transfers import Begun, Transfer
from partitions.replicas.watchers import Watchers
from partitions.security import AuditLog, Authorizer
from partitions.security.quotas import ClientQuotas
from partitions.security.sasl.logins import Logins
from partitions.storage.readers.pool import ReadPool
from raftlog.seams import Reactor
from raftlog.timeouts import Timeouts
from raftlog.types import ReplicaId

if TYPE_CHECKING:
    from partitions.api.state import HandlerState

MIB = 1024 * 1024


@dataclass(frozen=True, slots=True)
class ApiSettings:
    """The broker settings that handlers read; names and defaults are Kafka's."""

    auto_create_topics: bool = True
    """auto.create.topics.enable: Metadata may create a requested topic."""
    delete_topics: bool = True
    """delete.topic.enable: clients may delete topics through this broker."""
    fetch_max_bytes: int = 55 * MIB
    """fetch.max.bytes: limits one Fetch response."""
    rack_aware: bool = False
    """replica.selector.class: consumers are sent to the replica in their rack."""
    fetch_partitions_max: int = 10_000
    """Partitions in one Fetch: limits the memory of a long poll (watches, targets)."""
    fetch_sessions_max: int = 1000
    """max.incremental.fetch.session.cache.slots: limits the sessions of all consumers."""
    validates_records: bool = False
    """log.record.validation: the records of every produced batch are decoded."""
    produce_timeout_ms_max: int = 120_000
    """Upper limit of a client's time-out for Produce and DeleteRecords."""
    offsets_topic_partitions: int = 50
    """offsets.topic.num.partitions."""
    offsets_topic_replication_factor: int = 3
    """offsets.topic.replication.factor."""
    offsets_topic_segment_bytes: int = 4 * MIB
    """offsets.topic.segment.bytes."""
    offset_metadata_max_bytes: int = 4096
    """offset.metadata.max.bytes."""
    transactions_topic_partitions: int = 50
    """transaction.state.log.num.partitions."""
    transactions_topic_replication_factor: int = 3
    """transaction.state.log.replication.factor."""
    transactions_topic_segment_bytes: int = 4 * MIB
    """transaction.state.log.segment.bytes."""
    share_topic_partitions: int = 50
    """share.coordinator.state.topic.num.partitions."""
    share_topic_replication_factor: int = 3
    """share.coordinator.state.topic.replication.factor."""
    share_topic_segment_bytes: int = 4 * MIB
    """share.coordinator.state.topic.segment.bytes."""
    share_sessions_max: int = 2000
    """group.share.max.share.sessions."""
    dead_letters_prefix: str = "dlq."
    """errors.deadletterqueue.topic.name.prefix."""
    create_dead_letters: bool = False
    """errors.deadletterqueue.auto.create.topics.enable."""
    transaction_timeout_ms_max: int = 900_000
    """transaction.max.timeout.ms."""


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


class Controller(Protocol):
    """Requests to the controller, on whichever broker it runs."""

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

    @property
    def leader_changes(self) -> Watchers:
        """Notified when results of `leader` have changed."""

    @property
    def leaders_version(self) -> int:
        """Changes whenever a result of `leader`, `is_offline` or `is_connected` may change."""

    def replica(self, topic_id: bytes, partition: int) -> Replica | None:
        """This broker's replica of a partition, or None."""

    def is_offline(self, group: int, replica: ReplicaId | None = None) -> bool:
        """Is the partition's replica on `replica` (None: on this broker) offline?"""

    def is_connected(self, replica: ReplicaId) -> bool:
        """Is this broker connected to `replica`'s broker (or the same)?"""

    def unheard(self, groups: Iterable[int], now_us: int) -> set[int]:
        """The groups led here that may have another leader by now, because there was no contact to
        a majority for nearly an election time-out."""

    def hand_over(
        self, leader: int, moves: Sequence[Transfer], on_done: Callable[[Begun], None]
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

    @property
    def loggers(self) -> Loggers:
        """The log levels of this process."""


class Services(Protocol):
    """Implemented by `partitions.broker`. Everything is called on the loop thread."""

    @property
    def node_id(self) -> int:
        """This broker's id."""

    @property
    def cluster_id(self) -> str:
        """The cluster's id, from `meta.properties`."""

    @property
    def log_directory(self) -> str:
        """Absolute path of this broker's data directory."""

    @property
    def settings(self) -> ApiSettings:
        """The current settings: some change at run time."""

    @property
    def reactor(self) -> Reactor:
        """The clock and the event loop."""

    @property
    def timeouts(self) -> Timeouts:
        """Coarse time-outs on `reactor`."""

    @property
    def authorizer(self) -> Authorizer:
        """Checks permissions per resource."""

    @property
    def audit(self) -> AuditLog:
        """Records refusals and administrative requests."""

    @property
    def logins(self) -> Logins:
        """The logins of connections."""

    @property
    def quotas(self) -> ClientQuotas:
        """What each client may use."""

    @property
    def poll_budget(self) -> ByteBudget:
        """Memory of waiting Fetches."""

    @property
    def readers(self) -> ReadPool:
        """Reads what is not in memory, and lets large reads take turns."""

    @property
    def response_budget(self) -> ByteBudget:
        """Bytes of unsent responses, over all connections."""

    @property
    def groups(self) -> GroupCoordinators:
        """The consumer groups that this broker coordinates."""

    @property
    def transactions(self) -> TransactionCoordinators:
        """The transactional ids that this broker coordinates."""

    @property
    def share_states(self) -> ShareStateCoordinators:
        """What share groups have acknowledged, as far as this broker keeps it."""

    @property
    def share_groups(self) -> ShareLeader:
        """The share groups of the partitions that this broker leads."""

    @property
    def admission(self) -> Admission:
        """Asks the coordinators of transactions, on whichever broker they run."""

    @property
    def markers(self) -> MarkerWriter:
        """Ends transactions in the partitions that this broker leads."""

    def image(self) -> MetadataImage:
        """The newest image this broker has."""

    @property
    def catch_up(self) -> CatchUp:
        """Comes before every decision on the image whose result is stored for good."""

    @property
    def controller(self) -> Controller:
        """Access to the controller."""

    @property
    def partitions(self) -> Partitions:
        """Leaders of partitions, and the replicas here."""

    @property
    def configs(self) -> Configs:
        """Settings of topics and of this broker, and log levels."""

    @property
    def state(self) -> HandlerState:
        """State that handlers keep between requests."""
