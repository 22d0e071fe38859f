"""Limits the rate of replication to learners, over all groups of a node.

Only learners are limited: a voter may be needed to commit, so slowing it down would delay writes.
While the limit is exceeded, the leader sends a learner no more entries, and the learner
acknowledges none. Heartbeats continue, and each of them triggers a retry.
"""

from collections.abc import Hashable

UNLIMITED = 2**63 - 1
SAVED_US = 1_000_000
"""After an idle period, the throttle allows a burst of at most this much time's worth of bytes.
That must exceed a heartbeat interval, or the configured rate could not be reached."""


class ReplicationThrottle:
    """Limits the byte rate of replication to learners, like a token bucket. Instead of tokens it
    tracks `_free_us`, the time at which the bytes sent so far have been paid for at the configured
    rate.

    A message of any size may pass after that time; the next one then waits correspondingly longer.
    Learners that had to wait take turns. Otherwise one that always asks at just the right moment
    would starve the others.
    """

    __slots__ = ("_free_us", "_message_us", "_waiting", "bytes_per_s", "total_bytes")

    def __init__(self, bytes_per_s: int = UNLIMITED) -> None:
        self.bytes_per_s = bytes_per_s
        self.total_bytes = 0
        """All that has passed the throttle, for metrics."""
        self._free_us = 0
        self._message_us = 0
        """How long the last message blocks further ones: its size divided by the rate limit."""
        self._waiting: dict[Hashable, int] = {}
        """When each delayed learner last asked to continue, in the order in which they were first
        refused."""

    def limit(self, bytes_per_s: int) -> None:
        """Change the rate limit. If it differs from the old one, the bytes already sent no longer
        delay further messages."""
        if bytes_per_s != self.bytes_per_s:
            self.bytes_per_s = bytes_per_s
            self._free_us = 0
            self._message_us = 0
            self._waiting.clear()

    def is_free(self, now_us: int) -> bool:
        """Return whether the throttle would let any caller send now: the rate limit is not
        exceeded, and nobody is queued."""
        return now_us >= self._free_us and not self._waiting

    def allows(self, now_us: int, who: Hashable) -> bool:
        """Return whether the rate limit lets `who` send or acknowledge more data now, and queue it
        if not. Bandwidth for one message is reserved for each caller ahead of it in the queue."""
        left_us = now_us - self._free_us
        if left_us >= 0 and (
            not self._waiting or left_us >= self._before(now_us, who) * self._message_us
        ):
            return True
        self._waiting[who] = now_us
        return False

    def _before(self, now_us: int, who: Hashable) -> int:
        """Count the callers that wait for this throttle ahead of `who`, and forget those that have
        not asked to send for a while."""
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
        """Count `size` bytes that `who` has transferred towards the rate limit, and remove it from
        the queue of throttled callers."""
        self.total_bytes += size
        since_us = max(self._free_us, now_us - SAVED_US)
        self._message_us = size * 1_000_000 // self.bytes_per_s
        self._free_us = since_us + self._message_us
        self._waiting.pop(who, None)
