"""Computes how long a share group waits before it redelivers a record whose delivery has failed."""

from __future__ import annotations

from typing import NamedTuple

JITTER = 0.2
"""The delay before a failed record is redelivered is randomly lengthened by up to this fraction, so
that records that failed together are not redelivered together."""


class RedeliveryBackoff(NamedTuple):
    """This is a share group's exponential backoff between deliveries, from its settings
    `share.redelivery.backoff.*`."""

    first_us: int = 0
    """After its first failed delivery, a record is not redelivered for this long. With 0, failed
    records are always available again at once."""
    max_us: int = 0
    """The redelivery backoff grows with each failed delivery up to this length. If this is less
    than `first_us`, the backoff stays at `first_us`."""
    factor: float = 1.0

    def pause_us(self, deliveries: int, chance: float = 0.0) -> int:
        """Return how long to wait before redelivering a record whose delivery has failed
        `deliveries` times. `chance` is a random number from 0 to 1 for jitter, which only lengthens
        the wait."""
        grown = min(self.first_us * self.factor ** (deliveries - 1), self.max_us)
        return round(max(self.first_us, grown) * (1 + JITTER * chance))
