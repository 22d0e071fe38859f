"""Keeps the pauses that brokers announce to a client that is over its quota (KIP-219)."""

import math
from typing import Final

from raftlog.addresses import Address

PAUSES_MAX_S: Final = 3600.0
"""The longest pause, and the longest sum of pauses that excuses a lack of records. Apache Kafka
announces pauses for ever if one batch exceeds what the quota allows in its window."""


class QuotaPauses:
    """Says when each broker may be asked again, and how much time has passed in any pause."""

    def __init__(self) -> None:
        self._until_s: dict[Address, float] = {}
        self._last_end_s = -math.inf
        self._total_s = 0.0
        """The time that pauses cover, with that of the future."""
        self._limit_s = PAUSES_MAX_S

    def add(self, broker: Address, began_s: float, throttle_ms: int) -> None:
        """Note the `throttle_time` of a response that arrived at `began_s`."""
        end_s = self._until_s[broker] = began_s + min(throttle_ms / 1000, PAUSES_MAX_S)
        if end_s > self._last_end_s:
            self._total_s += end_s - max(began_s, self._last_end_s)
            self._last_end_s = end_s

    def until_s(self, broker: Address) -> float:
        """Return the end of a broker's last pause."""
        return self._until_s.get(broker, -math.inf)

    def left_s(self, now_s: float) -> float:
        """Return the time until all pauses have ended."""
        return max(0.0, self._last_end_s - now_s)

    def passed_s(self, now_s: float) -> float:
        """Return how much time has passed in pauses. It stops at `PAUSES_MAX_S` after `renew`."""
        return min(self._total_s - self.left_s(now_s), self._limit_s)

    def renew(self) -> None:
        """Note that records have arrived, so that further pauses count."""
        self._limit_s = self._total_s + PAUSES_MAX_S
