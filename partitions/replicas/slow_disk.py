"""Hands over leaderships while this broker's disk is slow, and those of the others are not.

A leader whose write-ahead log syncs slowly delays every producer; as a follower it delays none,
because a majority is enough. Every second, the average of the last syncs is compared with a limit
(`log.dirs.sync.ms.max`). At most half of the brokers hand over for this reason: if most disks are
slow, nobody gains.

    notice "slow_disk": null, every second while this broker's disk is slow
"""

from __future__ import annotations

from collections.abc import Callable

import structlog

from metadata.rpc import Rpc
from raftlog.boundary import Duty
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
"""How long syncs must be above the limit, and below half of it, until the state changes."""
HEARD_US = 3 * CHECK_US
"""A notice of another broker counts for this long."""


class SyncWatch:
    """Decides whether syncs are slow for long enough to act on it."""

    def __init__(self) -> None:
        self.is_slow = False
        self.average_us = 0
        self._since_us: int | None = None
        """Since when syncs contradict `is_slow`."""
        self._seen = HistogramCounts()

    def check(self, now_us: int, syncs: HistogramCounts, limit_us: int) -> bool:
        """Look at the syncs since the last call. Without any, nothing changes."""
        number, total = syncs.number - self._seen.number, syncs.total - self._seen.total
        self._seen = syncs
        if number:
            self.average_us = total // number
            self._judge(now_us, limit_us)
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
    """May the slow ones among these brokers hand over their leaderships?"""
    return 2 * slow <= brokers


class SlowDisk:
    """Watches the disk of one broker."""

    def __init__(
        self,
        reactor: Reactor,
        rpc: Rpc,
        engine: Engine,
        limit_us: Callable[[], int],
        changed: Callable[[], None],
    ) -> None:
        """`changed` is called when `hands_over` changes."""
        self._reactor = reactor
        self._rpc = rpc
        self._engine = engine
        self._limit_us = limit_us
        self._changed = changed
        self._watch = SyncWatch()
        self._heard_us: dict[int, int] = {}
        """When other brokers last said that their disk is slow."""
        self.hands_over = False
        """Should other brokers lead?"""
        self._duty = Duty(reactor, "slow disk", self._turn)
        rpc.listen(TOPIC, ANYTHING, self._heard)

    def _heard(self, sender: ReplicaId, _: object) -> None:
        self._heard_us[sender.node] = self._reactor.now_us()

    def start(self) -> None:
        """Check now, and then every second."""
        self._duty.run()

    def _turn(self) -> None:
        self._check()
        self._duty.after(CHECK_US)

    def _check(self) -> None:
        now, connected = self._reactor.now_us(), self._engine.reachability.connected_nodes()
        is_slow = self._watch.check(now, self._engine.sync_us, self._limit_us())
        others = sum(now - self._heard_us.get(node, -HEARD_US) < HEARD_US for node in connected)
        if is_slow:
            for node in connected:
                self._rpc.notify(node, TOPIC, None)
        hands_over = is_slow and may_hand_over(others + 1, len(connected) + 1)
        if hands_over is not self.hands_over:
            self.hands_over = hands_over
            event = "disk slow, others should lead" if hands_over else "disk no longer too slow"
            log.warning(
                event, sync_ms=self._watch.average_us // 1000, slow_brokers=others + is_slow
            )
            self._changed()
