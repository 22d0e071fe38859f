"""The key-value store's API for asyncio.

    from quorate.store import aio

    async with aio.open("data", "127.0.0.1:7001", ["127.0.0.1:7002"]) as store:
        await store.put("greeting", "hello")
        async with store.lock("cron") as held:
            ...  # If the lock is lost, this block is cancelled, and LeaseLost is raised.

Methods, types and errors are those of `quorate.store.Store`, which runs on trio in a separate
thread.
"""

import asyncio
import os
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext, suppress
from functools import partial, wraps
from inspect import iscoroutine
from itertools import filterfalse
from operator import methodcaller
from typing import Any, Concatenate, Final, Unpack, cast

from metadata.store.errors import Closed, LeaseLost, StoreError
from metadata.store.host import client, namespaces, on_failure
from metadata.store.host import store as on_trio
from metadata.store.host.blocks import async_block, async_holding_block
from metadata.store.host.event_reader import EventReader
from metadata.store.host.futures import SignalSafeFuture
from metadata.store.host.locks import Leadership
from metadata.store.host.options import ConnectOptions, OpenOptions, WatchOptions
from metadata.store.host.statements import Statement
from metadata.store.host.threads import HeldBlock, Opener, StoreThread
from metadata.store.values import Event, Key

CANCEL_AGAIN_S: Final = 1.0
"""A task that has lost its lease is cancelled again at this interval, until it leaves its block.
Its code may swallow a cancellation."""
SIGNAL_CHECK_S: Final = 0.1


@async_block
def open(  # as `metadata.open`
    directory: str | os.PathLike[str],
    address: str,
    peers: Sequence[str] = (),
    **options: Unpack[OpenOptions],
) -> AbstractAsyncContextManager[Store]:
    """Run a member of a store during an `async with` block. See `quorate.store.open`."""
    from metadata.store.host import opening  # A client needs no engine.

    return _member(partial(opening.open_store, directory, address, peers), options)


@async_block
def connect(
    *addresses: str, **options: Unpack[ConnectOptions]
) -> AbstractAsyncContextManager[Store]:
    """Connect to a store whose members run in other processes. See `quorate.store.connect`."""
    return _opened(lambda: client.connect(*addresses, **options))


def _running_loop() -> asyncio.AbstractEventLoop:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        raise RuntimeError(
            "quorate.store.aio needs asyncio, which is not running this code: with trio, use "
            "quorate.store.open or quorate.store.connect"
        ) from None


class _FailureCallback:
    """Calls `on_failure` in the store's thread, and runs its coroutine on the program's loop."""

    def __init__(self, callback: on_failure.OnFailure) -> None:
        self._callback = callback
        self._loop = _running_loop()
        self._task: asyncio.Task[None] | None = None

    def __call__(self, error: Closed) -> None:
        with on_failure.guarded(self._exit):
            if iscoroutine(rest := self._callback(error)):
                self._loop.call_soon_threadsafe(self._start, rest)

    def _start(self, rest: Awaitable[object]) -> None:
        async def finish() -> None:
            with on_failure.guarded(self._exit):
                await rest

        self._task = self._loop.create_task(finish())

    def _exit(self, request: SystemExit) -> None:
        self._loop.call_soon_threadsafe(sys.exit, request.code)

    async def wait(self) -> None:
        """Let the coroutine finish, unless it is the one that closes the store."""
        await asyncio.sleep(0)  # `_start` may be scheduled, and not have run yet.
        if self._task is not None and self._task is not asyncio.current_task():
            await asyncio.wait([self._task], timeout=on_failure.FINISH_S)


@asynccontextmanager
async def _member(
    open_store: Callable[..., AbstractAsyncContextManager[on_trio.Store]], options: OpenOptions
) -> AsyncIterator[Store]:
    callback = None
    if callable(given := options.get("on_failure")):
        callback = _FailureCallback(given)
        options = {**options, "on_failure": callback}
    try:
        async with _opened(partial(open_store, **options)) as store:
            yield store
    finally:
        if callback is not None:
            await callback.wait()


