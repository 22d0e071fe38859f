"""Limits the bytes per second that a backup, restore or mirror transfers."""

from partitions.clients.kafka import Network


class CopyPace:
    """A rate limiter for copied bytes. Idle time earns a burst of at most one second's worth."""

    def __init__(self, network: Network, bytes_per_second: int | None) -> None:
        self._network = network
        self._rate = bytes_per_second
        self._paid_s = network.now_s()
        """The time at which all bytes transferred so far would have been sent at exactly the rate
        limit. A caller that is ahead of it has to sleep."""

    async def pay(self, size: int) -> None:
        """Account for `size` transferred bytes, and sleep as long as the rate limit requires."""
        if self._rate and size:
            now_s = self._network.now_s()
            self._paid_s = max(self._paid_s, now_s - 1) + size / self._rate
            await self._network.sleep(max(0, self._paid_s - now_s))
