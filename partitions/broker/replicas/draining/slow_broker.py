"""Warns about a broker whose event loop often stands still, or that a CPU limit throttles.

Its own latencies do not show that: a request is timed from when the loop has read it.
"""

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final

import structlog

from partitions.protocol.health_causes import HealthCause, HealthWarning
from raftlog.boundary import PeriodicTask
from raftlog.metrics.pauses import LONG_US, LongPauses
from raftlog.seams import Reactor

log = structlog.get_logger()

SLOW_US: Final = 15_000_000
"""A broker is slow while long pauses fill this much of the last minute."""
LOOK_US: Final = 5_000_000
STOPS_MIN: Final = 3
RECENT_US: Final = 5_000_000
"""Pauses go on if there were `STOPS_MIN` in the last minute, and one has ended this recently."""
SUSPECT_US: Final = 30_000_000
"""A broker counts as suspect for this long after repeated pauses."""
THROTTLE_LOOKS: Final = 5
"""Throttling is judged over this many samples, which span 20 s."""
Throttling = dict[str, tuple[int, int]]
"""For each cgroup, the periods of its CPU limit so far, and how many of them were throttled."""


class SlowBroker:
    """Reports to health and to the log that this broker is slow."""

    def __init__(self, reactor: Reactor, node: int) -> None:
        self._node = node
        self._pauses: Callable[[], LongPauses] = LongPauses
        self._throttling: Callable[[], Throttling] = dict
        self._samples = deque[Throttling]([{}], THROTTLE_LOOKS)
        self._was_slow = False
        self._task = PeriodicTask(reactor, "slow broker", self._look)

    def start(self, pauses: Callable[[], LongPauses], cpu: Callable[[], Throttling] = dict) -> None:
        """Begin to watch `pauses()`, the long pauses of the last minute, and `cpu()`."""
        self._pauses, self._throttling = pauses, cpu
        self._task.after(LOOK_US)

    def warnings(self) -> Iterator[HealthWarning]:
        """Yield a warning if the broker is slow."""
        for finding in self._findings():
            yield HealthWarning(HealthCause.BROKER_SLOW, f"broker {self._node} is {finding}")

    def _findings(self) -> Iterator[str]:
        if (pauses := self._pauses()).total_us >= SLOW_US:
            yield _slow(pauses)
        first, last = self._samples[0], self._samples[-1]
        for group in sorted(first.keys() & last.keys()):
            periods, throttled = last[group][0] - first[group][0], last[group][1] - first[group][1]
            if 2 * throttled > periods > 0:
                yield (
                    f"slow: the CPU limit of {group} has throttled it in {throttled} of the last "
                    f"{periods} periods; raise or remove the limit"
                )

    def is_starved(self) -> bool:
        """Return whether the broker is slow because it was not running, and its pauses go on."""
        pauses = self._pauses()
        goes_on = pauses.stops >= STOPS_MIN and pauses.since_stop_us < RECENT_US
        return goes_on and pauses.total_us >= SLOW_US and _was_not_running(pauses)

    def is_suspect(self) -> bool:
        """Return whether the broker is a third of the way to being starved, or lately was."""
        pauses = self._pauses()
        goes_on = pauses.stops > 1 and pauses.since_stop_us < SUSPECT_US
        return goes_on and 3 * pauses.total_us >= SLOW_US

    def _look(self) -> None:
        self._task.after(LOOK_US)
        self._samples.append(self._throttling())
        finding = next(self._findings(), None)
        if finding and not self._was_slow:
            log.warning("broker slow", reason=f"it is {finding}")
        elif self._was_slow and not finding:
            log.info("broker no longer slow")
        self._was_slow = finding is not None


def _was_not_running(pauses: LongPauses) -> bool:
    return 2 * pauses.processor_us < pauses.total_us


def _slow(pauses: LongPauses) -> str:
    cause = "it was computing, so move partitions away, or set quotas"
    if _was_not_running(pauses):
        cause = "it was not running, so check CPU limits, swap, the disk and the machine's load"
    return (
        f"slow: pauses of over {LONG_US / 1e6:g} s filled {pauses.total_us // 1_000_000} s of the "
        f"last minute; {cause}"
    )
