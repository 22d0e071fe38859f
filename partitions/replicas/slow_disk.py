"""Hands over leaderships while this broker's disk is slow, and those of the others are not.

A leader whose write-ahead log syncs slowly delays every producer; as a follower it delays none,
because a majority is enough. Every second, the average of the last syncs is compared with a limit
(`log.dirs.sync.ms.max`). At most half of the brokers hand over for this reason and those of
`automatic_drain` together: if most are slow, nobody gains.

A sync that has not returned counts from its start. After some seconds the disk *stalls*, and its
broker is not counted on for elections. After ten it *hangs*: the broker drains, until a sync is
quick again. An idle broker makes a sync for each check while its disk or another one is suspect.

    notice "slow_disk": whether the disk stalls; every second, from the first slow sync on

So when all disks become slow together, each broker knows that before any of them hands over.
"""

from __future__ import annotations

from collections.abc import Callable

import structlog

from metadata.rpc import Rpc
from raftlog.boundary import PeriodicTask
from raftlog.cbor_schema import ANYTHING
from raftlog.engine import Engine
from raftlog.histogram import HistogramCounts
from raftlog.seams import Reactor
from raftlog.types import ReplicaId

log = structlog.get_logger()

TOPIC = "slow_disk"
CHECK_US = 1_000_000
SLOW_AFTER_US = 10_000_000
FAST_AFTER_US = 60_000_000
"""A disk counts as slow after its syncs were above the limit for `SLOW_AFTER_US`, and as fast again
after they were below half of the limit for `FAST_AFTER_US`."""
STALLS_AFTER_US = SLOW_AFTER_US // 2
SEGMENTS_GRACE_US = 20_000_000
"""An fsync of segment files may write hundreds of megabytes, so it counts as a sign of a slow disk
only after writes have waited this long for it."""
HEARD_US = 3 * CHECK_US
"""Another broker's notice that its disk is slow stays valid for this long."""


class SyncWatch:
    """Decides from measured fsync latencies whether a disk has been slow for so long that its
    broker should give up its leaderships."""

    def __init__(self) -> None:
        self.is_slow = self.is_suspect = self.stalls = self.hangs = False
        self.average_us = 0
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
        worst_us = max(self.average_us, waiting_us)
        self.is_suspect = self.is_slow or worst_us > limit_us
        self.stalls = worst_us > max(limit_us, STALLS_AFTER_US)
        self.hangs = self.stalls and (self.hangs or waiting_us >= SLOW_AFTER_US)
        return self.is_slow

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


def may_hand_over(slow: int, brokers: int) -> bool:
    """Return whether brokers with slow disks may transfer their leaderships to others. They may if
    their number, `slow`, is at most half of all `brokers`."""
    return 2 * slow <= brokers


class SlowDisk:
    """Watches this broker's fsync latency, and decides when the disk is so slow that other brokers
    should take over its leaderships."""

    def __init__(
        self,
        reactor: Reactor,
        rpc: Rpc,
        engine: Engine,
        limit_us: Callable[[], int],
        changed: Callable[[], None],
    ) -> None:
        """`limit_us()` returns the fsync latency above which the disk is slow. `changed` is called
        when this broker starts or stops giving up leaderships because of its disk (`hands_over`),
        or when the disk starts or stops hanging (`hangs`)."""
        self._reactor = reactor
        self._rpc = rpc
        self._engine = engine
        self._limit_us = limit_us
        self._changed = changed
        self._watch = SyncWatch()
        self._heard_us: dict[int, int] = {}
        """When each peer last reported a slow disk."""
        self._stalling: dict[int, bool] = {}
        self._synced_bytes, self._progress_us = 0, reactor.now_us()
        """To detect a stuck sync of segments: the bytes synced so far, and the last time at which
        they grew or nothing waited."""
        self.hands_over = False
        """Whether the disk is so slow that other brokers should take the leaderships."""
        self.unwell: Callable[[], set[int]] = self.suspects
        """Returns the peers that count towards the half of the brokers that may hand over."""
        self._task = PeriodicTask(reactor, "slow disk", self._run_once)
        rpc.listen(TOPIC, ANYTHING, self._heard)

    def _heard(self, sender: ReplicaId, stalls: object) -> None:
        self._heard_us[sender.node] = self._reactor.now_us()
        self._stalling[sender.node] = stalls is True

    def _is_suspect(self, node: int) -> bool:
        return self._reactor.now_us() - self._heard_us.get(node, -HEARD_US) < HEARD_US

    def suspects(self) -> set[int]:
        """Return the connected peers that report slow syncs."""
        return set(filter(self._is_suspect, self._engine.reachability.connected_nodes()))

    @property
    def hangs(self) -> bool:
        """Whether an fsync on this broker has taken ten seconds or more, and none has been quick
        since."""
        return self._watch.hangs

    def stalls(self, node: int) -> bool:
        """Return whether the disk of broker `node`, this one or a peer, is too slow to store a Raft
        vote in time for an election."""
        if node == self._engine.me.node:
            return self._watch.stalls
        return self._stalling.get(node, False) and self._is_suspect(node)

    def start(self) -> None:
        """Evaluate the disk's fsync latency now, and then every second."""
        self._task.run()

    def _run_once(self) -> None:
        self._check()
        self._task.after(CHECK_US)

    def _check(self) -> None:
        now, connected = self._reactor.now_us(), self._engine.reachability.connected_nodes()
        watch, hung, waiting_us = self._watch, self.hangs, self._waiting_us(now)
        is_slow = watch.check(now, self._engine.sync_us, self._limit_us(), waiting_us)
        others = len(self.unwell())
        if watch.is_suspect:
            for node in connected:
                self._rpc.notify(node, TOPIC, watch.stalls)
        if (watch.is_suspect or self.suspects()) and not waiting_us:
            self._engine.probe_disk()
        if watch.hangs is not hung:
            self._engine.write_back.backlog.set_stuck(watch.hangs)
            if watch.hangs:
                log.error("disk hangs", sync_ms=waiting_us // 1000)
        hands_over = watch.hangs or (is_slow and may_hand_over(others + 1, len(connected) + 1))
        if hands_over is not self.hands_over:
            self.hands_over = hands_over
            event = "disk slow, others should lead" if hands_over else "disk no longer too slow"
            sync_ms = max(watch.average_us, waiting_us) // 1000
            log.warning(event, sync_ms=sync_ms, slow_brokers=others + watch.is_suspect)
            self._changed()
        elif watch.hangs is not hung:
            self._changed()

    def _waiting_us(self, now_us: int) -> int:
        """Return how long writes have been waiting for a sync of the write-ahead log or of the
        segments, which may be on another disk."""
        write_back = self._engine.write_back
        is_behind = write_back.backlog.is_behind or write_back.refuses
        if not is_behind or write_back.synced_bytes != self._synced_bytes:
            self._synced_bytes, self._progress_us = write_back.synced_bytes, now_us
        return max(self._engine.sync_waiting_us, now_us - self._progress_us - SEGMENTS_GRACE_US)
