"""Defines the metrics that an engine reports."""

from dataclasses import dataclass

from raftlog.histogram import HistogramCounts


@dataclass(frozen=True, slots=True)
class EngineStatistics:
    """The metrics of all groups of a node: counters since the start, and current sizes."""

    groups: int
    offline: int
    """Groups that are out of service on this node; see `Engine.take_offline`."""
    leading: int
    sleeping: int
    """Groups that hibernate: they are idle, have no timer, and rely on the shared heartbeats."""
    passes: int
    rounds: int
    rounds_in_place: int
    """Group commits that were synced on the event loop, not in the storage thread; see
    `raftlog.engine.wal_sync`."""
    sync_us: HistogramCounts
    """The durations of the write-ahead log's syncs."""
    elections: int
    """Elections started on this node. Pre-votes do not count."""
    leaderships: int
    """Elections won on this node, counted once the new leader's first entry is committed."""
    frames_in: int
    frames_out: int
    unknown_group: int
    scheduled: int = 0
    """Groups that have a timer."""
