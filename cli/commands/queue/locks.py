"""Tracks how long a worker's acquisition locks are certainly valid, by the worker's own clock."""

import time

from partitions.clients.kafka import ClientError
from partitions.clients.kafka.groups.share_consumer import AcquiredRecord


class MessageLocks:
    """Records when the lock of each acquired message expires.

    The worker's thread writes the times, and the commands' threads read them to terminate their
    commands in time. The worker cannot do that itself: it may be waiting for a silent broker when a
    lock expires.
    """

    def __init__(self) -> None:
        self._valid: dict[int, tuple[float, float]] = {}
        """Maps the `id()` of each acquired message to the start of its lock and the lock's
        duration, in seconds."""
        self._refusals: dict[int, ClientError] = {}

    def prove(self, message: AcquiredRecord, since_s: float, lock_s: float) -> None:
        """Record that a broker has granted or renewed the message's lock for `lock_s` seconds.

        `since_s` is the monotonic time before the request was sent. The broker's timer started
        later than that, so the lock cannot expire earlier than the worker assumes.
        """
        self._valid[id(message)] = since_s, lock_s

    def refuse(self, message: AcquiredRecord, error: ClientError) -> None:
        """Record that the message's lock is lost, because its renewal has failed with `error`."""
        self._valid.pop(id(message), None)
        self._refusals[id(message)] = error

    def refusal(self, message: AcquiredRecord) -> ClientError | None:
        """Return the error with which the renewal of the message's lock has failed, if it has."""
        return self._refusals.get(id(message))

    def drop(self, message: AcquiredRecord) -> None:
        """Forget a message that is finished, or will not run."""
        self._valid.pop(id(message), None)
        self._refusals.pop(id(message), None)

    def left(self, message: AcquiredRecord) -> float:
        """Return the fraction of the message's lock time that remains, which is 0 or less if it is
        lost."""
        valid = self._valid.get(id(message))
        if valid is None or message.session.is_closed:
            return 0.0
        since_s, lock_s = valid
        return 1 - (time.monotonic() - since_s) / lock_s
