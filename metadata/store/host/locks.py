"""Locks, semaphores and elections: what a holder gets, and how it learns of a loss.

Each contender writes a key, which exists as long as its lease. That is a lease of its own
(`own_leases`), or a share of the program's (`shared_leases`). It then waits for its turn
(`queues`). A key's creation revision is the fencing token. The holder watches its own key, because
others can delete it.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from math import inf
from typing import Final, NamedTuple, Protocol

import trio

from metadata.store.errors import Compacted, LeaseLost, Locked, StoreError
from metadata.store.host import own_leases, shared_leases
from metadata.store.host.leases import Lease
from metadata.store.host.queues import LOOK_S, QueueStore, deletion, is_full, wait_for_turn
from metadata.store.host.releases import Releases
from metadata.store.host.statements import Statement
from metadata.store.locks import Contender
from metadata.store.operations import EQUAL, Compare, Put, Range
from metadata.store.prefixes import OwnerCondition
from metadata.store.state.rows import CREATED
from metadata.store.values import Key, TxnResult, as_bytes
from raftlog.logs import get_logger

log = get_logger()

WATCH_AFTER_S: Final = 0.01
"""A holder begins to watch its key after this time, which spares a brief hold three requests. The
watch starts at the revision of the acquisition, so it misses no deletion."""


class Transactions(Protocol):
    """The part of a store that `Leadership` uses, on trio or on asyncio."""

    async def txn(self, when: Sequence[Compare], then: Sequence[Put]) -> TxnResult: ...


class LockStore(own_leases.GrantingStore, QueueStore, Protocol):
    """The part of `Store` that a lock uses."""

    @property
    def _releases(self) -> Releases: ...


class Held:
    """A lock that the program holds, from `Store.lock`."""

    __slots__ = ("_prefix", "key", "lease", "name", "token")

    def __init__(
        self, name: str, key: bytes, lease: Lease, token: int, prefix: bytes = b""
    ) -> None:
        self._prefix = prefix
        self.name = name
        self.key = key
        self.lease = lease
        self.token = token
        """A fencing token, higher than those of all earlier holders. Pass it to the protected
        resource, which should refuse lower ones. A semaphore's tokens only give the order in which
        its holders have asked."""

    @property
    def is_held(self) -> bool:
        """Return whether the lock is still held, by the current time. Once this is False, it stays
        False."""
        return self.lease.is_held and not self.lease._has_lock_ended

    @property
    def is_owner(self) -> Compare:
        """Return the condition that this holder still has the lock, or still leads, to fence a
        transaction: `when=[held.is_owner]`. The store checks it when it applies the write. It is
        valid in every namespace of the store."""
        return OwnerCondition(self._prefix + self.key, None, CREATED, EQUAL, self.token)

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
        super().__init__(held.name, held.key, held.lease, held.token, held._prefix)
        self._store = store

    async def proclaim(self, value: Key) -> None:
        """Change the leader's value. Raises LeaseLost if this process is no longer the leader."""
        self.check()
        put = Put(self.key, as_bytes(value), self.lease.id)
        if not (await self._store.txn([self.is_owner], [put])).succeeded:
            raise LeaseLost(f"this process is no longer the leader of {self.name!r}")


class Wanted(NamedTuple):
    """The arguments of `lock` or `elect`."""

    contender: Contender
    prefix: bytes
    """The prefix of the caller's namespace, with which the contender's name begins."""
    lease_or_ttl: Lease | int
    wait: float | None

    @property
    def name(self) -> str:
        """Return the name as the caller has given it."""
        return self.contender.name.removeprefix(self.prefix).decode()


@asynccontextmanager
async def elect(
    store: LockStore, wanted: Wanted, namespace: Transactions, statement: Statement
) -> AsyncIterator[Leadership]:
    async with lock(store, wanted, statement) as held:
        yield Leadership(namespace, held)


@asynccontextmanager
async def lock(store: LockStore, wanted: Wanted, statement: Statement) -> AsyncIterator[Held]:
    contender, name, wait = wanted.contender, wanted.name, wanted.wait
    until = trio.current_time() + (inf if wait is None else wait)
    own = ""
    if contender.limit == 1 and store._releases.is_holder(contender.name):
        own = f"this task or thread holds {name!r} already, and locks are not re-entrant"
        if wait is None:  # No error: a pool's thread may have acquired it for other work.
            log.warning("a lock waits for its own holder, perhaps for ever", reason=own)
    if wait == 0 and await is_full(store, contender):
        raise Locked(own or f"somebody else holds {name!r}")  # saves the writes
    if isinstance(wanted.lease_or_ttl, Lease):
        contending = shared_leases.contend(store, wanted.lease_or_ttl, contender, statement)
    else:
        contending = own_leases.contend(store, wanted.lease_or_ttl, contender, statement)
    async with contending as (lease, key, token, has_entered):
        held = Held(name, key.removeprefix(wanted.prefix), lease, token, wanted.prefix)
        revision: int | None = token
        if not has_entered:
            if not await wait_for_turn(store, contender, token, until):
                raise Locked(own or f"somebody else held {name!r} during the wait of {wait:g} s")
            # This waiter's own key may have been deleted meanwhile. Then a younger waiter may
            # already hold the lock.
            revision = await _exists_in(store, held)
        if revision is None:
            raise LeaseLost(f"the key of {name!r} was deleted during the wait")
        lease.check()  # The answer may have taken longer than the lease lasts.
        watching = trio.CancelScope()
        store.nursery.start_soon(_watch_key, store, held, revision, watching)
        forget = store._releases.add(contender.name, key, lease)
        try:
            yield held
        finally:
            watching.cancel()
            forget()


async def _exists_in(store: LockStore, held: Held) -> int | None:
    """Return the store's current revision if the holder's key still exists, and None otherwise."""
    revision, (found, _, _) = await store._read(Range(held._prefix + held.key), 0)
    return revision if found and found[0][CREATED] == held.token else None


async def _watch_key(
    store: LockStore, held: Held, revision: int | None, watching: trio.CancelScope
) -> None:
    with watching:
        await trio.sleep(WATCH_AFTER_S)
        while revision is not None:
            try:
                if store._has_space_for_watch():
                    await deletion(store, held._prefix + held.key, revision)
                    break
                await trio.sleep(LOOK_S)
            except StoreError as error:
                await trio.sleep(0 if isinstance(error, Compacted) else LOOK_S)
            with suppress(StoreError):
                revision = await _exists_in(store, held)
        held.lease._has_lock_ended = True
        if not await store._releases.was_released(held.lease):
            held.lease._lose(_deleted(held.name))
