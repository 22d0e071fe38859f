"""How long the locks of a worker's messages are certainly valid, by the worker's clock."""

from __future__ import annotations

import time

from partitions.client.groups.share_consumer import AcquiredRecord


class MessageLocks:
    """The worker writes, and the threads of its commands read: the worker itself may be waiting
    for a silent broker when a lock runs out."""

    def __init__(self) -> None:
        self._valid: dict[int, tuple[float, float]] = {}
        """Since when and for how long, by the identity of a delivery's message."""

    def prove(self, message: AcquiredRecord, since_s: float, lock_s: float) -> None:
        """A broker has locked or renewed it after the time `since_s`."""
        self._valid[id(message)] = since_s, lock_s

    def drop(self, message: AcquiredRecord) -> None:
        """Its lock is lost, or no longer needed."""
        self._valid.pop(id(message), None)

    def left(self, message: AcquiredRecord) -> float:
        """The part of its lock's time that is left."""
        valid = self._valid.get(id(message))
        if valid is None or message.session.is_closed:
            return 0.0
        since_s, lock_s = valid
        return 1 - (time.monotonic() - since_s) / lock_s
