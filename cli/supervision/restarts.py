"""Decide how long to back off before a broker is restarted, and when to give up."""

from dataclasses import dataclass

from raftlog.backoff import pause_after

AT_ONCE_S = 5.0
"""A broker that exits by itself within this time counts as a failed start."""
STABLE_S = 60.0
"""If a broker ran for this many seconds before it exited, its counts of restarts and failed starts
are reset to zero."""
FAILED_STARTS_MAX = 2
RESTARTS_MAX = 20
DELAY_MIN_S = 0.2
DELAY_MAX_S = 10.0


@dataclass(slots=True)
class RestartPolicy:
    """Counts one broker's restarts and decides on the next. It reads no clock itself."""

    failed_starts_max: int = FAILED_STARTS_MAX
    restarts: int = 0
    failed_starts: int = 0
    reason: str = ""
    """Why the broker is no longer restarted; empty until `died` gives up."""

    def died(self, uptime_s: float, *, killed: bool) -> float | None:
        """Count an exit, and return the seconds to wait before the restart, or None to give up.

        `killed` means that SIGKILL ended the process, which does not count as a failed start.
        """
        if uptime_s >= STABLE_S:
            self.restarts = self.failed_starts = 0
        if killed or uptime_s >= AT_ONCE_S:
            self.failed_starts = 0
        else:
            self.failed_starts += 1
        if self.failed_starts >= self.failed_starts_max:
            self.reason = f"it failed right after its start {self.failed_starts} times in a row"
            return None
        if self.restarts >= RESTARTS_MAX:
            self.reason = f"it was already restarted {self.restarts} times"
            return None
        self.restarts += 1
        return pause_after(self.restarts, DELAY_MIN_S, DELAY_MAX_S)
