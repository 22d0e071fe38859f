"""The key-value store's API for programs without an event loop, such as scripts and Flask
applications.

    from quorate.store import blocking

    store = blocking.open("data", "127.0.0.1:7001", ["127.0.0.1:7002", "127.0.0.1:7003"])
    store.put("greeting", "hello")
    with store.lock("cron") as held:
        held.check()  # This raises LeaseLost once another process may hold the lock.

Methods, types and errors are those of `quorate.store.Store`, which runs on trio in a separate
thread. Any thread may call them.
"""

import os
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, contextmanager
from functools import partial, wraps
from types import TracebackType
from typing import TYPE_CHECKING, Any, Concatenate, Final, Generic, TypeVar, Unpack, cast

from metadata.store.arguments import wait_s, wrong_type
from metadata.store.errors import LeaseLost
from metadata.store.host import client, locks, namespaces, on_failure
from metadata.store.host import store as on_trio
from metadata.store.host.blocks import block, holding_block
from metadata.store.host.leaders import ElectedLeaders
from metadata.store.host.leases import Lease
from metadata.store.host.locks import Leadership
from metadata.store.host.options import ConnectOptions, OpenOptions, ViewOptions, WatchOptions
from metadata.store.host.patterns import Pages
from metadata.store.host.statements import Statement
from metadata.store.host.threads import EventReader, HeldBlock, Opener, StoreThread, ThreadWork
from metadata.store.host.views import View
from metadata.store.operations import Compare
from metadata.store.values import Event, Key, KeyValues

CANCEL_CHECK_S: Final = 0.1


def open(  # as `metadata.open`
    directory: str | os.PathLike[str],
    address: str,
    peers: Sequence[str] = (),
    *,
    cancel: threading.Event | None = None,
    **options: Unpack[OpenOptions],
) -> Store:
    """Run a member of a store until the returned `Store` is closed. See `quorate.store.open`.

    The first start waits for the other members. If another thread sets `cancel`, that wait raises
    Closed.
    """
    if cancel is not None and not hasattr(cancel, "is_set"):
        raise wrong_type("cancel", "a threading.Event", cancel)
    if callable(callback := options.get("on_failure")):
        options["on_failure"] = on_failure.without_loop(callback)
    from metadata.store.host import opening  # A client needs no engine.

    return Store(lambda: opening.open_store(directory, address, peers, **options), cancel)


def connect(*addresses: str, **options: Unpack[ConnectOptions]) -> Store:
    """Connect to a store whose members run in other processes. See `quorate.store.connect`."""
    return Store(lambda: client.connect(*addresses, **options))


T_co = TypeVar("T_co", covariant=True)
"""Not in brackets: there, `it` would make type checkers infer an invariant parameter."""


class Held(Generic[T_co]):  # noqa: UP046
    """The lease, lock or leadership that a `with` block holds.

    The wrapped object is `it`, whose attributes are available here too.

    A thread cannot be cancelled when its lease is lost, so call `check` before critical operations.
    """

    it: T_co

    if TYPE_CHECKING:  # What `__getattr__` finds, by the type of `it`.

        @property
        def id(self: Held[Lease]) -> int: ...
        @property
        def ttl(self: Held[Lease]) -> int: ...
        @property
        def proven_s(self: Held[Lease]) -> float: ...
        @property
        def name(self: Held[locks.Held]) -> str: ...
        @property
        def key(self: Held[locks.Held]) -> bytes: ...
        @property
        def lease(self: Held[locks.Held]) -> Lease: ...
        @property
        def token(self: Held[locks.Held]) -> int: ...
        @property
        def is_owner(self: Held[locks.Held]) -> Compare: ...
        def proclaim(self: Held[Leadership], value: Key) -> None: ...

    else:
        proclaim: Callable[[Key], None]
        """Change the value of an elected leader, as `Leadership.proclaim` does."""

        def __getattr__(self, name: str) -> Any:
            return getattr(self.it, name)

    def __init__(self) -> None:
        self._lost = False
        self._failure: Exception | None = None

    @property
    def is_held(self) -> bool:
        """Return whether the lease, lock or leadership is certainly still held.

        This also checks the clock, because after a pause of the process the caller may run before
        the store's thread has noticed the loss.
        """
        it: Any = self.it
        return not self._lost and bool(it.is_held)

    def __int__(self: Held[Lease]) -> int:
        return int(self.it)

    def check(self) -> None:
        """Raise LeaseLost unless the lease, lock or leadership is certainly still held."""
        if self._failure is not None:
            raise LeaseLost(
                f"the lock's lease was lost, so others may hold the lock now: {self._failure}"
            ) from self._failure
        it: Any = self.it
        it.check()
        if self._lost:
            raise LeaseLost("the lock's lease was lost: others may hold the lock now")

    def lose(self, failure: Exception | None = None) -> None:
        """Mark the lease or lock as lost. `failure` is the error that closed the store, if any."""
        self._failure = failure
        self._lost = True


def _result[T](thread: StoreThread, work: ThreadWork[T]) -> T:
    try:
        return work.result()
    finally:
        thread.abandon(work)


def _proclaim(thread: StoreThread, leadership: Leadership, value: Key) -> None:
    _result(thread, thread.start(partial(leadership.proclaim, value)))


def _call[**P, T](
    method: Callable[Concatenate[on_trio.Store, P], Awaitable[T]],
) -> Callable[Concatenate[Namespace, P], T]:
    @wraps(method)
    def call(self: Namespace, /, *arguments: P.args, **options: P.kwargs) -> T:
        return _result(self.thread, self.thread.call(self._target, method, *arguments, **options))

    return call


