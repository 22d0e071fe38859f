"""Ends the broker's process if its Raft engine is stuck while the event loop runs.

Errors inside the engine end the process anyway (`raftlog.engine.callbacks`). The watchdog is for
unknown bugs: a broker with a stuck engine still believes that it leads, and would answer reads from
an outdated state.

A healthy engine looks for work after every Raft heartbeat, by the same timers as the watchdog. So
it has done so between two checks of the watchdog, however late both are. Elapsed time is not a
criterion, since a paused or starved process delays both in the same way. Nor is the disk: during a
slow sync the engine continues to look for work.
"""

from collections.abc import Callable

from raftlog.seams import Reactor

HEARTBEATS_PER_CHECK = 10
"""Checks are rare, because waking the process is most of an idle broker's CPU cost."""
STUCK_CHECKS = 2
"""Checks in a row without progress after which the engine counts as stuck. One is too few, because
in a delayed event loop the watchdog may run just before the engine."""
END_CHECKS = 3
"""Checks in a row without progress after which the process ends, 3 s by default. Waiting that long
is safe: a stuck leader stops answering reads much earlier, because it needs recent contact with a
majority, or has to confirm its leadership."""


class Watchdog:
    """Checks the engine's progress on a timer of the event loop."""

    def __init__(
        self,
        reactor: Reactor,
        turns: Callable[[], int],
        heartbeat_us: int,
        fail: Callable[[str], None],
    ) -> None:
        """`turns()` grows while the engine makes progress. `fail(reason)` ends the process."""
        self._reactor = reactor
        self._turns = turns
        self._check_us = HEARTBEATS_PER_CHECK * heartbeat_us
        self._fail = fail
        self._seen = -1
        self.missed = 0
        """Checks in a row that have found no progress."""

    @property
    def is_stuck(self) -> bool:
        """Whether the engine is stuck. If that lasts, the watchdog ends the process."""
        return self.missed >= STUCK_CHECKS

    def start(self) -> None:
        """Check now, and schedule the next check."""
        turns = self._turns()
        self.missed = self.missed + 1 if turns == self._seen else 0
        self._seen = turns
        if self.missed >= END_CHECKS:
            self._fail(
                f"its engine is stuck: the event loop has run {self.missed} times, and the engine "
                "has not checked for work once. This is a bug: report it with the log"
            )
            return
        self._reactor.call_at(self._reactor.now_us() + self._check_us, self.start)
