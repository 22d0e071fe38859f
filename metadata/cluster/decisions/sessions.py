"""Tracks the brokers' heartbeat sessions, which exist only in the controller's memory."""

from metadata.cluster.image import MetadataImage


class BrokerSessions:
    """Keeps the time of each broker's last heartbeat.

    All sessions have the same timeout, so they expire in the order of their heartbeats, and every
    operation is O(1) per broker.
    """

    __slots__ = ("_heard", "_silent", "timeout_us")

    def __init__(self, timeout_us: int) -> None:
        """A session expires after `timeout_us` without a heartbeat. The timeout must be
        positive."""
        if timeout_us <= 0:
            raise ValueError(f"session timeout must be positive, not {timeout_us} us")
        self.timeout_us = timeout_us
        self._heard: dict[int, int] = {}  # oldest first
        self._silent: set[int] = set()
        """The sessions of these brokers have expired, and the brokers are being fenced."""

    def start(self, image: MetadataImage, now_us: int) -> None:
        """Start as a new leader, with a full session for every unfenced broker."""
        self._heard = {broker.node: now_us for broker in image.unfenced()}
        self._silent.clear()

    def touch(self, node: int, now_us: int) -> None:
        """Renew the broker's session. `now_us` never goes back."""
        self.end(node)
        self._heard[node] = now_us

    def postpone(self, node: int, now_us: int) -> None:
        """Restart the timeout of a broker's expired session without making the session live again.
        If fencing the broker fails, the session expires once more, and fencing is retried."""
        self.touch(node, now_us)
        self._silent.add(node)

    def end(self, node: int) -> None:
        """End the broker's session (it was fenced or removed)."""
        self._heard.pop(node, None)
        self._silent.discard(node)

    def live(self, node: int, now_us: int) -> bool:
        """Whether the broker's session is active."""
        heard = None if node in self._silent else self._heard.get(node)
        return heard is not None and now_us - heard < self.timeout_us

    def expired(self, now_us: int) -> list[int]:
        """Return the brokers whose sessions have expired, the oldest first."""
        nodes = []
        for node, heard in self._heard.items():
            if now_us - heard < self.timeout_us:
                break
            nodes.append(node)
        return nodes

    @property
    def deadline(self) -> int | None:
        """When the next session expires if nothing is heard; None without sessions."""
        for heard in self._heard.values():
            return heard + self.timeout_us
        return None
