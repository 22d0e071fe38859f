"""Finds the links to other brokers that connect, but keep breaking.

Such a link is never away for long enough to count as broken, and may not last long enough to show
that it loses appends. That happens where large packets are dropped and there are many partitions:
the first heartbeats of a connection list the groups, and are themselves too large.

Only reconnections to the same process count, so a broker that restarts is no sign of a bad link.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

import structlog

from raftlog.engine.reachability import PeerReachability

log = structlog.get_logger()

RECONNECTIONS: Final = 3
SPAN_MAX_US: Final = 120_000_000
"""A link keeps breaking if it has reconnected `RECONNECTIONS` times within this time."""
STEADY_MIN_US: Final = 15_000_000
"""It is trusted again once it has held for as long as those reconnections took, and at least for
this time."""


class _History:
    """The reconnections to one process of a peer."""

    def __init__(self, incarnation: int | None, back_us: int | None) -> None:
        self.incarnation = incarnation
        self.back_us = back_us
        """The peer's `back_us` at the last check, which changes with each connection."""
        self.reconnected_us: deque[int] = deque(maxlen=RECONNECTIONS)

    def keeps_breaking(self, now_us: int) -> bool:
        if len(self.reconnected_us) < RECONNECTIONS:
            return False
        span_us = self.reconnected_us[-1] - self.reconnected_us[0]
        held_us = now_us - self.reconnected_us[-1]
        return span_us <= SPAN_MAX_US and held_us < max(span_us, STEADY_MIN_US)


class BreakingLinks:
    """Counts the reconnections to each peer."""

    def __init__(
        self, reachability: PeerReachability, incarnation: Callable[[int], int | None]
    ) -> None:
        """`incarnation(node)` identifies the process of a peer that has connected last."""
        self._peers: frozenset[int] = frozenset()
        self._reachability = reachability
        self._incarnation = incarnation
        self._histories: dict[int, _History] = {}

    def peers(self) -> frozenset[int]:
        """Return the peers whose links keep breaking, as of the last check."""
        return self._peers

    def check(self, now_us: int) -> None:
        """Judge the links. Call this every few seconds.

        All reconnections between two checks count as one, because both ends may dial after a break,
        and replace each other's connections.
        """
        for node, peer in self._reachability.peers.items():
            history, incarnation = self._histories.get(node), self._incarnation(node)
            if history is None or history.incarnation != incarnation:
                self._histories[node] = _History(incarnation, peer.back_us)
            elif history.back_us != peer.back_us:
                history.back_us = peer.back_us
                history.reconnected_us.append(now_us)
        breaking = [n for n, history in self._histories.items() if history.keeps_breaking(now_us)]
        for node in breaking:
            if node not in self._peers:
                log.warning("the link to a peer keeps breaking", peer=node)
        self._peers = frozenset(breaking)
