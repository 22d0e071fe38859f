"""Views: local copies of the keys with a prefix, which keep themselves current.

A watch without changes looks the same as a watch on a member that is cut off. So the view regularly
reads the store's revision, which a majority confirms. Once its watch has reached that revision, the
view has all writes that were acknowledged before the read began.
"""

import threading
from collections.abc import (
    AsyncIterator,
    Callable,
    ItemsView,
    Iterable,
    Iterator,
    Mapping,
    ValuesView,
)
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from copy import copy
from typing import Any, Final, NoReturn, Protocol, overload

import trio

from metadata.store.arguments import wait_s
from metadata.store.errors import Closed, Compacted, FutureRevision, StoreError
from metadata.store.host.events import Events
from metadata.store.host.locking import call_locked
from metadata.store.host.updates import Updates, Waiters
from metadata.store.host.view_copies import ViewCopy
from metadata.store.operations import Range
from metadata.store.state.rows import KEY, VALUE, VERSION, Row
from metadata.store.values import Key, as_bytes
from metadata.store.watchers import Changes

CONFIRMATIONS: Final = 4
"""A view confirms that it is current this many times per `max_age`, so that an election does not
make it stale."""
PAUSE_MIN_S: Final = 0.02
PAUSE_MAX_S: Final = 5.0


class ViewOwner(Protocol):
    """The part of `Store` that runs and ends views."""

    nursery: trio.Nursery
    failure: Closed | None

    @property
    def _on_end(self) -> set[Callable[[], None]]: ...


class ViewStore(Protocol):
    """The part of `Namespace` that a view uses."""

    @property
    def _root(self) -> ViewOwner: ...
    async def _read(self, wanted: Range, max_age_ms: int | None) -> tuple[int, list[Any]]: ...
    def _watch(
        self, key: bytes, end: bytes | None, after: int | None
    ) -> AbstractAsyncContextManager[Events]: ...


class View(Mapping[Any, bytes]):
    """A local copy of the keys with a prefix, from `Store.view`.

    Its keys are the whole keys as bytes, and can also be looked up as text. Any thread may read it,
    without waiting for the store. A transaction's changes appear all at once.
    """

    def __init__(self, max_age: float) -> None:
        self._max_age = max_age
        self._clock = trio.lowlevel.current_clock()
        self._lock = threading.RLock()
        """Readers take it with `call_locked`, because they may run in the program's main thread."""
        self._values: dict[bytes, bytes] = {}
        self._confirmed = 0.0
        self._change_count = 0
        self._waiters = Waiters()
        self.revision = 0
        """The view has all changes up to this revision."""
        self.error: StoreError | None = None
        """Why the last attempt to update the view failed; None if it succeeded."""

    @property
    def age_s(self) -> float:
        """Return the view's age in seconds. It has all writes that were acknowledged longer ago
        than this."""
        return self._clock.current_time() - self._confirmed

    @property
    def is_stale(self) -> bool:
        """Return whether the view is older than `max_age`, or its `with` block has ended. A stale
        view keeps its last values."""
        return isinstance(self.error, Closed) or self.age_s > self._max_age

    def copy(self) -> ViewCopy:
        """Return all values as of one revision, in a dict that accepts the same keys as the
        view."""
        return call_locked(self._lock, lambda: ViewCopy(self._values))

    def changes(self, *, timeout: float | None = None) -> Updates[int]:
        """Return an iterator that yields the view's `revision` at once, and then after each change.

        Read the view in the loop's body. No change is missed: those that arrive meanwhile cause one
        more iteration, together. A change of `is_stale` counts too. An iteration raises
        TimeoutError after `timeout` seconds without a change.
        """
        return _ViewChanges(self, wait_s("timeout", timeout))

    def __getitem__(self, key: Key) -> bytes:
        value = self.get(key)
        if value is None:
            raise KeyError(as_bytes(key))
        return value

    @overload
    def get(self, key: Key, default: None = None) -> bytes | None: ...
    @overload
    def get[T](self, key: Key, default: T) -> bytes | T: ...
    def get(self, key: Key, default: object = None) -> object:
        stored = as_bytes(key)
        return call_locked(self._lock, lambda: self._values.get(stored, default))

    def __contains__(self, key: Any) -> bool:
        return self.get(key) is not None

    def __len__(self) -> int:
        return call_locked(self._lock, lambda: len(self._values))

    def __iter__(self) -> Iterator[bytes]:
        return iter(self.copy())

    def items(self) -> ItemsView[bytes, bytes]:
        return self.copy().items()

    def values(self) -> ValuesView[bytes]:
        return self.copy().values()

    def _replace(self, revision: int, rows: Iterable[Row]) -> None:
        values = {row[KEY]: row[VALUE] for row in rows}
        with self._lock:
            self._values, self.revision = values, revision
            self._change_count += 1
        self._waiters.wake()

    def _apply(self, revision: int, found: Iterable[Changes]) -> None:
        rows = [row for each in found for row, _ in each.changes]
        with self._lock:
            for row in rows:
                if row[VERSION]:
                    self._values[row[KEY]] = row[VALUE]
                else:
                    self._values.pop(row[KEY], None)
            self.revision = revision
            self._change_count += bool(rows)
        self._waiters.wake()

    def _confirm(self, since: float) -> None:
        with self._lock:
            was_stale = self.is_stale
            self._confirmed, self.error = since, None
            self._change_count += was_stale and not self.is_stale
        self._waiters.wake()

    def _fail(self, error: StoreError) -> None:
        self.error = error
        self._waiters.wake()

    def _raise_error(self, kind: type[StoreError]) -> None:
        if isinstance(error := self.error, kind):
            raise copy(error) from error.__cause__  # Each thread raises its own.