class _Awaitable:
    """A blocking store whose methods can be awaited. They block, and never suspend the caller."""

    def __init__(self, store: Namespace) -> None:
        self._store = store

    def __getattr__(self, name: str) -> Callable[..., Awaitable[object]]:
        async def call(*arguments: object, **options: object) -> object:
            return getattr(self._store, name)(*arguments, **options)

        return call


def _run[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that only awaits an `_Awaitable`, in this thread."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return cast(T, stop.value)
    raise AssertionError("the coroutine waits for an event loop")


def _in_caller[**P, T](
    method: Callable[Concatenate[on_trio.Store, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Namespace, P], T]:
    """Wrap a method that only awaits other methods of its store, and so can run in any thread."""

    @wraps(method)
    def call(self: Namespace, /, *arguments: P.args, **options: P.kwargs) -> T:
        return _run(method(cast(on_trio.Store, _Awaitable(self)), *arguments, **options))

    return call


def _paged[**P](
    method: Callable[Concatenate[on_trio.Store, P], Pages],
) -> Callable[Concatenate[Namespace, P], Iterator[KeyValues]]:
    @wraps(method)
    def call(self: Namespace, /, *arguments: P.args, **options: P.kwargs) -> Iterator[KeyValues]:
        pages = method(cast(on_trio.Store, _Awaitable(self)), *arguments, **options)
        return iter(lambda: _run(pages._next()), None)

    return call


@contextmanager
def _left(holding: HeldBlock) -> Iterator[None]:
    """Wrap the body of a program's `with` statement. When the body ends, exit the corresponding
    context manager (such as a lock) in the store's thread, and wait until that is done."""
    try:
        yield
    except GeneratorExit:  # garbage collected: this may be any thread, also the store's
        holding.leave()
        raise
    except BaseException:
        holding.leave().exception()  # As on trio, the program's own exception goes first.
        raise
    holding.leave().result()


def _block[**P, T](
    method: Callable[Concatenate[namespaces.Namespace, P], AbstractAsyncContextManager[T]],
) -> Callable[Concatenate[Namespace, P], AbstractContextManager[Held[T]]]:
    @contextmanager
    def hold(
        self: Namespace, statement: Statement, /, *arguments: P.args, **options: P.kwargs
    ) -> Iterator[Held[T]]:
        held = Held[T]()
        wanted = method(self._target, *arguments, **options)
        holding = HeldBlock(self.thread, wanted, lambda: held.lose(self.thread.failure), statement)
        with _left(holding):
            held.it = holding.entered.result()
            if isinstance(held.it, Leadership):
                vars(held)["proclaim"] = partial(_proclaim, self.thread, held.it)
            yield held

    @wraps(method)
    def make(
        self: Namespace, /, *arguments: P.args, **options: P.kwargs
    ) -> AbstractContextManager[Held[T]]:
        return holding_block(
            method.__name__, lambda statement: hold(self, statement, *arguments, **options)
        )

    return make


class Namespace:
    """The calls on keys, leases and locks of `quorate.store.Namespace`, with blocking calls."""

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
    pages = _paged(namespaces.Namespace.pages)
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

    @block
    @contextmanager
    def view(self, prefix: Key, **options: Unpack[ViewOptions]) -> Iterator[View]:
        """Keep a local copy of the keys with a prefix. See `quorate.store.Store.view`."""
        yield from self._hold(self._target.view(prefix, **options))

    @block
    @contextmanager
    def observe(
        self, name: str, *, timeout: float | None = None, **options: Unpack[ViewOptions]
    ) -> Iterator[ElectedLeaders]:
        """Follow who leads an election. See `quorate.store.Store.observe`."""
        yield from self._hold(self._target.observe(name, timeout=timeout, **options))

    def _hold[T](self, wanted: AbstractAsyncContextManager[T]) -> Iterator[T]:
        holding = HeldBlock(self.thread, wanted, lambda: None)
        with _left(holding):
            yield holding.entered.result()

    @block
    @contextmanager
    def watch(
        self,
        key: Key | None = None,
        *,
        timeout: float | None = None,
        **wanted: Unpack[WatchOptions],
    ) -> Iterator[Events]:
        """Watch a key or a range for changes. See `quorate.store.Store.watch`.

        An iteration raises TimeoutError after `timeout` seconds without an event; the watch
        continues, and loses nothing. Leaving the block raises Closed in threads that still wait for
        an event.
        """
        timeout = wait_s("timeout", timeout)
        following = EventReader(self.thread, self._target.watch(key, **wanted))
        with _left(following.holding):
            following.holding.entered.result()
            yield Events(following, timeout)


class Store(Namespace):
    """A replicated key-value store with blocking calls. `close` it, or use it in `with`."""

    def __init__(self, opener: Opener, cancel: threading.Event | None = None) -> None:
        thread = StoreThread(opener, start=False)
        try:
            with thread.opening():
                while not thread.opened.wait(CANCEL_CHECK_S):
                    if cancel is not None and cancel.is_set():
                        thread.stop()
                thread.opened.result()
            super().__init__(thread, thread.store)
        except BaseException:
            thread.close()
            raise

    def close(self) -> None:
        """Stop the member, or close the connection, gracefully."""
        self.thread.close()

    def __enter__(self) -> Store:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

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
    """The changes that `Store.watch` observes. Only one thread may iterate at a time."""

    def __init__(self, following: EventReader, timeout: float | None = None) -> None:
        self._following = following
        self._timeout = timeout

    @property
    def revision(self) -> int:
        """All changes up to this revision were processed. Pass it as `after` to resume the
        watch."""
        return self._following.revision

    def __iter__(self) -> Events:
        return self

    def __next__(self) -> Event:
        asked = self._following.ask()
        if not asked.wait(self._timeout):
            raise TimeoutError(f"no event within {self._timeout:g} s")
        event = asked.result()
        self._following.taken()
        return event
