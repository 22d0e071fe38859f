"""Reads the queue of a lock, and waits in it. `metadata.store.locks` has the rules.

A waiter watches the nearest older keys that keep it out: one for a lock, and `limit` for a
semaphore. So a release wakes at most `limit` waiters, and a waiter that has died holds up nobody
who may enter. Each watch begins at the revision in which its key was read, so no deletion is
missed.
"""

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, suppress
from copy import copy
from typing import Any, Final, NamedTuple, Protocol

import trio

from metadata.store.errors import Compacted, InvalidRequest, StoreError
from metadata.store.host.events import Events
from metadata.store.host.leases import Lease
from metadata.store.locks import Contender, before, blockers, has_longer_name, oldest
from metadata.store.operations import Range
from metadata.store.state.rows import CREATED, KEY, LEASE, Row

LOOK_S: Final = 1.0
"""A contender that cannot watch a key polls it at this interval."""
READ_GROWTH: Final = 16
"""A read that has found mostly keys of longer names is repeated for this many times more keys."""

type _Identity = tuple[bytes, int]
"""A key, and the revision of its creation."""


class Reader(Protocol):
    """The part of `Namespace` that reads a queue."""

    async def _read(self, wanted: Range, max_age_ms: int | None) -> tuple[int, list[Any]]: ...


class QueueStore(Reader, Protocol):
    """The part of `Store` that a waiter uses."""

    nursery: trio.Nursery

    @property
    def _key_watches(self) -> KeyWatches: ...
    def _has_space_for_watch(self) -> bool: ...
    def watch(self, key: bytes, *, after: int) -> AbstractAsyncContextManager[Events]: ...


class QueuedKey(NamedTuple):
    """A contender's key in the queue of a lock."""

    lease: Lease
    key: bytes
    created: int
    has_entered: bool = False
    """True if the key's own write has shown that the contender need not wait."""


async def read_queue(store: Reader, wanted: Range) -> tuple[int, list[Row]]:
    """Read up to `wanted.limit` keys of a lock, without those of longer names. Return the revision
    and the keys."""
    asked = wanted
    while True:
        revision, (rows, more, _) = await store._read(asked, 0)
        own = [row for row in rows if not has_longer_name(row, wanted.key)]
        if len(own) >= wanted.limit or not more:
            return revision, own[: wanted.limit]
        asked = asked._replace(limit=asked.limit * READ_GROWTH)


async def is_full(store: Reader, contender: Contender) -> bool:
    """Return whether a new contender would have to wait."""
    wanted = oldest(contender.name)._replace(limit=contender.limit, keys_only=True)
    _, found = await read_queue(store, wanted)
    return bool(_checked_blockers(found, contender.limit))


async def wait_for_turn(store: QueueStore, contender: Contender, token: int, until: float) -> bool:
    """Wait until the contender whose key was created in revision `token` may enter. Return False if
    it still may not at the time `until`."""
    wanted = before(contender.name, token)._replace(limit=contender.limit, keys_only=True)
    waiter = _Waiter(may_poll=contender.limit > 1)
    try:
        while True:
            revision, older = await read_queue(store, wanted)
            if not (blocking := _checked_blockers(older, contender.limit)):
                return True
            store._key_watches.add(waiter, blocking, revision)
            with trio.move_on_at(until) as patience:
                await waiter.wait()
            if patience.cancelled_caught:
                return False
    finally:
        store._key_watches.remove(waiter)


def _checked_blockers(older: Sequence[Row], limit: int) -> Sequence[Row]:
    blocking = blockers(older, limit)
    for row in blocking:
        if not row[LEASE]:
            raise InvalidRequest(
                f"the key {row[KEY]!r} blocks the lock, but does not belong to it: use a lock "
                "name that is not a prefix of other keys"
            )
    return blocking


async def deletion(store: QueueStore, key: bytes, after: int) -> None:
    """Wait for the first deletion of a key after a revision."""
    async with store.watch(key, after=after) as events:
        async for event in events:
            if event.value is None:
                return


class _Waiter:
    def __init__(self, may_poll: bool) -> None:
        self.may_poll = may_poll
        self.watched: dict[_Identity, _KeyWatch] = {}
        self._error: StoreError | None = None
        self._woken = trio.Event()

    def wake(self, identity: _Identity, error: StoreError | None) -> None:
        del self.watched[identity]
        self._error = self._error or error
        self._woken.set()

    async def wait(self) -> None:
        """Wait until a watched key may be gone."""
        await self._woken.wait()
        self._woken = trio.Event()
        if self._error is not None:
            raise copy(self._error) from self._error.__cause__  # Each waiter raises its own.


class _KeyWatch:
    def __init__(self) -> None:
        self.scope = trio.CancelScope()
        self.waiters: dict[_Waiter, None] = {}


class KeyWatches:
    """One watch for each key that waiters of this store wait for, however many they are."""

    def __init__(self, store: QueueStore) -> None:
        self._store = store
        self._watches: dict[_Identity, _KeyWatch] = {}

    def add(self, waiter: _Waiter, rows: Sequence[Row], revision: int) -> None:
        """Wake the waiter when one of these keys, which existed in `revision`, may be gone."""
        for row in rows:
            identity = row[KEY], row[CREATED]
            if (watch := self._watches.get(identity)) is None:
                watch = self._watches[identity] = _KeyWatch()
                self._store.nursery.start_soon(self._run, identity, watch, revision, waiter)
            watch.waiters[waiter] = None
            waiter.watched[identity] = watch

    def remove(self, waiter: _Waiter) -> None:
        """End the watches that only this waiter needs."""
        for identity, watch in waiter.watched.items():
            del watch.waiters[waiter]
            if not watch.waiters:
                del self._watches[identity]
                watch.scope.cancel()

    async def _run(self, identity: _Identity, watch: _KeyWatch, after: int, first: _Waiter) -> None:
        failure = None
        try:
            with watch.scope, suppress(Compacted):
                if first.may_poll and not self._store._has_space_for_watch():
                    await trio.sleep(LOOK_S)
                else:
                    await deletion(self._store, identity[0], after)
        except StoreError as error:
            failure = error
        finally:
            if watch.waiters:
                del self._watches[identity]
            for waiter in watch.waiters:
                waiter.wake(identity, failure)