@asynccontextmanager
async def _opened(opener: Opener) -> AsyncIterator[Store]:
    _running_loop()
    thread = StoreThread(opener, start=False)
    try:
        with thread.opening():
            await _wait_until_open(thread)
        yield Store(thread)
    finally:
        thread.stop()
        try:
            if thread.is_running:
                await _shielded(thread.ended)
        finally:
            thread.close()  # this only waits if the task was cancelled once more


async def _wait_until_open(thread: StoreThread) -> None:
    """Wait, and keep waking the event loop, so that the main thread runs its signal handlers.

    A signal does not wake asyncio's loop if the kernel gives it to another thread, or if it arrives
    just before the loop goes to sleep.
    """
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def wake() -> None:
        nonlocal timer
        timer = loop.call_later(SIGNAL_CHECK_S, wake)

    timer = loop.call_later(SIGNAL_CHECK_S, wake)
    try:
        await _shielded(thread.opened)
    finally:
        timer.cancel()


def _call[**P, T](
    method: Callable[Concatenate[on_trio.Store, P], Awaitable[T]],
) -> Callable[Concatenate[Namespace, P], Coroutine[Any, Any, T]]:
    @wraps(method)
    async def call(self: Namespace, /, *arguments: P.args, **options: P.kwargs) -> T:
        work = self.thread.call(self._target, method, *arguments, **options)
        try:
            return await _shielded(work)
        finally:
            self.thread.abandon(work)

    return call


def _in_caller[**P, T](
    method: Callable[Concatenate[on_trio.Store, P], T],
) -> Callable[Concatenate[Namespace, P], T]:
    """Wrap a method that only awaits other methods of its store, and so can run on asyncio."""

    @wraps(method)
    def call(self: Namespace, /, *arguments: P.args, **options: P.kwargs) -> T:
        return method(cast(on_trio.Store, self), *arguments, **options)

    return call


async def _shielded[T](work: SignalSafeFuture[T]) -> T:
    """Wait for work of the store's thread that goes on if the caller is cancelled.

    `asyncio.wrap_future` would run Python code in a callback of the loop. If a signal handler
    raised there, asyncio would only log its exception, and the caller would wait for ever. So this
    callback consists of built-in functions, in which no handler runs.
    """
    loop = asyncio.get_running_loop()
    waiter = loop.create_future()
    unless_cancelled = filterfalse(methodcaller("done"), [waiter])
    waking = map(methodcaller("set_result", None), unless_cancelled)

    def wake(work: SignalSafeFuture[T]) -> None:
        try:
            loop.call_soon_threadsafe(list, waking)
        except RuntimeError:
            if not loop.is_closed():
                raise

    work.add_done_callback(wake)
    await waiter
    return work.result()


class _Cancellation:
    """Cancels an asyncio task whose lease is lost, from the store's thread.

    It does so only while the task is still inside the `async with` block that holds the lease.
    """

    def __init__(self, statement: Statement) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._task = task
        self._earlier = task.cancelling()
        self._count = 0
        self._has_left = False
        self._statement = statement

    def request(self) -> None:
        with suppress(RuntimeError):  # The program's loop is closed.
            self._task.get_loop().call_soon_threadsafe(self._cancel)

    def _cancel(self) -> None:
        # A signal handler's exception may have left the block without a call of `withdraw`.
        if self._has_left or self._statement.has_ended:
            return
        if self._task.cancel():
            self._count += 1
            self._task.get_loop().call_later(CANCEL_AGAIN_S, self._cancel)

    def withdraw(self) -> bool:
        """Stop cancelling the asyncio task whose lease was lost, because the task has left the
        `async with` block that held the lease. Return whether the task was cancelled for that loss,
        and by nobody else."""
        self._has_left = True
        for _ in range(self._count):
            self._task.uncancel()
        return self._count > 0 and self._task.cancelling() <= self._earlier


@asynccontextmanager
async def _inside(
    holding: HeldBlock, withdraw: Callable[[], bool] = lambda: False
) -> AsyncIterator[Any]:
    """Enter a context manager, such as a lock, that runs in the store's thread, yield its value to
    asyncio, and exit it afterwards. If the program's own code raises an exception, that one is
    raised instead of LeaseLost."""
    try:
        yield await _shielded(holding.entered)
    except BaseException as error:
        is_lost = withdraw() and isinstance(error, asyncio.CancelledError)
        # Tasks whose locks share a lost lease may end their group before this one is cancelled.
        if isinstance(error, ExceptionGroup) and error.split(LeaseLost)[1] is None:
            is_lost = True
        with nullcontext() if is_lost else suppress(StoreError):
            await _shielded(holding.leave())
        raise
    withdraw()
    await _shielded(holding.leave())


