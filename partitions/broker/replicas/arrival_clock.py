"""Tells the time at which records arrive, even while this broker's wall clock is behind.

An arrival that is too early deletes records early, once the clock is corrected. One that is too
late costs little, because uptime limits it (`partitions.broker.storage.offset_ages`). So whenever
there are two candidates for the present time, the later one counts.
"""

from typing import Final

from raftlog.seams import Reactor

TOLERANCE_MS: Final = 1_000
"""Clocks that differ by at most this much count as equal."""
DOUBT_MS: Final = 86_400_000
"""A clock that was set back may have been wrong before, or may be wrong now. After this long, it is
believed."""


class ArrivalClock:
    """The latest of the wall clock, the wall clock before it was set back, and the cluster's time.

    Each is kept as its distance from the monotonic clock, which nobody can set.
    """

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._believed_at_ms = reactor.now_us() // 1000
        """The monotonic time at which the wall clock last had the distance `_own_ms`."""
        self._own_ms = reactor.wall_ms() - self._believed_at_ms
        self._cluster_ms: int | None = None

    def now_ms(self) -> int:
        """Return the time for an arrival. Call this periodically, too: that notices each change of
        the wall clock."""
        wall_ms = self._reactor.wall_ms()
        monotonic_ms = self._reactor.now_us() // 1000
        is_set_back = wall_ms < monotonic_ms + self._own_ms - TOLERANCE_MS
        if not is_set_back or monotonic_ms > self._believed_at_ms + DOUBT_MS:
            self._own_ms = wall_ms - monotonic_ms
            self._believed_at_ms = monotonic_ms
        if self._cluster_ms is not None and self._cluster_ms > self._own_ms + TOLERANCE_MS:
            return monotonic_ms + self._cluster_ms
        return monotonic_ms + self._own_ms

    def tell(self, cluster_ms: int) -> None:
        """Note the present time by the clocks of most brokers."""
        self._cluster_ms = cluster_ms - self._reactor.now_us() // 1000
