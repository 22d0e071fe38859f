"""Sends consumers' reads to the object store, and repeats those that stall.

Now and then one request hangs, on a dead connection or a slow storage node, while a second one
would be answered at once. The store's client only repeats it after a third of its timeout, and by
then consumers have given up. So a download that has got no bytes for a long time is requested
again, and the first answer counts. A request cannot be cancelled, so the other one goes on. A
download that gets bytes is left alone: on a narrow link, a second request would only slow it down.

Two rules spare a store that is slow for all requests: what counts as long follows the recent
downloads, and only `REPEATED_READS_MAX` further requests run at a time.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

from partitions.object_stores.seam import (
    REPEATED_READS_MAX,
    ObjectStore,
    ObjectStoreError,
    ObjectStoreUnavailable,
    OnBytes,
)
from raftlog.seams import Reactor

STALLED_US: Final = 2_000_000
"""A download is repeated after this much silence at the earliest, and again after twice that."""
REQUESTS_MAX: Final = 3
"""One download is requested at most this often."""
RECENT_DOWNLOADS: Final = 32
RECENT_US: Final = 60_000_000
"""The usual duration is that of the last `RECENT_DOWNLOADS` that have ended within this time."""


@dataclass(slots=True, eq=False)
class _Download:
    """A range of an object that is being read, with one request or several."""

    key: str
    position: int
    length: int
    done: OnBytes
    silent_since_us: int = 0
    """When it was last requested, or got bytes."""
    requests: int = 0
    unanswered: int = 0


class _Duration(NamedTuple):
    """How long the request took that has ended a download."""

    ended_us: int
    took_us: int


class Downloads:
    """The downloads that are running for a broker's consumers."""

    def __init__(
        self, reactor: Reactor, store: ObjectStore, on_request: Callable[[], None]
    ) -> None:
        """`on_request` is called for each request to the store, repeats included."""
        self.arrived_us = 0
        """When any download last got bytes."""
        self._reactor = reactor
        self._store = store
        self._on_request = on_request
        self._running: dict[_Download, None] = {}
        """The downloads without a result, the oldest first."""
        self._unanswered = 0
        """The requests at the store, also those whose download has got its result from another."""
        self._durations: deque[_Duration] = deque(maxlen=RECENT_DOWNLOADS)

    def __len__(self) -> int:
        """Return the number of downloads that have no result yet."""
        return len(self._running)

    def start(self, key: str, position: int, length: int, done: OnBytes) -> None:
        """Read a range of an object, like `ObjectStore.get`."""
        download = _Download(key, position, length, done)
        self._running[download] = None
        self._request(download)

    def repeat_stalled(self) -> None:
        """Request the stalled downloads again. Call this several times a second while any run."""
        now_us = self._reactor.now_us()
        stalled_us = max(STALLED_US, 2 * self._usual_us(now_us))
        for download in self._running:
            if self._unanswered - len(self._running) >= REPEATED_READS_MAX:
                return
            is_stalled = now_us - download.silent_since_us >= stalled_us * download.requests
            if is_stalled and download.requests < REQUESTS_MAX:
                self._request(download)

    def _usual_us(self, now_us: int) -> int:
        """Return the time within which three quarters of the recent downloads have ended, or 0.

        The median would not do: half of the downloads may be indexes, which are small and quick.
        """
        recent = [each.took_us for each in self._durations if now_us - each.ended_us < RECENT_US]
        return sorted(recent)[len(recent) * 3 // 4] if recent else 0

    def _request(self, download: _Download) -> None:
        download.silent_since_us = now_us = self._reactor.now_us()
        download.requests += 1
        download.unanswered += 1
        self._unanswered += 1
        self._on_request()
        answered = partial(self._answered, download, now_us)
        arrived = partial(self._arrived, download)
        self._store.get(
            download.key, download.position, download.length, answered, on_progress=arrived
        )

    def _arrived(self, download: _Download) -> None:
        """Note that a download has got bytes. This may run in a worker thread."""
        download.silent_since_us = self.arrived_us = self._reactor.now_us()

    def _answered(
        self, download: _Download, requested_us: int, result: bytes | ObjectStoreError
    ) -> None:
        download.unanswered -= 1
        self._unanswered -= 1
        if download not in self._running:
            return
        if isinstance(result, ObjectStoreUnavailable) and download.unanswered:
            return  # The other request may still succeed.
        del self._running[download]
        if not isinstance(result, ObjectStoreError):
            self._arrived(download)
        now_us = self._reactor.now_us()
        self._durations.append(_Duration(now_us, now_us - requested_us))
        download.done(result)