def _block[**P, T](
    method: Callable[Concatenate[namespaces.Namespace, P], AbstractAsyncContextManager[T]],
) -> Callable[Concatenate[Namespace, P], AbstractAsyncContextManager[T]]:
    @asynccontextmanager
    async def hold(
        self: Namespace, statement: Statement, /, *arguments: P.args, **options: P.kwargs
    ) -> AsyncIterator[T]:
        wanted = method(self._target, *arguments, **options)
        cancellation = _Cancellation(statement)
        holding = HeldBlock(self.thread, wanted, cancellation.request, statement)
        async with _inside(holding, cancellation.withdraw) as held:
            own: Any = Leadership(self, held) if isinstance(held, Leadership) else held
            yield own

    @wraps(method)
    def make(
        self: Namespace, /, *arguments: P.args, **options: P.kwargs
    ) -> AbstractAsyncContextManager[T]:
        return async_holding_block(
            method.__name__, lambda statement: hold(self, statement, *arguments, **options)
        )

    return make


class Namespace:
    """The calls on keys, leases and locks of `quorate.store.Namespace`, for asyncio."""

    def __init__(self, thread: StoreThread, target: namespaces.Namespace) -> None:
        self.thread = thread
        self._target = target

    def namespace(self, prefix: Key) -> Namespace:
        """Return an object whose calls stay below `prefix`. See `quorate.store.Store.namespace`."""
        return Namespace(self.thread, self._target.namespace(prefix))

    get = _call(namespaces.Namespace.get)
    range = _call(namespaces.Namespace.range)
    count = _call(namespaces.Namespace.count)
    put = _call(namespaces.Namespace.put)
    delete = _call(namespaces.Namespace.delete)
    txn = _call(namespaces.Namespace.txn)
    pages = _in_caller(namespaces.Namespace.pages)
    update = _in_caller(namespaces.Namespace.update)
    _pause = _call(namespaces.Namespace._pause)
    leader = _call(namespaces.Namespace.leader)
    grant = _call(namespaces.Namespace.grant)
    revoke = _call(namespaces.Namespace.revoke)
    keep_alive = _call(namespaces.Namespace.keep_alive)
    leases = _call(namespaces.Namespace.leases)
    lease = _block(namespaces.Namespace.lease)
    lock = _block(namespaces.Namespace.lock)
    elect = _block(namespaces.Namespace.elect)
    view = _block(namespaces.Namespace.view)
    observe = _block(namespaces.Namespace.observe)

    @async_block
    @asynccontextmanager
    async def watch(
        self, key: Key | None = None, **wanted: Unpack[WatchOptions]
    ) -> AsyncIterator[Events]:
        """Watch a key or a range for changes. See `quorate.store.Store.watch`."""
        following = EventReader(self.thread, self._target.watch(key, **wanted))
        async with _inside(following.holding):
            yield Events(following)


class Store(Namespace):
    """A replicated key-value store for asyncio, from `open` or `connect`."""

    def __init__(self, thread: StoreThread) -> None:
        super().__init__(thread, thread.store)

    compact = _call(on_trio.Store.compact)
    members = _call(on_trio.Store.members)
    add_member = _call(on_trio.Store.add_member)
    remove_member = _call(on_trio.Store.remove_member)
    replace_member = _call(on_trio.Store.replace_member)
    update_member = _call(on_trio.Store.update_member)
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


class Events:
    """The changes that `Store.watch` observes, for `async for`."""

    def __init__(self, following: EventReader) -> None:
        self._following = following

    @property
    def revision(self) -> int:
        """All changes up to this revision were processed. Pass it as `after` to resume the
        watch."""
        return self._following.revision

    def __aiter__(self) -> Events:
        return self

    async def __anext__(self) -> Event:
        event = await _shielded(self._following.ask())
        self._following.taken()
        return event
