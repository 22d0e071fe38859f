"""Locks and elections. Each contender writes a key with the lock's name as its prefix, and the
owner of the oldest key is the holder.

A key exists as long as its owner's lease. Each waiter watches the key before its own for deletion,
from the revision in which it read that key, so no deletion is missed. A key's creation revision is
the fencing token, which rises with every holder. The holder watches its own key, because others can
delete it. A lock has a lease of its own, or a share of the program's (`shared_leases`).
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from math import inf
from typing import Any, Final, Protocol

import trio

from metadata.store.errors import Compacted, InvalidRequest, LeaseLost, Locked, StoreError
from metadata.store.host.events import Events
from metadata.store.host.leases import Lease, keep
from metadata.store.host.releases import Releases
from metadata.store.host.shared_leases import SharingStore, contend
from metadata.store.host.statements import Statement
from metadata.store.locks import before, key_of
from metadata.store.operations import EQUAL, Compare, Put, Range
from metadata.store.state.rows import CREATED, KEY, LEASE
from metadata.store.values import Key, KeyValue, TxnResult, as_bytes
from raftlog.logs import get_logger

log = get_logger()

LOOK_S: Final = 1.0
"""A holder that cannot watch its lock's key polls it at this interval."""


class Transactions(Protocol):
    """The part of a store that `Leadership` uses, on trio or on asyncio."""

    async def txn(self, when: Sequence[Compare], then: Sequence[Put]) -> TxnResult: ...


class LockStore(SharingStore, Transactions, Protocol):
    """The part of `Store` that a lock uses."""

    @property
    def _releases(self) -> Releases: ...
    def _has_space_for_watch(self) -> bool: ...
    async def _read(self, wanted: Range, max_age_ms: int | None) -> tuple[int, list[Any]]: ...
    async def leader(self, name: str) -> KeyValue | None: ...
    def watch(self, key: bytes, *, after: int) -> AbstractAsyncContextManager[Events]: ...


class Held:
    """A lock that the program holds, from `Store.lock`."""

    __slots__ = ("key", "lease", "name", "token")

    def __init__(self, name: str, key: bytes, lease: Lease, token: int) -> None:
        self.name = name
        self.key = key
        self.lease = lease
        self.token = token
        """A fencing token, higher than those of all earlier holders. Pass it to the protected
        resource, which should refuse lower ones."""

    @property
    def is_held(self) -> bool:
        """Return whether the lock is still held, by the current time. Once this is False, it stays
        False."""
        return self.lease.is_held and not self.lease._has_lock_ended

    @property
    def is_owner(self) -> Compare:
        """Return the condition that this holder still has the lock, or still leads, to fence a
        transaction: `when=[held.is_owner]`. The store checks it when it applies the write."""
        return Compare(self.key, None, CREATED, EQUAL, self.token)

    def check(self) -> None:
        """Raise LeaseLost if another process may hold the lock now."""
        self.lease.check()
        if self.lease._has_lock_ended:
            raise LeaseLost(_deleted(self.name))


def _deleted(name: str) -> str:
    return f"the key of {name!r} was deleted: others may hold the lock now"


class Leadership(Held):
    """An election that the program has won, from `Store.elect`."""

    __slots__ = ("_store",)

    def __init__(self, store: Transactions, held: Held) -> None:
        super().__init__(held.name, held.key, held.lease, held.token)
        self._store = store

    async def proclaim(self, value: Key) -> None:
        """Change the leader's value. Raises LeaseLost if this process is no longer the leader."""
        self.check()
        put = Put(self.key, as_bytes(value), self.lease.id)
        if not (await self._store.txn([self.is_owner], [put])).succeeded:
            raise LeaseLost(f"this process is no longer the leader of {self.name!r}")


@asynccontextmanager
async def lock(
    store: LockStore, name: str, lease: Lease | int, wait: float | None, statement: Statement
) -> AsyncIterator[Held]:
    async with _held(store, name, b"", lease, wait, statement) as held:
        yield held


