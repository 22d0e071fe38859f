"""The metrics of the Raft engine, its event loop and its write-ahead log."""

from collections.abc import Container
from typing import NamedTuple

from partitions.broker.ops.section import MetricSection
from raftlog.engine import Engine
from raftlog.engine.network.links import Traffic
from raftlog.engine.statistics import EngineStatistics
from raftlog.metrics.exposition import MetricRows
from raftlog.metrics.pauses import PauseStatistics
from raftlog.wal.state import WalStatistics


class _Link(NamedTuple):
    peer: tuple[str]
    is_connected: bool
    traffic: Traffic
    unsent_bytes: int
    waiting_groups: int


class _Seen(NamedTuple):
    engine: EngineStatistics
    wal: WalStatistics
    wal_limit_bytes: int
    pauses: PauseStatistics
    links: list[_Link]


def rows(engine: Engine, pauses: PauseStatistics, brokers: Container[int]) -> list[MetricRows]:
    wal, connected = engine.wal, engine.reachability.connected_nodes()
    links = [
        _Link(
            (str(node),),
            node in connected,
            engine.links.traffic[node],
            engine.backpressure.unsent_bytes(node),
            len(budget.waiting),
        )
        for node, budget in sorted(engine.backpressure.budgets.items())
        if node in brokers
    ]
    seen = _Seen(engine.statistics(), wal.statistics(), wal.bound_bytes, pauses, links)
    return CONSENSUS.read(seen)


