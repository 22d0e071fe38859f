"""Stores for programs on asyncio.

    async with metadata.aio.open("data", "127.0.0.1:7001", ["127.0.0.1:7002"]) as store:
        await store.put("greeting", "hello")
        async with store.lock("cron") as held:
            ...                                cancelled, and LeaseLost raised, if it is lost

Names, types and errors are those of `metadata.Store`, which runs on trio in a separate thread.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import wraps
from typing import Any, Concatenate, ParamSpec, TypeVar

from metadata.host import client, opening
from metadata.host import store as on_trio
from metadata.host.threads import EventReader, HeldBlock, Opener, StoreThread
from metadata.store.values import Event, Key

P = ParamSpec("P")
T = TypeVar("T")


def open(  # as `metadata.open`
    directory: str | os.PathLike[str], address: str, peers: Sequence[str] = (), **options: Any
) -> AbstractAsyncContextManager[Store]:
    """Be a member of a store while the block runs; see `metadata.open`."""
    return _opened(lambda: opening.open_store(directory, address, peers, **options))


def connect(*addresses: str, **options: Any) -> AbstractAsyncContextManager[Store]:
    """Use a store whose members run elsewhere; see `metadata.connect`."""
    return _opened(lambda: client.connect(*addresses, **options))


@asynccontextmanager
async def _opened(opener: Opener) -> AsyncIterator[Store]:
    thread = StoreThread(opener)
    try:
        with thread.opening():
            await asyncio.wrap_future(thread.opened)
        yield Store(thread)
    finally:
        thread.stop()
        try:
            if not thread.forked:
                await asyncio.wrap_future(thread.ended)
        finally:
            thread.close()  # this only waits if the task was cancelled once more


def _call(
    method: Callable[Concatenate[on_trio.Store, P], Awaitable[T]],
) -> Callable[Concatenate[Store, P], Coroutine[Any, Any, T]]:
    @wraps(method)
    async def call(self: Store, /, *arguments: P.args, **options: P.kwargs) -> T:
        return await asyncio.wrap_future(self.thread.call(method, *arguments, **options))

    return call


def _block(
    method: Callable[Concatenate[on_trio.Store, P], AbstractAsyncContextManager[T]],
) -> Callable[Concatenate[Store, P], AbstractAsyncContextManager[T]]:
    @asynccontextmanager
    async def block(self: Store, /, *arguments: P.args, **options: P.kwargs) -> AsyncIterator[T]:
        loop, task = asyncio.get_running_loop(), asyncio.current_task()
        assert task is not None
        lost = False

        def cancel() -> None:
            nonlocal lost
            lost = True
            task.cancel()

        wanted = method(self.thread.store, *arguments, **options)
        holding = HeldBlock(self.thread, wanted, lambda: loop.call_soon_threadsafe(cancel))
        try:
            yield await asyncio.wrap_future(holding.entered)
        except asyncio.CancelledError:
            if not lost or task.uncancel():
                raise
        finally:
            await asyncio.shield(asyncio.wrap_future(holding.leave()))

    return wraps(method)(block)


class Store:
    """A replicated key-value store. Created by `open` and `connect`."""

    def __init__(self, thread: StoreThread) -> None:
        self.thread = thread

    get = _call(on_trio.Store.get)
    range = _call(on_trio.Store.range)
    count = _call(on_trio.Store.count)
    put = _call(on_trio.Store.put)
    delete = _call(on_trio.Store.delete)
    txn = _call(on_trio.Store.txn)
    compact = _call(on_trio.Store.compact)
    leader = _call(on_trio.Store.leader)
    members = _call(on_trio.Store.members)
    add_member = _call(on_trio.Store.add_member)
    remove_member = _call(on_trio.Store.remove_member)
    replace_member = _call(on_trio.Store.replace_member)
    update_member = _call(on_trio.Store.update_member)
    grant = _call(on_trio.Store.grant)
    revoke = _call(on_trio.Store.revoke)
    keep_alive = _call(on_trio.Store.keep_alive)
    leases = _call(on_trio.Store.leases)
    status = _call(on_trio.Store.status)
    save = _call(on_trio.Store.save)
    serve_etcd = _call(on_trio.Store.serve_etcd)
    serve_metrics = _call(on_trio.Store.serve_metrics)
    enable_auth = _call(on_trio.Store.enable_auth)
    disable_auth = _call(on_trio.Store.disable_auth)
    auth_enabled = _call(on_trio.Store.auth_enabled)
    add_user = _call(on_trio.Store.add_user)
    remove_user = _call(on_trio.Store.remove_user)
    set_password = _call(on_trio.Store.set_password)
    grant_role = _call(on_trio.Store.grant_role)
    revoke_role = _call(on_trio.Store.revoke_role)
    users = _call(on_trio.Store.users)
    add_role = _call(on_trio.Store.add_role)
    remove_role = _call(on_trio.Store.remove_role)
    roles = _call(on_trio.Store.roles)
    grant_permission = _call(on_trio.Store.grant_permission)
    revoke_permission = _call(on_trio.Store.revoke_permission)
    permissions = _call(on_trio.Store.permissions)
    lease = _block(on_trio.Store.lease)
    lock = _block(on_trio.Store.lock)
    elect = _block(on_trio.Store.elect)

    @asynccontextmanager
    async def watch(self, key: Key | None = None, **wanted: Any) -> AsyncIterator[Events]:
        """Watch a key or a range, as `metadata.Store.watch` does."""
        following = EventReader(self.thread, self.thread.store.watch(key, **wanted))
        try:
            await asyncio.wrap_future(following.holding.entered)
            yield Events(following)
        finally:
            await asyncio.shield(asyncio.wrap_future(following.holding.leave()))


class Events:
    """An iterator of changes. Created by `Store.watch`."""

    def __init__(self, following: EventReader) -> None:
        self._following = following

    @property
    def revision(self) -> int:
        """The revision up to which all changes were processed: watch `after` it to continue."""
        return self._following.revision

    def __aiter__(self) -> Events:
        return self

    async def __anext__(self) -> Event:
        event = await asyncio.shield(asyncio.wrap_future(self._following.ask()))
        self._following.taken()
        return event
