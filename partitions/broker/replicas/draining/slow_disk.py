"""Detects that this broker's disk is slow, stalls or hangs.

A leader whose write-ahead log syncs slowly delays every producer; as a follower it delays none,
because a majority is enough. Every second, the average of the last syncs is compared with a limit
(`log.dirs.sync.ms.max`).

A sync that has not returned counts from its start. After some seconds the disk *stalls*, and its
broker is not counted on for elections. After ten it *hangs*: the broker drains, until a sync is
quick again. An idle broker makes a sync for each check while its disk or another one is suspect.
"""

from collections.abc import Callable

import structlog

from raftlog.boundary import PeriodicTask
from raftlog.engine import Engine
from raftlog.histogram import HistogramCounts

log = structlog.get_logger()

CHECK_US = 1_000_000
SLOW_AFTER_US = 10_000_000
FAST_AFTER_US = 60_000_000
"""A disk counts as slow after its syncs were above the limit for `SLOW_AFTER_US`, and as fast again
after they were below half of the limit for `FAST_AFTER_US`."""
STALLS_AFTER_US = SLOW_AFTER_US // 2
SEGMENTS_GRACE_US = 20_000_000
"""An fsync of segment files may write hundreds of megabytes, so it counts as a sign of a slow disk
only after writes have waited this long for it."""


class SyncWatch:
    """Decides from measured fsync latencies whether a disk has been slow for so long that its
    broker should give up its leaderships."""

    def __init__(self) -> None:
        self.is_slow = self.is_suspect = self.stalls = self.hangs = False
        self.average_us = self.worst_us = 0
        self._overdue_us = 0
        """How long the running sync had taken at the last check; 0 if that was within the limit."""
        self._since_us: int | None = None
        """Since this time, the measured fsync latency has disagreed with the current verdict
        `is_slow`, which flips if that lasts. It is None while they agree."""
        self._seen = HistogramCounts()

    def check(
        self, now_us: int, syncs: HistogramCounts, limit_us: int, waiting_us: int = 0
    ) -> bool:
        """Evaluate the fsync latencies since the last call, and return whether the disk counts as
        slow. `syncs` has the totals of all completed fsyncs, and `waiting_us` is how long the fsync
        in progress has taken so far."""
        number, total = syncs.number - self._seen.number, syncs.total - self._seen.total
        self._seen = syncs
        is_same_sync = self._overdue_us > 0 and waiting_us >= self._overdue_us + CHECK_US // 2
        if number and not is_same_sync:
            self.average_us = max(total // number, self._overdue_us)
            self._judge(now_us, limit_us)
        self._overdue_us = waiting_us if waiting_us > limit_us else 0
        self.worst_us = max(self.average_us, waiting_us)
        self.is_suspect = self.is_slow or self.worst_us > limit_us
        self.stalls = self.worst_us > max(limit_us, STALLS_AFTER_US)
        self.hangs = self.stalls and (self.hangs or waiting_us >= SLOW_AFTER_US)
        return self.is_slow

    def end_wait(self) -> None:
        """Count a slow disk as fast at once, if its last syncs were."""
        if self.is_slow and self._since_us is not None and not self._overdue_us:
            self.is_slow, self._since_us = False, None

    def _judge(self, now_us: int, limit_us: int) -> None:
        if self.is_slow:
            differs, wait_us = self.average_us < limit_us // 2, FAST_AFTER_US
        else:
            differs, wait_us = self.average_us > limit_us, SLOW_AFTER_US
        if not differs:
            self._since_us = None
        elif self._since_us is None:
            self._since_us = now_us
        elif now_us - self._since_us >= wait_us:
            self.is_slow = not self.is_slow
            self._since_us = None


class SlowDisk:
    """Feeds a `SyncWatch` with this broker's fsync latency."""

    def __init__(self, engine: Engine, limit_us: Callable[[], int]) -> None:
        """`limit_us()` returns the fsync latency above which the disk is slow."""
        self._engine, self._limit_us = engine, limit_us
        self.watch = SyncWatch()
        self._synced_bytes, self._progress_us = 0, engine.reactor.now_us()
        """To detect a stuck sync of segments: the bytes synced so far, and the last time at which
        they grew or nothing waited."""
        self._task = PeriodicTask(engine.reactor, "slow disk", self._check)
        self.start = self._task.run

    def probe(self) -> None:
        """Make a sync unless one is running, so that an idle disk is measured too."""
        if not self._waiting_us(self._engine.reactor.now_us()):
            self._engine.probe_disk()

    def _check(self) -> None:
        now_us, watch = self._engine.reactor.now_us(), self.watch
        hung, waiting_us = watch.hangs, self._waiting_us(now_us)
        watch.check(now_us, self._engine.sync_us, self._limit_us(), waiting_us)
        if watch.hangs is not hung:
            self._engine.write_back.backlog.set_stuck(watch.hangs)
            if watch.hangs:
                log.error("disk hangs", sync_ms=waiting_us // 1000)
        self._task.after(CHECK_US)

    def _waiting_us(self, now_us: int) -> int:
        """Return how long writes have been waiting for a sync of the write-ahead log or of the
        segments, which may be on another disk."""
        write_back = self._engine.write_back
        is_behind = write_back.backlog.is_behind or write_back.refuses
        if not is_behind or write_back.synced_bytes != self._synced_bytes:
            self._synced_bytes, self._progress_us = write_back.synced_bytes, now_us
        return max(self._engine.sync_waiting_us, now_us - self._progress_us - SEGMENTS_GRACE_US)
