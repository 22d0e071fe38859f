"""Limits the rate of a copy."""

from __future__ import annotations

from partitions.client import Network


class CopyPace:
    """Lets bytes pass at a rate. An idle time saves up at most a second."""

    def __init__(self, network: Network, bytes_per_second: int | None) -> None:
        self._network = network
        self._rate = bytes_per_second
        self._paid_s = network.now_s()
        """The time at which the rate allows the bytes so far."""

    async def pay(self, size: int) -> None:
        """Wait until the rate allows these bytes."""
        if self._rate and size:
            now_s = self._network.now_s()
            self._paid_s = max(self._paid_s, now_s - 1) + size / self._rate
            await self._network.sleep(max(0, self._paid_s - now_s))
