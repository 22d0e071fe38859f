"""Keeps a lease alive while a block runs, and cancels the block if the lease is lost.

The holder counts the lease's time from before a keep-alive was sent, the members from its arrival.
So the block is cancelled before another process can acquire the lock, as long as the clocks' speeds
differ by less than DRIFT.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import SystemRandom
from typing import Any, Final, Protocol

import trio

from metadata.store.errors import LeaseLost, LeaseNotFound, StoreError
from metadata.store.operations import Grant, Operation, Revoke

DRIFT: Final = 0.01
KEEP_ALIVES: Final = 3
"""Keep-alives per time-to-live, so that one may be lost."""
REVOKE_S: Final = 1.0
_random = SystemRandom()


class LeaseStore(Protocol):
    """What a lease needs of a `Store`."""

    nursery: trio.Nursery

    async def _write(self, operation: Operation) -> tuple[int, Any]: ...
    async def keep_alive(self, lease: int) -> float: ...


def new_id() -> int:
    """A random id for a lease, which is unique in practice."""
    return _random.getrandbits(62) + 1


class Lease:
    """A lease, to which keys can be attached: `put(key, value, lease=lease)`."""

    __slots__ = ("id", "ttl", "_clock", "_scope")

    def __init__(self, ttl: int, scope: trio.CancelScope) -> None:
        self.id = new_id()
        self.ttl = ttl
        """Time-to-live in seconds."""
        self._scope = scope
        self._clock = trio.lowlevel.current_clock()

    def __int__(self) -> int:
        return self.id

    @property
    def proven_s(self) -> float:
        """The remaining time for which the lease is certainly valid. Thread-safe."""
        return max(0.0, self._scope.deadline - self._clock.current_time())

    def prove(self, since: float) -> None:
        """Record that the members granted or renewed it after the time `since`."""
        self._scope.deadline = since + self.ttl * (1 - DRIFT)


@asynccontextmanager
async def keep(store: LeaseStore, ttl: int) -> AsyncIterator[Lease]:
    with trio.CancelScope() as scope:
        lease = Lease(ttl, scope)
        since = trio.current_time()
        await store._write(Grant(lease.id, ttl))
        lease.prove(since)
        keeper = trio.CancelScope()
        store.nursery.start_soon(_keep_alive, store, lease, keeper)
        try:
            yield lease
        finally:
            keeper.cancel()
            await _revoke(store, lease)
    if scope.cancelled_caught:
        raise LeaseLost(f"lease {lease.id} of {ttl} s was not kept alive in time, and may be over")


async def _keep_alive(store: LeaseStore, lease: Lease, keeper: trio.CancelScope) -> None:
    with keeper:
        while True:
            await trio.sleep(lease.ttl / KEEP_ALIVES)
            since = trio.current_time()
            try:
                await store.keep_alive(lease.id)
            except LeaseNotFound:
                lease.prove(float("-inf"))
                return
            except StoreError:
                continue  # a later one may succeed before the scope's deadline
            lease.prove(since)


async def _revoke(store: LeaseStore, lease: Lease) -> None:
    """Revoke it, so that others need not wait; if that fails, it expires."""
    with trio.move_on_after(REVOKE_S, shield=True):
        try:
            await store._write(Revoke(lease.id))
        except StoreError:
            return
