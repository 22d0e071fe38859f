"""Ends the process if the engine is stuck while the event loop runs.

Errors inside the engine end the process anyway (`raftlog.engine.callbacks`). The watchdog is for
unknown bugs: a broker with a stuck engine still believes that it leads, and would answer reads from
an outdated state.

A healthy engine checks for work after every heartbeat, by the same timers as the watchdog. So it
has done so between two checks of the watchdog, however late both are. Elapsed time is not a
criterion, since a paused or starved process delays both in the same way. Nor is the disk: during a
slow sync the engine continues to check for work.
"""

from __future__ import annotations

from collections.abc import Callable

from raftlog.seams import Reactor

HEARTBEATS_PER_CHECK = 10
"""The watchdog checks only once in this many heartbeats, because waking the process is most of an
idle broker's cost."""
STUCK_CHECKS = 2
"""The engine counts as stuck after this many checks without progress. One is too few, because in a
late loop the check may run just before the engine."""
END_CHECKS = 3
"""The watchdog ends the process after this many checks in which the Raft engine has made no
progress, 3 s by default. Waiting that long is safe: a stuck leader stops answering reads much
earlier, because it needs recent contact with a majority, or has to confirm its leadership."""


class Watchdog:
    """Watches the engine of one broker; runs on the event loop."""

    def __init__(
        self,
        reactor: Reactor,
        turns: Callable[[], int],
        heartbeat_us: int,
        fail: Callable[[str], None],
    ) -> None:
        """`turns()` returns `Engine.turns`, which grows while the engine makes progress.
        `fail(reason)` ends the process."""
        self._reactor = reactor
        self._turns = turns
        self._check_us = HEARTBEATS_PER_CHECK * heartbeat_us
        self._fail = fail
        self._seen = -1
        self.missed = 0
        """This counts the consecutive checks that have found no progress of the engine."""

    @property
    def is_stuck(self) -> bool:
        """Does the engine seem to be stuck? Then the process ends soon."""
        return self.missed >= STUCK_CHECKS

    def start(self) -> None:
        """Start the periodic checks."""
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
