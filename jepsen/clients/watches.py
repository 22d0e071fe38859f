"""A client that changes keys and watches for the changes, on any store that supports both.

An adapter implements `Changing` for its system; the rest is shared.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from queue import Empty, Queue
from threading import Thread
from typing import Any, Final, Protocol

from jepsen.clients.client import Failed

PREFIX: Final = "watched/"
WAIT_S: Final = 0.2
QUIET: Final = 25
"""The client opens a new watch stream after this many `watch` operations in a row without an event,
since its node may be unreachable."""
EVENTS_MAX: Final = 10_000

Event = tuple[int, str, int]
"""A watch event consists of the revision, the key and the new value."""


class Watching(Protocol):
    """The stream of events of one watch. Iterating over it raises Failed when the stream ends."""

    @property
    def revision(self) -> int:
        """The revision up to which the iterator has delivered all events.

        It must only advance after the consumer has taken the revision's last event and asked for
        the next.
        """

    def __iter__(self) -> Iterator[Event]: ...

    def close(self) -> None:
        """End the stream. The caller is another thread than the one that iterates."""


class Changing(Protocol):
    """A connection to one node of a key-value store, through which a client writes keys and watches
    them. A system's adapter implements it.

    The methods may raise Failed or Unknown, and must return soon.
    """

    def change(self, values: Mapping[str, int]) -> int:
        """Write `values` in one transaction, with the test's prefix before each key. Return the
        store's revision after the write."""

    def watch(self, after: int) -> Watching:
        """Start to watch the test's keys, and return the stream of their changes after the revision
        `after`."""

    def close(self) -> None: ...


class WatchClient:
    """A `Client` for the workload `watch`. Its watch stays open between operations."""

    def __init__(self, store: Changing) -> None:
        self._store = store
        self._listener: _Listener | None = None
        self._reached = 0
        self._quiet = 0

    def invoke(self, f: str, value: Any) -> Any:
        """Execute the operation named `f`. `change` writes the keys and values in `value`, and
        returns the revision. `watch` returns the events after the revision `value`, and the
        revision up to which they are complete."""
        if f == "change":
            return {"revision": self._store.change(value)}
        if self._listener is None or self._reached != value or self._quiet == QUIET:
            self._leave()
            self._listener, self._reached = _Listener(self._store.watch(value)), value
        try:
            revision, events = self._listener.hear()
        except Failed:
            self._leave()
            raise
        self._quiet = 0 if events else self._quiet + 1
        self._reached = max(self._reached, revision)
        return {"revision": self._reached, "events": events}

    def _leave(self) -> None:
        self._quiet = 0
        if self._listener is not None:
            self._listener.close()
            self._listener = None

    def close(self) -> None:
        self._leave()
        self._store.close()


class _Listener:
    """Receives the events of one watch on a key-value store in a background thread, and queues them
    for the client."""

    def __init__(self, watching: Watching) -> None:
        self._watching = watching
        self._came: Queue[Event | Failed] = Queue(EVENTS_MAX)
        self._kept: list[Event] = []
        """Received events wait here until all events of their revision are known to have
        arrived."""
        self._thread = Thread(target=self._listen, daemon=True)
        self._thread.start()

    def _listen(self) -> None:
        try:
            for event in self._watching:
                self._came.put(event)
        except Failed as error:
            self._came.put(error)

    def hear(self) -> tuple[int, list[Event]]:
        """Wait briefly for events. Return the latest revision whose events have all arrived, and
        the events up to that revision that were not returned before. Raise Failed if the watch has
        ended."""
        with suppress(Empty):
            self._take(self._came.get(timeout=WAIT_S))
        # Read the revision before draining the queue: then all its events have been queued already.
        revision = self._watching.revision
        while not self._came.empty():
            self._take(self._came.get())
        events = [event for event in self._kept if event[0] <= revision]
        self._kept = self._kept[len(events) :]
        return revision, events

    def _take(self, event: Event | Failed) -> None:
        if isinstance(event, Failed):
            raise event
        self._kept.append(event)

    def close(self) -> None:
        """Close the watch, and wait until the background thread that receives its events has
        exited."""
        self._watching.close()
        while self._thread.is_alive():
            with suppress(Empty):  # the thread may be waiting for space in the queue
                self._came.get(timeout=WAIT_S)
