"""Keeps a lease alive while a `with` block runs, and cancels the block if the lease is lost.

The holder counts the lease's time from before it sent a keep-alive, and the members count from its
arrival. So the block is cancelled before another process can acquire the lock, as long as the
clocks' speeds differ by less than DRIFT.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractContextManager, asynccontextmanager, suppress
from math import inf
from random import SystemRandom
from typing import Any, Final, Protocol

import trio

from metadata.store.errors import LeaseLost, LeaseNotFound, OutcomeUnknown, StoreError, Unavailable
from metadata.store.host.statements import Statement
from metadata.store.operations import Grant, Operation, Revoke
from raftlog.backoff import Backoff

DRIFT: Final = 0.01
NOTICE_S: Final = 0.1
"""The holder treats its lease as lost this many seconds before the lease could expire, because the
holder's code may run in another thread, and needs time to notice the loss."""
KEEP_ALIVES: Final = 4
"""Per time-to-live, which leaves most of that time for an election."""
RETRY_S: Final = 0.1
RETRY_MAX_S: Final = 1.0
REVOKE_S: Final = 1.0
"""How long the end of a block waits for its lease to be revoked."""
_random = SystemRandom()


class LeaseStore(Protocol):
    """The part of `Store` that a lease uses."""

    nursery: trio.Nursery

    async def _write(self, operation: Operation) -> tuple[int, Any]: ...
    async def keep_alive(self, lease: int) -> float: ...
    def _keeping(self, ttl: int) -> AbstractContextManager[object]: ...
    def _next_write_is_barrier(self) -> bool: ...


def new_id() -> int:
    """Generate a random id for a lease, which is unique in practice."""
    return _random.getrandbits(62) + 1


class Lease:
    """A lease that is being kept alive.

    Keys are attached to it with `put(key, value, lease=lease)`, and are deleted when it ends.
    """

    __slots__ = (
        *("id", "ttl", "_clock", "_scope", "_until", "_loss", "_has_lock_ended"),
        *("_store", "_shared", "_shares", "_share_count"),
    )

    def __init__(
        self, ttl: int, scope: trio.CancelScope, store: object = None, shared: Lease | None = None
    ) -> None:
        self.id: int = new_id() if shared is None else shared.id
        self.ttl = ttl
        """In seconds."""
        self._scope = scope
        self._clock = trio.lowlevel.current_clock()
        self._until = inf
        self._has_lock_ended = False
        self._store = store
        self._shared = shared
        self._shares: dict[Lease, trio.Event] = {}
        """The locks that use this lease (see `shared_leases`), each with the end of its block."""
        self._share_count = 0
        self._loss = f"lease {self.id} of {ttl} s was not kept alive in time, and may have expired"

    def __int__(self) -> int:
        return self.id

    @property
    def proven_s(self) -> float:
        """Return for how many more seconds the lease is certainly valid. Any thread may call
        this."""
        return max(0.0, self._until - self._clock.current_time())

    @property
    def is_held(self) -> bool:
        """Return whether the lease is certainly still valid, by the current time. Once this is
        False, it stays False."""
        return self.proven_s > 0

    def check(self) -> None:
        """Raise LeaseLost unless the lease is certainly still valid."""
        if not self.is_held:
            raise LeaseLost(self._loss)

    def prove(self, since: float) -> None:
        """Move the lease's local deadline forward after a successful grant or keep-alive. `since`
        is the time just before that request was sent, from which the TTL is counted. A lease that
        was lost stays lost."""
        if self.is_held:
            self._until = self._scope.deadline = since + self.ttl * (1 - DRIFT) - NOTICE_S
            for share in self._shares:
                share.prove(since)

    @property
    def _kept(self) -> Lease:
        """Return the lease that is kept alive: this one, or the one of which it is a share."""
        return self._shared or self

    def _share(self, scope: trio.CancelScope, left: trio.Event) -> Lease:
        share = Lease(self.ttl, scope, self._store, self)
        share._until = scope.deadline = self._until
        self._shares[share] = left
        self._share_count += 1
        return share

    def _end(self, reason: str) -> None:
        if self.is_held:
            self._loss, self._until = reason, -inf
        for share in self._shares:
            share._lose(reason)

    def _abandon(self) -> None:
        """End the lease without ever cancelling its scope, in which its holder's task may have been
        left although the block has ended."""
        self._end(f"the block of lease {self.id} has ended")
        self._scope.deadline = inf
        self._scope = trio.CancelScope()

    def _lose(self, reason: str) -> None:
        self._end(reason)
        self._scope.cancel()