class _ViewChanges(Updates[int]):
    def __init__(self, view: View, timeout: float | None) -> None:
        super().__init__(view._waiters, timeout)
        self._view = view
        self._seen: tuple[int, bool] | None = None

    def _state(self) -> tuple[int, bool]:
        view = self._view
        return call_locked(view._lock, lambda: (view._change_count, view.is_stale))

    def _is_ready(self) -> bool:
        state = self._state()  # first, because the view's end also makes it stale
        self._view._raise_error(Closed)
        return state != self._seen

    def _take(self) -> int:
        self._seen = self._state()
        return self._view.revision


class _Follower:
    """Keeps one view current with a watch, and reloads it if the watch cannot continue."""

    def __init__(self, store: ViewStore, wanted: Range, view: View) -> None:
        self._store = store
        self._wanted = wanted
        self._pause_s = min(max(view._max_age / CONFIRMATIONS, PAUSE_MIN_S), PAUSE_MAX_S)
        self.view = view
        self.scope = trio.CancelScope()

    async def load(self) -> None:
        since = trio.current_time()
        revision, (rows, _, _) = await self._store._read(self._wanted, 0)
        self.view._replace(revision, rows)
        self.view._confirm(since)

    async def run(self) -> None:
        with self.scope:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._report_staleness)
                await self._keep_current()

    def end(self) -> None:
        self.scope.cancel()
        self.view._fail(self._store._root.failure or Closed("the block of this view has ended"))

    async def _keep_current(self) -> NoReturn:
        while True:
            try:
                try:
                    await self._follow()
                except Compacted, FutureRevision:
                    await self.load()
            except StoreError as error:
                self.view._fail(error)
                await trio.sleep(self._pause_s)

    async def _report_staleness(self) -> NoReturn:
        """Wake the waiters when the view becomes stale, which no message announces."""
        view = self.view
        while True:
            if (left_s := view._max_age - view.age_s) < 0:
                view._waiters.wake()
            await trio.sleep(self._pause_s if left_s < 0 else left_s + PAUSE_MIN_S)

    async def _follow(self) -> NoReturn:
        view, wanted = self.view, self._wanted
        async with self._store._watch(wanted.key, wanted.end, view.revision) as events:
            while True:
                await self._confirm(events)
                await self._apply_for(events, self._pause_s)

    async def _apply_for(self, events: Events, seconds: float) -> None:
        with trio.move_on_after(seconds):
            while True:
                self.view._apply(*await events._fetch())

    async def _confirm(self, events: Events) -> None:
        view, since = self.view, trio.current_time()
        revision, _ = await self._store._read(Range(self._wanted.key, count_only=True), 0)
        if revision < view.revision:
            raise Compacted(
                "another store has taken the place of the key-value store that this view "
                "follows: its revision is lower than the view's"
            )
        while view.revision < revision:
            events._request_progress()
            view._apply(*await events._fetch())
            if view.revision < revision:
                await self._apply_for(events, PAUSE_MIN_S)
        view._confirm(since)


@asynccontextmanager
async def view_of[V: "View"](
    store: ViewStore, wanted: Range, new_view: Callable[[], V]
) -> AsyncIterator[V]:
    """Create a view in the store's thread, and keep it current during the block."""
    view = new_view()
    follower = _Follower(store, wanted, view)
    await follower.load()
    store._root.nursery.start_soon(follower.run)
    # A failure cancels the follower before its reason is known, so the store ends the view.
    store._root._on_end.add(follower.end)
    try:
        yield view
    finally:
        store._root._on_end.remove(follower.end)
        follower.end()
