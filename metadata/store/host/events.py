"""The asynchronous iterator that `Store.watch` yields."""

from collections import deque
from collections.abc import Awaitable, Callable, Iterable

import trio

from metadata.store.errors import Closed
from metadata.store.state.rows import KEY, VALUE, VERSION
from metadata.store.values import Event, KeyValue
from metadata.store.watchers import Changes

Fetch = Callable[[], Awaitable[tuple[int, Iterable[Changes]]]]
"""Waits for changes, and returns them with the revision up to which they are complete."""


class Events:
    """Every event of a watch, once and in the order of revisions."""

    def __init__(
        self, fetch: Fetch, after: int, request_progress: Callable[[], object] = lambda: None
    ) -> None:
        """Create an iterator over a watch's events after revision `after`. `fetch` waits for the
        next changes, and `request_progress` makes a pending `fetch` return soon, even without
        changes."""
        self._request_progress = request_progress
        self._waiting = trio.CancelScope()
        self._has_ended = False
        self._fetch = fetch
        self._coming: deque[Event] = deque()
        self._seen = after
        self.revision = after
        """All changes up to this revision were processed. Pass it as `after` to resume the
        watch."""

    def __aiter__(self) -> Events:
        return self

    async def __anext__(self) -> Event:
        # An event only counts as processed when the caller requests the next one. A revision may
        # have several events, so `revision` stays below that of the event that is returned.
        if self._coming and not self._has_ended:
            self.revision = self._coming[0].revision - 1
        while not (self._coming or self._has_ended):
            self.revision = self._seen
            with trio.CancelScope() as self._waiting:
                self._seen, found = await self._fetch()
                for changes in found:
                    self._coming += _events(changes)
        if self._has_ended:
            raise Closed("this watch is closed: the `with` block that opened it has ended")
        return self._coming.popleft()

    def _end(self) -> None:
        self._has_ended = True
        self._waiting.cancel()


def _events(changes: Changes) -> list[Event]:
    return [
        Event(
            row[KEY],
            row[VALUE] if row[VERSION] else None,
            changes.revision,
            KeyValue(*row) if row[VERSION] else None,
            None if previous is None else KeyValue(*previous),
        )
        for row, previous in changes.changes
    ]
