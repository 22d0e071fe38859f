"""Lets other threads read the events of a watch."""

from collections import deque
from contextlib import AbstractAsyncContextManager
from typing import Final

from metadata.store.host.events import Events
from metadata.store.host.futures import SignalSafeFuture
from metadata.store.host.threads import CLOSED_MEANWHILE, HeldBlock, StoreThread
from metadata.store.values import Event
from raftlog.host.reactor import Wake

AHEAD_MAX: Final = 32
"""At most this many events wait for the program. Then reading pauses until it has taken them."""


class _Next(SignalSafeFuture[Event]):
    revision = 0
    """The watch's `revision` while the program works on this event."""


class EventReader:
    """Reads a watch's events ahead, from the first `ask` on, so that the program need not wait for
    the store's thread or for a member."""

    def __init__(self, thread: StoreThread, watch: AbstractAsyncContextManager[Events]) -> None:
        self._thread = thread
        self._coming = deque([_Next()])
        """The store's thread adds a future before it completes the last, so this is never empty."""
        self._is_paused = True
        self._resumed = Wake()
        self._taken_revision: int | None = None
        """The `revision` of the event that the program has taken, until it asks for the next."""
        self.holding = HeldBlock(thread, watch, lambda: None, beside=self._read_ahead)
        self.holding.ended.add_done_callback(self._end)

    async def _read_ahead(self, events: Events) -> None:
        await self._resumed.wait()
        while True:
            self._is_paused, last = False, self._coming[-1]
            try:
                event = await anext(events)
            except Exception as error:
                last.revision = events.revision
                last.set_exception(error)
                return
            last.revision = events.revision
            self._coming.append(_Next())
            self._is_paused = len(self._coming) > AHEAD_MAX
            last.set_result(event)
            while self._is_paused and len(self._coming) > 1:
                await self._resumed.wait()

    def _end(self, _: object) -> None:
        self._coming[-1].set_exception(self._thread.closed(CLOSED_MEANWHILE))

    @property
    def revision(self) -> int:
        if self._taken_revision is not None:
            return self._taken_revision
        newest = int(self.holding.entered.result().revision)  # first, since it goes on
        return self._coming[0].revision if len(self._coming) > 1 else newest

    def ask(self) -> SignalSafeFuture[Event]:
        """Return a future for the watch's next event. Repeated calls return the same future until
        the caller confirms the event with `taken`, so a caller that times out loses no event."""
        self._thread.check_usable()
        if self.holding.ended.done():
            raise self._thread.closed("the store or its block was closed")
        self._taken_revision = None
        if self._is_paused and len(self._coming) == 1:
            self._thread.soon(self._resumed.set)
        return self._coming[0]

    def taken(self) -> None:
        """Confirm that the caller has received the event."""
        self._taken_revision = self._coming[0].revision
        self._coming.popleft()
