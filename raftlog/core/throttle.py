"""Limits how fast learners are filled, over all groups of a node.

Only learners are limited: a voter may be needed to commit, so slowing it down would delay writes.
The leader sends a learner no more entries, and the learner acknowledges none, while the limit is
exceeded. Heartbeats continue, and each of them is an occasion to try again.
"""

from __future__ import annotations

from collections.abc import Hashable

UNLIMITED = 2**63 - 1
SAVED_US = 1_000_000
"""Unused time that may be made up for. Longer than a heartbeat interval, or the rate could not be
reached."""


class ReplicationThrottle:
    """A token bucket, measured in time: `_free_us` is when everything so far is paid for.

    The last message may exceed what is left, so that any size gets through; the next one waits
    longer then. Learners that had to wait take turns: without that, one whose messages are paid for
    just when it asks again would leave nothing to the others.
    """

    __slots__ = ("_free_us", "_message_us", "_waiting", "bytes_per_s", "total_bytes")

    def __init__(self, bytes_per_s: int = UNLIMITED) -> None:
        self.bytes_per_s = bytes_per_s
        self.total_bytes = 0
        """All bytes so far, for metrics."""
        self._free_us = 0
        self._message_us = 0
        """What the last message took."""
        self._waiting: dict[Hashable, int] = {}
        """Those that were refused, in order, and when they last asked."""

    def limit(self, bytes_per_s: int) -> None:
        """Change the rate. What was sent before is forgotten."""
        if bytes_per_s != self.bytes_per_s:
            self.bytes_per_s = bytes_per_s
            self._free_us = 0
            self._message_us = 0
            self._waiting.clear()

    def is_free(self, now_us: int) -> bool:
        """Would anybody be allowed to send now?"""
        return now_us >= self._free_us and not self._waiting

    def allows(self, now_us: int, who: Hashable) -> bool:
        """May `who` send or acknowledge more now? A message is left for each one before it."""
        left_us = now_us - self._free_us
        if left_us >= 0 and (
            not self._waiting or left_us >= self._before(now_us, who) * self._message_us
        ):
            return True
        self._waiting[who] = now_us
        return False

    def _before(self, now_us: int, who: Hashable) -> int:
        """How many others are before `who`, and still ask."""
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
        """Count `size` bytes for `who`."""
        self.total_bytes += size
        since_us = max(self._free_us, now_us - SAVED_US)
        self._message_us = size * 1_000_000 // self.bytes_per_s
        self._free_us = since_us + self._message_us
        self._waiting.pop(who, None)
