"""Names the broker's components that a scrape reads, and gathers the state of all replicas."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from metadata.cluster.leaders import Leader
from metadata.quorum.replica import MetadataReplica
from partitions.coordinators.groups.coordinators import GroupCoordinators
from partitions.coordinators.groups.share.leader import ShareLeader
from partitions.coordinators.groups.share.state_coordinators import ShareStateCoordinators
from partitions.coordinators.transactions.coordinators import TransactionCoordinators
from partitions.delays.replicas import DelayPartitions
from partitions.health_causes import HealthWarning
from partitions.ops.health import CertificateExpiry, ReadinessFacts
from partitions.ops.high_watermarks import HighWatermarks
from partitions.ops.requests import RequestCounters
from partitions.ops.stored_data import ScrubStatistics
from partitions.replicas.compaction import Compactions
from partitions.replicas.manager import ReplicaManager
from partitions.replicas.redundancy import is_in_sync
from partitions.replicas.replica import PartitionReplica
from partitions.replicas.traffic import ReplicaTraffic
from partitions.security.quotas import QuotaThrottle
from partitions.tiering.service import Tiering
from raftlog.disk.properties import Properties
from raftlog.engine import Engine
from raftlog.metrics.pauses import PauseStatistics

if TYPE_CHECKING:
    from metadata.store.member import StoreMember

PARTITIONS_MAX = 2000
"""A scrape reports per-partition metrics for only this many partitions, the first by topic name and
partition number. Each partition adds about fifteen Prometheus time series."""
TOPICS_MAX = 1000
PAUSE_EVERY = 100
"""A metrics scrape lets the event loop run other tasks each time it has collected the state of this
many partitions."""


class ConnectionStatistics(NamedTuple):
    """These are the values that a metrics scrape reports about a broker's client connections, its
    fetch sessions, and the records that its share groups write to dead-letter topics."""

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
    share_partitions: int
    dead_letters: int
    dead_letter_errors: int
    dead_letters_waiting: int
    dead_letters_stuck_s: float = 0.0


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
    transactions: TransactionCoordinators
    metadata: MetadataReplica
    leader: Callable[[int], Leader | None]
    """This returns the leader of a Raft group, or None if this broker knows of none."""
    controller_active: Callable[[], bool]
    requests: RequestCounters
    clients: Callable[[], ConnectionStatistics]
    facts: Callable[[], ReadinessFacts]
    throttles: Callable[[], Iterable[QuotaThrottle]]
    """This returns the clients that are currently over their quotas."""
    high_watermarks: HighWatermarks
    failed_authentications: Callable[[], Mapping[str, int]]
    """This returns the number of failed authentications for each listener that requires them."""
    certificates: Callable[[], Iterable[CertificateExpiry]]
    delay_partitions: DelayPartitions
    properties: Properties | None = None
    """These are the properties of the broker's data directory, such as its node and cluster ids."""
    store: Callable[[], StoreMember | None] = lambda: None
    """This returns the broker's member of the embedded key-value store, or None without one."""
    pauses: Callable[[], PauseStatistics] = PauseStatistics
    """This returns statistics on how long the broker's event loop was blocked."""
    scrub: Callable[[], ScrubStatistics] = ScrubStatistics
    warnings: Callable[[], Iterable[HealthWarning]] = list


class ReplicaStatistics(NamedTuple):
    """This is the state of one of this broker's replicas at the time of a metrics scrape. Its
    offsets and sizes in bytes are those that `PartitionReplica` reports."""

    topic: str
    partition: int
    leads: bool
    epoch: int
    high_watermark: int
    stable: int
    """This is the last stable offset, up to which read_committed consumers may read."""
    unstable: int
    """This is the high watermark minus the last stable offset."""
    start: int
    end: int
    size: int
    assigned: int
    in_sync: int
    """This counts the in-sync replicas if this broker leads the partition, and is 0 otherwise."""
    preferred: bool
    moving: bool
    """True if this broker leads the partition and is carrying out its reassignment."""
    lags: tuple[tuple[int, int], ...]
    """If this broker leads, this holds each follower's node id and its lag in Raft entries."""


@dataclass
class PartitionTotals:
    """The figures that one scrape gathers about all replicas on this broker."""

    copies: list[ReplicaStatistics] = field(default_factory=list)
    """This holds the state of up to PARTITIONS_MAX of the broker's replicas, from which a scrape
    reports per-partition metrics."""
    topics: dict[str, ReplicaTraffic] = field(default_factory=dict)
    """This holds the counters of produced and consumed data by topic name, for at most TOPICS_MAX
    topics."""
    total: ReplicaTraffic = field(default_factory=ReplicaTraffic)
    held: int = 0
    size: int = 0
    led: int = 0
    under_replicated: int = 0
    under_min_isr: int = 0
    reassigning: int = 0
    left_out: dict[str, int] = field(default_factory=lambda: {"partitions": 0, "topics": 0})


def scan_partitions(sources: Sources, into: PartitionTotals) -> Iterator[None]:
    """Fill `into` with the state of every local replica, yielding wherever other tasks may run."""
    # Replicas that have left this broker still count, so that the totals never decrease.
    into.total.add(sources.manager.former_traffic)
    skipped: set[str] = set()
    replicas = sorted(sources.manager.running(), key=lambda each: (each.topic, each.partition))
    for number, replica in enumerate(replicas):
        if number % PAUSE_EVERY == PAUSE_EVERY - 1:
            yield
        copy = _read_state(sources, replica)
        into.held += 1
        into.size += copy.size
        into.led += copy.leads
        into.under_replicated += copy.leads and copy.in_sync < copy.assigned
        into.under_min_isr += copy.leads and copy.in_sync < replica.config.min_insync_replicas
        into.reassigning += copy.moving
        if len(into.copies) < PARTITIONS_MAX:
            into.copies.append(copy)
        into.total.add(replica.traffic)
        if replica.topic in into.topics or len(into.topics) < TOPICS_MAX:
            into.topics.setdefault(replica.topic, ReplicaTraffic()).add(replica.traffic)
        else:
            skipped.add(replica.topic)
    into.left_out = {"partitions": into.held - len(into.copies), "topics": len(skipped)}


def _read_state(sources: Sources, replica: PartitionReplica) -> ReplicaStatistics:
    group = replica.group_handle
    found = sources.metadata.image.group(group.id)
    assigned = group.node.configuration.voters if found is None else found[2].replicas
    leads = replica.is_leader
    last, stable = group.node.last_index, replica.last_stable_offset
    return ReplicaStatistics(
        replica.topic,
        replica.partition,
        leads,
        group.node.term,
        replica.high_watermark,
        stable,
        replica.high_watermark - stable,
        replica.log_start_offset,
        replica.end_offset,
        replica.log.size_bytes,
        len(assigned),
        sum(is_in_sync(sources.engine, group, each) for each in assigned) if leads else 0,
        bool(assigned) and assigned[0] == group.node.me,
        leads and found is not None and bool(found[2].former),
        tuple([(r.node, last - p.match) for r, p in sorted(group.node.progress.items())]),
    )