@asynccontextmanager
async def elect(
    store: LockStore,
    name: str,
    value: bytes,
    lease: Lease | int,
    wait: float | None,
    statement: Statement,
) -> AsyncIterator[Leadership]:
    async with _held(store, name, value, lease, wait, statement) as held:
        yield Leadership(store, held)


@asynccontextmanager
async def _contend_alone(
    store: LockStore, ttl: int, name: bytes, value: bytes, statement: Statement
) -> AsyncIterator[tuple[Lease, bytes, int]]:
    """Like `shared_leases.contend`, with a lease of its own, whose end deletes the key."""
    async with keep(store, ttl, statement) as lease:
        key = key_of(name, lease.id)
        token, _ = await store._write(Put(key, value, lease.id))
        yield lease, key, token


@asynccontextmanager
async def _held(
    store: LockStore,
    name: str,
    value: bytes,
    lease_or_ttl: Lease | int,
    wait: float | None,
    statement: Statement,
) -> AsyncIterator[Held]:
    until = trio.current_time() + (inf if wait is None else wait)
    own = ""
    if store._releases.is_holder(name):
        own = f"this task or thread holds {name!r} already, and locks are not re-entrant"
        if wait is None:  # No error: a pool's thread may have acquired it for other work.
            log.warning("a lock waits for its own holder, perhaps for ever", reason=own)
    if wait == 0 and await store.leader(name):
        raise Locked(own or f"somebody else holds {name!r}")  # saves three writes
    if isinstance(lease_or_ttl, Lease):
        contending = contend(store, lease_or_ttl, name.encode(), value, statement)
    else:
        contending = _contend_alone(store, lease_or_ttl, name.encode(), value, statement)
    async with contending as (lease, key, token):
        if not await _turn(store, name.encode(), token, until):
            raise Locked(own or f"somebody else held {name!r} during the wait of {wait:g} s")
        held = Held(name, key, lease, token)
        # No older key is left, but this waiter's own key may have been deleted meanwhile. Then a
        # younger waiter may already hold the lock.
        revision = await _exists_in(store, held)
        if revision is None:
            raise LeaseLost(f"the key of {name!r} was deleted during the wait")
        watching = trio.CancelScope()
        store.nursery.start_soon(_watch_key, store, held, revision, watching)
        forget = store._releases.add(name, key, lease)
        try:
            yield held
        finally:
            watching.cancel()
            forget()


async def _exists_in(store: LockStore, held: Held) -> int | None:
    """Return the store's current revision if the holder's key still exists, and None otherwise."""
    revision, (found, _, _) = await store._read(Range(held.key), 0)
    return revision if found and found[0][CREATED] == held.token else None


async def _watch_key(
    store: LockStore, held: Held, revision: int | None, watching: trio.CancelScope
) -> None:
    with watching:
        while revision is not None:
            try:
                if store._has_space_for_watch():
                    await _deletion(store, held.key, revision)
                    break
                await trio.sleep(LOOK_S)
            except StoreError as error:
                await trio.sleep(0 if isinstance(error, Compacted) else LOOK_S)
            with suppress(StoreError):
                revision = await _exists_in(store, held)
        held.lease._has_lock_ended = True
        if not await store._releases.was_released(held.lease):
            held.lease._lose(_deleted(held.name))


async def _turn(store: LockStore, name: bytes, token: int, until: float) -> bool:
    """Wait until the lock has no key that is older than `token`. Return False if there still is one
    at the time `until`."""
    while True:
        revision, (found, _, _) = await store._read(before(name, token), 0)
        if not found:
            return True
        if not found[0][LEASE]:
            raise InvalidRequest(
                f"the key {found[0][KEY]!r} blocks the lock, but does not belong to it: use a "
                "lock name that is not a prefix of other keys"
            )
        with suppress(Compacted), trio.move_on_at(until) as patience:  # compacted: read again
            await _deletion(store, found[0][KEY], revision)
        if patience.cancelled_caught:
            return False


async def _deletion(store: LockStore, key: bytes, after: int) -> None:
    async with store.watch(key, after=after) as events:
        async for event in events:
            if event.value is None:
                return
