"""Turns the methods of the store on trio into those of `metadata.blocking`, with their types and
docstrings."""

from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, contextmanager
from functools import partial, wraps
from typing import Any, Concatenate, Protocol, cast

from metadata.store.host.blocking_held import Held
from metadata.store.host.blocks import holding_block
from metadata.store.host.futures import ThreadWork
from metadata.store.host.locks import Leadership
from metadata.store.host.namespaces import Namespace
from metadata.store.host.patterns import Pages
from metadata.store.host.statements import Statement
from metadata.store.host.store import Store
from metadata.store.host.threads import HeldBlock, StoreThread
from metadata.store.values import Key, KeyValues


class Blocking(Protocol):
    """A blocking store or namespace, whose calls go to `_target` in `thread`."""

    thread: StoreThread
    _target: Namespace


def _result[T](thread: StoreThread, work: ThreadWork[T]) -> T:
    try:
        return work.result()
    finally:
        thread.abandon(work)


def _proclaim(thread: StoreThread, leadership: Leadership, value: Key) -> None:
    _result(thread, thread.start(partial(leadership.proclaim, value)))


def in_store_thread[**P, T](
    method: Callable[Concatenate[Store, P], Awaitable[T]],
) -> Callable[Concatenate[Blocking, P], T]:
    """Wrap a method whose result the calling thread waits for."""

    @wraps(method)
    def call(self: Blocking, /, *arguments: P.args, **options: P.kwargs) -> T:
        return _result(self.thread, self.thread.call(self._target, method, *arguments, **options))

    return call


class _Awaitable:
    """A blocking store whose methods can be awaited. They block, and never suspend the caller."""

    def __init__(self, store: Blocking) -> None:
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


def in_calling_thread[**P, T](
    method: Callable[Concatenate[Store, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Blocking, P], T]:
    """Wrap a method that only awaits other methods of its store, and so can run in any thread."""

    @wraps(method)
    def call(self: Blocking, /, *arguments: P.args, **options: P.kwargs) -> T:
        return _run(method(cast(Store, _Awaitable(self)), *arguments, **options))

    return call


def paged[**P](
    method: Callable[Concatenate[Store, P], Pages],
) -> Callable[Concatenate[Blocking, P], Iterator[KeyValues]]:
    """Wrap a method that returns `Pages`, as an iterator that reads each page when it is due."""

    @wraps(method)
    def call(self: Blocking, /, *arguments: P.args, **options: P.kwargs) -> Iterator[KeyValues]:
        pages = method(cast(Store, _Awaitable(self)), *arguments, **options)
        return iter(lambda: _run(pages._next()), None)

    return call


@contextmanager
def leaving(holding: HeldBlock) -> Iterator[None]:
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


def held_block[**P, T](
    method: Callable[Concatenate[Namespace, P], AbstractAsyncContextManager[T]],
) -> Callable[Concatenate[Blocking, P], AbstractContextManager[Held[T]]]:
    """Wrap a method whose block holds a lease, a lock or a leadership."""

    @contextmanager
    def hold(
        self: Blocking, statement: Statement, /, *arguments: P.args, **options: P.kwargs
    ) -> Iterator[Held[T]]:
        held = Held[T]()
        wanted = method(self._target, *arguments, **options)
        holding = HeldBlock(self.thread, wanted, lambda: held.lose(self.thread.failure), statement)
        with leaving(holding):
            held.it = holding.entered.result()
            if isinstance(held.it, Leadership):
                vars(held)["proclaim"] = partial(_proclaim, self.thread, held.it)
            yield held

    @wraps(method)
    def make(
        self: Blocking, /, *arguments: P.args, **options: P.kwargs
    ) -> AbstractContextManager[Held[T]]:
        return holding_block(
            method.__name__, lambda statement: hold(self, statement, *arguments, **options)
        )

    return make
