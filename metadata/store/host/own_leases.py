"""Puts a contender's key into the queue of a lock, with a lease of its own, whose end deletes it.

The grant and the key are sent together, so that they usually share one log entry. The key's write
also reads a short queue, so an uncontended lock needs no further request.

If the outcome of both is unknown, the key may appear later, with a lease that nobody keeps alive.
So that lease is revoked until it is certain to be gone. Meanwhile, other locks send their key only
after their grant. That keeps revocations from piling up during an outage.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final, Protocol

import trio

from metadata.store.errors import (
    LeaseExists,
    LeaseNotFound,
    Refused,
    TooLarge,
)
from metadata.store.host.calls import AwaitedCall, AwaitedCalls
from metadata.store.host.leases import (
    REVOKE_S,
    Lease,
    LeaseStore,
    keep,
    keep_revoking,
)
from metadata.store.host.queues import QueuedKey
from metadata.store.host.statements import Statement
from metadata.store.locks import Contender, blockers, key_of, oldest
from metadata.store.operations import Grant, Operation, Put, Range, Txn
from metadata.store.state.rows import KEY

READ_KEYS_MAX: Final = 32
"""The write of a key reads at most this many keys of the queue. All members keep its answer."""
SEND_S: Final = 0.05
"""If not even the grant was answered, a failed attempt waits only this long for its revocation.
That sends it behind the key, also if the program closes the store next."""


class GrantingStore(LeaseStore, Protocol):
    """The part of `Store` that a lock with its own lease uses."""

    _calls: AwaitedCalls

    @property
    def _failed_grants(self) -> set[int]: ...
    def _submit_with_next(self, operation: Operation, call: AwaitedCall) -> None: ...
    def _give_up(self, call: AwaitedCall) -> bool: ...


@asynccontextmanager
async def contend(
    store: GrantingStore, ttl: int, wanted: Contender, statement: Statement
) -> AsyncIterator[QueuedKey]:
    """Keep a key in the queue of a lock during the block, with a new lease of `ttl` seconds."""
    queued = None

    async def grant(lease: Lease) -> None:
        nonlocal queued
        if not store._failed_grants:
            # The key may overtake the grant, and the queue may be too long for a transaction.
            with suppress(LeaseNotFound, TooLarge):
                queued = await _grant_with_key(store, lease, wanted)
                return
        with suppress(LeaseExists):
            await store._write(Grant(lease.id, ttl))

    async with keep(store, ttl, statement, grant) as lease:
        if queued is None:
            put = _put(lease, wanted)
            queued = QueuedKey(lease, put.key, (await store._write(put))[0])
        yield queued


def _put(lease: Lease, wanted: Contender) -> Put:
    return Put(key_of(wanted.name, lease.id, limit=wanted.limit), wanted.value, lease.id)


async def _grant_with_key(store: GrantingStore, lease: Lease, wanted: Contender) -> QueuedKey:
    put, keys = _put(lease, wanted), oldest(wanted.name)
    read = Range(keys.key, keys.end, min(wanted.limit, READ_KEYS_MAX), keys_only=True)
    granted = AwaitedCall()
    store._calls.check_open()
    store._submit_with_next(Grant(lease.id, lease.ttl), granted)
    try:
        created, (_, (_, (rows, more, _))) = await store._write(Txn((), (put, read)))
    except BaseException as error:
        is_refused = isinstance(granted.error, Refused)
        may_exist = not is_refused if granted.told else store._give_up(granted)
        if may_exist and not isinstance(error, LeaseNotFound | TooLarge):
            await _revoke(store, lease, REVOKE_S if granted.told else SEND_S)
        raise
    older = [row for row in rows if row[KEY] != put.key]
    return QueuedKey(lease, put.key, created, not more and not blockers(older, wanted.limit))


async def _revoke(store: GrantingStore, lease: Lease, wait_s: float) -> None:
    """Revoke a lease whose grant and key may still be on their way; in the background after
    `wait_s`."""
    done = trio.Event()
    with suppress(RuntimeError):  # The store has been closed, and its nursery with it.
        store.nursery.start_soon(_keep_revoking, store, lease, done)
        store._failed_grants.add(lease.id)
        with trio.move_on_after(wait_s, shield=True):
            await done.wait()


async def _keep_revoking(store: GrantingStore, lease: Lease, done: trio.Event) -> None:
    try:
        await keep_revoking(store, lease)
    finally:
        store._failed_grants.discard(lease.id)
        done.set()
