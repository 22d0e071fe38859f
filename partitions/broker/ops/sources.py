"""The components of a broker that a scrape reads."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from metadata.cluster.leaders import Leader
from metadata.cluster.quorum.replica import MetadataReplica
from partitions.broker.coordinators.groups.coordinators import GroupCoordinators
from partitions.broker.coordinators.groups.share.dead_letters import DeadLetterWriter
from partitions.broker.coordinators.groups.share.leader import ShareLeader
from partitions.broker.coordinators.groups.share.state_coordinators import ShareStateCoordinators
from partitions.broker.coordinators.transactions.coordinators import TransactionCoordinators
from partitions.broker.delays.replicas import DelayPartitions
from partitions.broker.ops.health import CertificateExpiry, ReadinessFacts
from partitions.broker.ops.high_watermarks import HighWatermarks
from partitions.broker.ops.lag_watch import LagWatch
from partitions.broker.ops.requests import RequestCounters
from partitions.broker.ops.share_summaries import ShareSummaries
from partitions.broker.ops.stored_data import ScrubStatistics
from partitions.broker.replicas.compaction import Compactions
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.security.quotas import QuotaThrottle
from partitions.broker.tiering.service import Tiering
from partitions.protocol.health_causes import HealthWarning
from raftlog.disk.properties import Properties
from raftlog.engine import Engine
from raftlog.metrics.pauses import PauseStatistics

if TYPE_CHECKING:
    from metadata.store.member import StoreMember


class ConnectionStatistics(NamedTuple):
    """What a scrape needs from layers that this package cannot import: connections, sessions."""

    connections: int
    accepted: int
    over_limit: int
    failed_handshakes: int
    refused_peers: int
    in_flight: int
    requests_bytes: int
    waiting: int
    responses_bytes: int
    responses_limit_bytes: int
    fetch_sessions: int
    fetch_session_partitions: int
    share_sessions: int


@dataclass(frozen=True)
class Sources:
    """The components of one broker that metrics and health checks read.

    They may only be used on the event loop's thread.
    """

    node: int
    cluster_id: str
    engine: Engine
    manager: ReplicaManager
    compactions: Compactions
    tiering: Tiering
    groups: GroupCoordinators
    share_states: ShareStateCoordinators
    share_groups: ShareLeader
    dead_letters: DeadLetterWriter
    transactions: TransactionCoordinators
    metadata: MetadataReplica
    leader: Callable[[int], Leader | None]
    """The leader of a Raft group; None if this broker knows of none."""
    controller_active: Callable[[], bool]
    requests: RequestCounters
    clients: Callable[[], ConnectionStatistics]
    facts: Callable[[], ReadinessFacts]
    throttles: Callable[[], Iterable[QuotaThrottle]]
    """The clients that are currently over their quotas."""
    high_watermarks: HighWatermarks
    share_summaries: ShareSummaries
    lag_watch: LagWatch
    failed_authentications: Callable[[], Mapping[str, int]]
    """The count for each listener that requires authentication."""
    certificates: Callable[[], Iterable[CertificateExpiry]]
    delay_partitions: DelayPartitions
    properties: Properties | None = None
    """Those of the data directory, such as its node and cluster ids."""
    store: Callable[[], StoreMember | None] = lambda: None
    """The broker's member of the embedded key-value store, if it has one."""
    pauses: Callable[[], PauseStatistics] = PauseStatistics
    """How long the event loop was blocked."""
    scrub: Callable[[], ScrubStatistics] = ScrubStatistics
    warnings: Callable[[], Iterable[HealthWarning]] = list
