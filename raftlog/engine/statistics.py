"""The metrics of an engine."""

from __future__ import annotations

from dataclasses import dataclass

from raftlog.histogram import HistogramCounts


@dataclass(frozen=True, slots=True)
class EngineStatistics:
    """Counters since the start, and current sizes."""

    groups: int
    offline: int
    """Groups out of service; see `Engine.take_offline`."""
    leading: int
    sleeping: int
    """Hibernating groups: idle, without a timer, and covered by their peers' heartbeats."""
    passes: int
    rounds: int
    rounds_in_place: int
    """Group commits that were synced on the loop; see `raftlog.engine.wal_sync`."""
    sync_us: HistogramCounts
    """Durations of the write-ahead log's syncs, in microseconds."""
    elections: int
    """Elections started on this node, across all groups. Pre-votes do not count."""
    leaderships: int
    """Elections won on this node, with the new leader's first entry committed."""
    frames_in: int
    frames_out: int
    unknown_group: int
    scheduled: int = 0
    """Groups that have a timer."""
