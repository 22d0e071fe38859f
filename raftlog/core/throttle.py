"""Limits the rate of replication to learners, over all groups of a node.

Only learners are limited: a voter may be needed to commit, so slowing it down would delay writes.
While the limit is exceeded, the leader sends a learner no more entries, and the learner
acknowledges none. Heartbeats continue, and each of them triggers a retry.
"""

from __future__ import annotations

from collections.abc import Hashable

UNLIMITED = 2**63 - 1
SAVED_US = 1_000_000
"""The throttle saves up at most this much unused time for a burst. It must exceed a heartbeat
interval, or the configured rate could not be reached."""


class ReplicationThrottle:
    """Limits a byte rate with a token bucket that is measured in time: all bytes so far are paid
    for at `_free_us`.

    The last message may exceed the remaining budget, so that any size gets through; the next one
    then waits longer. Learners that had to wait take turns. Otherwise one that always asks just
    when the budget returns would starve the others.
    """

    __slots__ = ("_free_us", "_message_us", "_waiting", "bytes_per_s", "total_bytes")

    def __init__(self, bytes_per_s: int = UNLIMITED) -> None:
        self.bytes_per_s = bytes_per_s
        self.total_bytes = 0
        """This counts all bytes that have passed the throttle, for metrics."""
        self._free_us = 0
        self._message_us = 0
        """The last message cost this much time at the configured rate."""
        self._waiting: dict[Hashable, int] = {}
        """This maps each refused caller to when it last asked, in the order of their first
        refusals."""

    def limit(self, bytes_per_s: int) -> None:
        """Change the rate. A new rate starts afresh, without the debt of earlier messages."""
        if bytes_per_s != self.bytes_per_s:
            self.bytes_per_s = bytes_per_s
            self._free_us = 0
            self._message_us = 0
            self._waiting.clear()

    def is_free(self, now_us: int) -> bool:
        """Return whether the budget is available and nobody is queued, so that any caller would be
        allowed."""
        return now_us >= self._free_us and not self._waiting

    def allows(self, now_us: int, who: Hashable) -> bool:
        """Return whether `who` may send or acknowledge more now, and queue it if not. Budget for
        one message is reserved for each caller ahead of it."""
        left_us = now_us - self._free_us
        if left_us >= 0 and (
            not self._waiting or left_us >= self._before(now_us, who) * self._message_us
        ):
            return True
        self._waiting[who] = now_us
        return False

    def _before(self, now_us: int, who: Hashable) -> int:
        """Count the callers that are queued ahead of `who`, and drop those that have stopped
        asking."""
        count = 0
        for each, asked_us in list(self._waiting.items()):
            if each == who:
                break
            if now_us - asked_us > SAVED_US:
                del self._waiting[each]
            else:
                count += 1
        return count

    def take(self, now_us: int, size: int, who: Hashable) -> None:
        """Charge `size` bytes to the budget, and remove `who` from the queue."""
        self.total_bytes += size
        since_us = max(self._free_us, now_us - SAVED_US)
        self._message_us = size * 1_000_000 // self.bytes_per_s
        self._free_us = since_us + self._message_us
        self._waiting.pop(who, None)