@asynccontextmanager
async def keep(
    store: LeaseStore,
    ttl: int,
    statement: Statement,
    grant: Callable[[Lease], Awaitable[None]] | None = None,
) -> AsyncIterator[Lease]:
    """Keep a new lease alive during the block. `grant` replaces the write that creates it."""
    with trio.CancelScope() as scope:
        lease = Lease(ttl, scope, store)
        since = trio.current_time()
        await (grant(lease) if grant else store._write(Grant(lease.id, ttl)))
        lease.prove(since)
        keeper = trio.CancelScope()
        store.nursery.start_soon(_keep_alive, store, lease, since, keeper, statement)
        try:
            yield lease
            lease.check()  # A block that did not await has not been cancelled.
        finally:
            lease._end(f"the block of lease {lease.id} has ended")
            keeper.cancel()
            await _revoke(store, lease)
    if scope.cancelled_caught:
        raise LeaseLost(lease._loss)


async def _keep_alive(
    store: LeaseStore, lease: Lease, since: float, keeper: trio.CancelScope, statement: Statement
) -> None:
    try:
        with keeper, store._keeping(lease.ttl):
            while True:
                await trio.sleep_until(since + lease.ttl / KEEP_ALIVES)
                if not lease.is_held:
                    return
                if statement.has_ended:  # A signal handler's exception has skipped the cleanup.
                    lease._abandon()
                    store.nursery.start_soon(keep_revoking, store, lease)
                    return
                since = await _renew(store, lease) or since
    finally:
        lease._end("the store has ended, so its leases are not kept alive")


async def _renew(store: LeaseStore, lease: Lease) -> float | None:
    """Send one keep-alive for the lease. Return the time just before it was sent, from which the
    renewed TTL is counted, or None if the keep-alive failed."""
    since = trio.current_time()
    try:
        await store.keep_alive(lease.id)
    except LeaseNotFound:
        lease._lose(f"lease {lease.id} was revoked, or has expired")
        return None
    except StoreError:
        await trio.sleep(RETRY_S)
        return None
    lease.prove(since)
    return since


async def _revoke(store: LeaseStore, lease: Lease) -> None:
    """Revoke the lease, so that others need not wait for it; in the background if that is slow.
    The holders of its locks first get time to stop."""
    with trio.move_on_after(REVOKE_S, shield=True):
        for left in [*lease._shares.values()]:
            await left.wait()
        if await _try_revoke(store, lease):
            return
    with suppress(RuntimeError):  # The store has been closed, and its nursery with it.
        store.nursery.start_soon(keep_revoking, store, lease)


async def keep_revoking(store: LeaseStore, lease: Lease) -> None:
    """Repeat the revocation until the store answers, or is closed.

    Only the store can tell that the lease has expired: a new leader gives it its full time again.
    These tasks do not pile up during an outage, because no lease is granted then.
    """
    backoff = Backoff(RETRY_S, RETRY_MAX_S)
    while not await _try_revoke(store, lease):  # noqa: ASYNC110
        await trio.sleep(backoff.next())


async def _try_revoke(store: LeaseStore, lease: Lease) -> bool:
    """Send one revocation, and return whether its outcome is final. It is not if the lease is
    unknown, and its grant may still be on its way."""
    is_barrier = store._next_write_is_barrier()
    try:
        await store._write(Revoke(lease.id))
    except LeaseNotFound:
        return is_barrier
    except StoreError as error:
        return not isinstance(error, Unavailable | OutcomeUnknown)
    return True