CONSENSUS = MetricSection[_Seen]("Raft and the write-ahead log")
CONSENSUS.gauge(
    "quorate_raft_groups",
    "Raft groups here: one per replica, the metadata quorum, and the embedded store if this broker "
    "has a copy.",
    lambda seen: seen.engine.groups,
)
CONSENSUS.gauge(
    "quorate_raft_groups_led", "Raft groups led here.", lambda seen: seen.engine.leading
)
CONSENSUS.gauge(
    "quorate_raft_groups_sleeping",
    "Raft groups that hibernate: idle, without timers.",
    lambda seen: seen.engine.sleeping,
)
CONSENSUS.counter(
    "quorate_raft_elections_total",
    "Elections started by groups here.",
    lambda seen: seen.engine.elections,
)
CONSENSUS.counter(
    "quorate_raft_leaderships_total",
    "Elections won by groups here; summed over all brokers, the leader changes.",
    lambda seen: seen.engine.leaderships,
)
CONSENSUS.counter(
    "quorate_raft_frames_received_total",
    "Frames from other brokers.",
    lambda seen: seen.engine.frames_in,
)
CONSENSUS.counter(
    "quorate_raft_frames_sent_total",
    "Frames to other brokers.",
    lambda seen: seen.engine.frames_out,
)
CONSENSUS.gauges(
    "quorate_peer_connected",
    ("peer",),
    "1 while this broker is connected to that one, otherwise 0.",
    lambda seen: [(link.peer, int(link.is_connected)) for link in seen.links],
)
CONSENSUS.histograms(
    "quorate_peer_round_trip_seconds",
    ("peer",),
    "Round trips of heartbeats, which do not queue behind appends.",
    lambda seen: [(link.peer, link.traffic.round_trip_us.statistics()) for link in seen.links],
)
CONSENSUS.counters(
    "quorate_peer_sent_bytes_total",
    ("peer",),
    "Bytes sent to the peer.",
    lambda seen: [(link.peer, link.traffic.sent_bytes) for link in seen.links],
)
CONSENSUS.counters(
    "quorate_peer_received_bytes_total",
    ("peer",),
    "Bytes received from the peer.",
    lambda seen: [(link.peer, link.traffic.received_bytes) for link in seen.links],
)
CONSENSUS.counters(
    "quorate_peer_dropped_messages_total",
    ("peer",),
    "Raft messages that were dropped because the peer was not connected.",
    lambda seen: [(link.peer, link.traffic.dropped) for link in seen.links],
)
CONSENSUS.gauges(
    "quorate_peer_queued_bytes",
    ("peer",),
    "Appends and snapshot chunks for the peer that the kernel has not accepted yet.",
    lambda seen: [(link.peer, link.unsent_bytes) for link in seen.links],
)
CONSENSUS.gauges(
    "quorate_peer_waiting_groups",
    ("peer",),
    "Raft groups that wait for their turn to send. If it stays above 0, the link is full, or the "
    "peer reads too slowly.",
    lambda seen: [(link.peer, link.waiting_groups) for link in seen.links],
)
CONSENSUS.counter(
    "quorate_engine_passes_total",
    "Iterations of the event loop in which the Raft engine ran.",
    lambda seen: seen.engine.passes,
)
CONSENSUS.histogram(
    "quorate_event_loop_pause_seconds",
    "Pauses in which the event loop did not poll for input, because it was busy, waited for the "
    "disk, got no CPU, or was frozen. They are counted from when the broker began to serve "
    "clients, and only from 1 ms up.",
    lambda seen: seen.pauses.all_us,
)
CONSENSUS.gauges(
    "quorate_event_loop_pause_max_seconds",
    ("window",),
    "The longest pause in the last `5s` and `1m`.",
    lambda seen: [((window,), longest / 1e6) for window, longest in seen.pauses.longest_us],
)
CONSENSUS.gauges(
    "quorate_event_loop_pause_cpu_max_seconds",
    ("window",),
    "The most CPU time that the event loop used in one pause. If it is much less than the longest "
    "pause, the loop was waiting for a core, the disk or another thread.",
    lambda seen: [((window,), most / 1e6) for window, most in seen.pauses.most_processor_us],
)
CONSENSUS.histogram(
    "quorate_wal_sync_seconds",
    "Duration of each fdatasync of the write-ahead log.",
    lambda seen: seen.engine.sync_us,
)
CONSENSUS.counter(
    "quorate_wal_rounds_total",
    "Group commits (batched writes) of the write-ahead log; several may share a sync.",
    lambda seen: seen.wal.rounds,
)
CONSENSUS.counter(
    "quorate_wal_rounds_synced_in_place_total",
    "Small syncs of the write-ahead log that ran on the event loop, not on the storage thread.",
    lambda seen: seen.engine.rounds_in_place,
)
CONSENSUS.counter(
    "quorate_wal_written_bytes_total",
    "Bytes written to the write-ahead log.",
    lambda seen: seen.wal.bytes,
)
CONSENSUS.counter(
    "quorate_wal_referenced_bytes_total",
    "Bytes of large batches that were written only to their partitions' segments, and not copied "
    "into the write-ahead log.",
    lambda seen: seen.wal.referenced_bytes,
)
CONSENSUS.gauge(
    "quorate_wal_unsynced_bytes",
    "Bytes written to the write-ahead log that are not durable yet.",
    lambda seen: seen.wal.unsynced_bytes,
)
CONSENSUS.gauge(
    "quorate_wal_parts",
    "Segments of the write-ahead log, without spares.",
    lambda seen: seen.wal.files - seen.wal.spares,
)
CONSENSUS.gauge(
    "quorate_wal_parts_bytes",
    "Size of the write-ahead log's segments, including the spare files.",
    lambda seen: seen.wal.file_bytes,
)
CONSENSUS.gauge(
    "quorate_wal_limit_bytes",
    "Limit on the size of the write-ahead log: see `wal.max.bytes`.",
    lambda seen: seen.wal_limit_bytes,
)
CONSENSUS.gauge(
    "quorate_wal_spares",
    "Spare files that are preallocated for the next segments of the write-ahead log.",
    lambda seen: seen.wal.spares,
)
CONSENSUS.counter(
    "quorate_wal_rolls_total",
    "Times that the write-ahead log has rolled to a new segment.",
    lambda seen: seen.wal.rolls,
)
CONSENSUS.counter(
    "quorate_wal_rolls_without_spare_total",
    "Segments of the write-ahead log that were started without a preallocated spare file. Their "
    "syncs take longer.",
    lambda seen: seen.wal.rolls_without_spare,
)
