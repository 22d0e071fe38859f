"""Ends the broker's process if its Raft engine, which drives all its Raft groups, is stuck while
the event loop runs.

Errors inside the engine end the process anyway (`raftlog.engine.callbacks`). The watchdog is for
unknown bugs: a broker with a stuck engine still believes that it leads, and would answer reads from
an outdated state.

A healthy engine looks for work after every Raft heartbeat, by the same timers as the watchdog. So
it has done so between two checks of the watchdog, however late both are. Elapsed time is not a
criterion, since a paused or starved process delays both in the same way. Nor is the disk: during a
slow sync the engine continues to look for work.
"""

from __future__ import annotations

from collections.abc import Callable

from raftlog.seams import Reactor

HEARTBEATS_PER_CHECK = 10
"""The watchdog checks for a stuck Raft engine only once in this many Raft heartbeat intervals,
because waking the process is most of an idle broker's CPU cost."""
STUCK_CHECKS = 2
"""The broker's Raft engine counts as stuck after the watchdog has found no progress this many times
in a row. Once is too few, because in a delayed event loop the watchdog may run just before the
engine."""
END_CHECKS = 3
"""The watchdog ends the process after this many checks in which the Raft engine has made no
progress, 3 s by default. Waiting that long is safe: a stuck leader stops answering reads much
earlier, because it needs recent contact with a majority, or has to confirm its leadership."""


class Watchdog:
    """Ends a broker's process if its Raft engine, which drives all its Raft groups, stops making
    progress. It runs on the event loop."""

    def __init__(
        self,
        reactor: Reactor,
        turns: Callable[[], int],
        heartbeat_us: int,
        fail: Callable[[str], None],
    ) -> None:
        """`turns()` returns a counter that grows while the broker's Raft engine makes progress.
        `fail(reason)` is called to end the process if it stops growing."""
        self._reactor = reactor
        self._turns = turns
        self._check_us = HEARTBEATS_PER_CHECK * heartbeat_us
        self._fail = fail
        self._seen = -1
        self.missed = 0
        """This counts how many times in a row the watchdog has found that the broker's Raft engine
        made no progress."""

    @property
    def is_stuck(self) -> bool:
        """Whether the broker's Raft engine has made no progress in several of the watchdog's
        periodic checks. If that lasts, the watchdog ends the process."""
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
