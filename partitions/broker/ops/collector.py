"""Collects a broker's metrics for a Prometheus scrape."""

from collections.abc import Callable, Iterator

from metadata.store.metrics.table import SECTIONS as STORE_SECTIONS
from partitions.broker.ops import (
    cluster_metrics,
    compaction,
    group_metrics,
    groups,
    raft_metrics,
    request_metrics,
    share_groups,
    stored_data,
    tiering,
)
from partitions.broker.ops.disk import DISK_READS, DISK_WRITES
from partitions.broker.ops.exported_metrics import SECTIONS
from partitions.broker.ops.names import Pseudonyms
from partitions.broker.ops.partition_metrics import (
    PARTITIONS,
    TRAFFIC,
    PartitionTotals,
    scan_partitions,
)
from partitions.broker.ops.sources import Sources
from raftlog.metrics import process
from raftlog.metrics.exposition import MetricRows, MetricTable, pieces

TABLE = MetricTable(*SECTIONS, *STORE_SECTIONS)


def prepare(sources: Sources, on_done: Callable[[], None]) -> Iterator[None]:
    """Fetch the offsets that the lag metrics need from other brokers, before a scrape.

    The generator yields wherever the event loop may run other tasks. Begin the scrape when
    `on_done` is called.
    """
    read: set[int] = set()
    uncommitted: set[int] = set()
    yield from groups.find_partitions(sources, read, uncommitted)
    yield from share_groups.find_partitions(sources, read)
    sources.share_groups.traffic.forget_deleted_topics(sources.metadata.image.topics)
    sources.share_groups.forget_deleted_groups()
    sources.groups.rewinds.learn([(group, 0) for group in read], lambda is_known: None)

    def ask_for_offsets() -> None:
        added = share_groups.added_partitions(sources)
        sources.high_watermarks.ask(read | added, on_done, uncommitted | added)

    sources.share_summaries.ask(ask_for_offsets)


def scrape(
    sources: Sources, *, openmetrics: bool, pseudonyms: Pseudonyms | None = None
) -> Iterator[bytes]:
    """Yield the text of the `/metrics` response in chunks. The caller may run other tasks between
    two chunks, so that a large scrape does not block the event loop."""
    families = collect(sources)
    if pseudonyms is not None:
        families = pseudonyms.of_metrics(TABLE, families)
    return pieces(TABLE, families, openmetrics=openmetrics)


def collect(sources: Sources) -> Iterator[MetricRows | None]:
    """Yield every metric of the broker, and None wherever other tasks may run."""
    replicas = PartitionTotals(sources)
    consumers, shares = groups.GroupTotals(), share_groups.ShareGroupTotals()
    yield from scan_partitions(replicas)
    yield from groups.scan_groups(sources, consumers)
    yield from share_groups.scan_share_groups(sources, shares)
    replicas.left_out |= {**consumers.left_out, "share_groups": shares.left_out}
    replicas.left_out["live_groups"] = len(consumers.live_left_out | shares.live_left_out)

    manager = sources.manager
    yield from request_metrics.rows(sources)
    yield from TRAFFIC.read(replicas)
    yield from PARTITIONS.read(replicas)
    yield from compaction.rows(sources.compactions, manager.replicas)
    yield from DISK_READS.read(manager.readers)
    yield from DISK_WRITES.read(sources.engine.write_back)
    yield from stored_data.rows(sources.scrub(), manager.files.tables)
    yield from tiering.rows(sources.tiering, manager.remote, sources.metadata.image.remote_topics)
    now_us, stalls = sources.engine.reactor.now_us(), sources.lag_watch.stalls
    yield from group_metrics.rows(consumers, shares, sources.share_groups.traffic, stalls, now_us)
    yield from raft_metrics.rows(sources.engine, sources.pauses(), sources.metadata.image.brokers)
    yield from cluster_metrics.rows(sources)
    if (member := sources.store()) is not None:
        from metadata.store.metrics.collector import rows  # most brokers do not load the store

        yield from rows(member, sources.cluster_id)
    yield from process.rows(sources.cluster_id, sources.node)
