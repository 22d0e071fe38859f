"""Defines the metrics that an engine reports."""

from __future__ import annotations

from dataclasses import dataclass

from raftlog.histogram import HistogramCounts


@dataclass(frozen=True, slots=True)
class EngineStatistics:
    """This holds the metrics of all Raft groups on one node at one moment: counters since the
    start, and current sizes."""

    groups: int
    offline: int
    """This many groups are out of service on this node; see `Engine.take_offline`."""
    leading: int
    sleeping: int
    """This many groups hibernate: they are idle, have no timer, and rely on the shared heartbeats
    between peers."""
    passes: int
    rounds: int
    rounds_in_place: int
    """This many group commits were synced on the event loop instead of the storage thread; see
    `raftlog.engine.wal_sync`."""
    sync_us: HistogramCounts
    """This histogram has the durations of the write-ahead log's syncs, in microseconds."""
    elections: int
    """This counts the elections started on this node, across all groups. Pre-votes do not count."""
    leaderships: int
    """This counts the elections won on this node, once the new leader's first entry is
    committed."""
    frames_in: int
    frames_out: int
    unknown_group: int
    scheduled: int = 0
    """This many groups have a timer."""
