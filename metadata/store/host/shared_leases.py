"""Lets locks and elections use a lease that the program keeps alive for several of them.

Each gets a share: a `Lease` with the same id and deadline, which can end alone. The end of its
block revokes nothing, so the lock's key must be deleted for certain. A key that stayed behind would
block the lock for as long as the lease lives.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from metadata.store.errors import (
    LeaseLost,
    LeaseNotFound,
    OutcomeUnknown,
    Refused,
    StoreError,
    Unavailable,
)
from metadata.store.host.leases import (
    KEEP_ALIVES,
    RETRY_MAX_S,
    RETRY_S,
    REVOKE_S,
    Lease,
    LeaseStore,
)
from metadata.store.host.queues import QueuedKey
from metadata.store.host.statements import Statement
from metadata.store.locks import Contender, key_of
from metadata.store.operations import Delete, Put
from raftlog.backoff import Backoff


@asynccontextmanager
async def contend(
    store: LeaseStore, lease: Lease, wanted: Contender, statement: Statement
) -> AsyncIterator[QueuedKey]:
    """Keep a key in the queue of a lock during the block, with a share of the lease."""
    await trio.lowlevel.checkpoint()  # A loop that retries after LeaseLost must be cancellable.
    lease.check()
    with trio.CancelScope() as scope:
        contender = _Contender(store, lease, wanted, scope)
        share = contender.share
        store.nursery.start_soon(contender.clean_up, statement)
        try:
            yield QueuedKey(share, contender.key, await contender.write(wanted.value))
            share.check()  # A block that did not await has not been cancelled.
        finally:
            share._end(f"the block that has used lease {lease.id} has ended")
            contender.left.set()
            with trio.move_on_after(REVOKE_S, shield=True):
                await contender.cleaned.wait()
    if scope.cancelled_caught:
        raise LeaseLost(share._loss)


class _Contender:
    """The key of one contender. No other has it, not even with the same lease and name."""

    def __init__(
        self, store: LeaseStore, lease: Lease, wanted: Contender, scope: trio.CancelScope
    ) -> None:
        self._store = store
        self._lease = lease
        self._may_exist = True
        self.left = trio.Event()
        self.cleaned = trio.Event()
        self.share = lease._share(scope, self.left)
        self.key = key_of(wanted.name, lease.id, lease._share_count, wanted.limit)

    async def write(self, value: bytes) -> int:
        try:
            revision, _ = await self._store._write(Put(self.key, value, self._lease.id))
        except LeaseNotFound:
            self._lease._lose(f"lease {self._lease.id} was revoked, or has expired")
            raise LeaseLost(self._lease._loss) from None
        except Refused, Unavailable:
            self._may_exist = False
            raise
        return revision

    async def clean_up(self, statement: Statement) -> None:
        """Wait for the end of the block, and delete the key."""
        try:
            while not self.left.is_set():
                with trio.move_on_after(self._lease.ttl / KEEP_ALIVES):
                    await self.left.wait()
                if statement.has_ended:  # A signal handler's exception has skipped the cleanup.
                    self.share._abandon()
                    self.left.set()
            del self._lease._shares[self.share]
            backoff = Backoff(RETRY_S, RETRY_MAX_S)
            while self._may_exist and self._lease.is_held and not await self._delete():  # noqa: ASYNC110
                await trio.sleep(backoff.next())
        finally:
            self.cleaned.set()

    async def _delete(self) -> bool:
        """Send one deletion, and return whether its outcome is final. It is not if the key's put
        may still be on its way, after a timeout or a cancellation."""
        is_final = self._store._next_write_is_barrier()
        try:
            await self._store._write(Delete(self.key))
        except Unavailable, OutcomeUnknown:
            return False
        except StoreError as error:
            self._lease._lose(f"lease {self._lease.id} was given up to free {self.key!r}: {error}")
            return True
        return is_final
