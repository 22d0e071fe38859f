"""Computes how long a share group waits before it redelivers a record whose delivery has failed."""

from typing import NamedTuple

JITTER = 0.2
"""The delay before a failed record is redelivered is randomly lengthened by up to this fraction, so
that records that failed together are not redelivered together."""


class RedeliveryBackoff(NamedTuple):
    """The exponential backoff between deliveries, from `share.redelivery.backoff.*`."""

    first_us: int = 0
    """The pause after the first failed delivery. With 0, failed records are always available at
    once."""
    max_us: int = 0
    """The limit of the growing pause, which never falls below `first_us`."""
    factor: float = 1.0

    def pause_us(self, deliveries: int, chance: float = 0.0) -> int:
        """Return the pause after a record's delivery has failed `deliveries` times.

        `chance` is a random number from 0 to 1 for jitter, which only lengthens the pause.
        """
        grown = min(self.first_us * self.factor ** (deliveries - 1), self.max_us)
        return round(max(self.first_us, grown) * (1 + JITTER * chance))
