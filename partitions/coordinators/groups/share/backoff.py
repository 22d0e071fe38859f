"""How long a record of a share group waits after a delivery that failed."""

from __future__ import annotations

from typing import NamedTuple

JITTER = 0.2
"""A pause is up to this share longer, so that what failed together does not return together."""


class RedeliveryBackoff(NamedTuple):
    """The group's settings `share.redelivery.backoff.*`."""

    first_us: int = 0
    """The pause after the first delivery; 0: there are no pauses."""
    max_us: int = 0
    """Pauses grow no further. It does not shorten the first one."""
    factor: float = 1.0

    def pause_us(self, deliveries: int, chance: float = 0.0) -> int:
        """The pause after so many deliveries. `chance` is from 0 to 1, and only lengthens it."""
        grown = min(self.first_us * self.factor ** (deliveries - 1), self.max_us)
        return round(max(self.first_us, grown) * (1 + JITTER * chance))
