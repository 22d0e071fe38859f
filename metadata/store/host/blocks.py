"""The context managers of a store's `with` blocks.

They give clear errors for two common mistakes: entering one twice, and using the API of another
event loop than the program's. Those that hold a lease also watch their `Statement`.
"""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from functools import wraps
from typing import Any, NoReturn, cast

import trio

from metadata.store.host.statements import NotedExit, Statement


class _SingleUse:
    """Explains the second use of a `contextlib` manager, which would raise AttributeError."""

    def __init__(self, make: Callable[[Statement], Any], name: str) -> None:
        self.statement = Statement()
        self._make = make
        self._inner = make(self.statement)
        self._name = name
        self._is_used = False

    def _use(self) -> Any:
        if self._is_used:
            raise RuntimeError(
                f"the result of {self._name}(...) can only be entered once, and was used before: "
                f"call {self._name}(...) again for each `with`"
            )
        self._is_used = True
        self.statement.begin(self)
        return self._inner


class _Block(_SingleUse):
    def __call__(self, function: Any) -> Any:
        """Use the context manager as a decorator, as `contextlib` allows: each call of `function`
        then runs inside a fresh instance of it."""

        @wraps(function)
        def inside(*arguments: Any, **named: Any) -> Any:
            with holding_block(self._name, self._make):
                return function(*arguments, **named)

        return inside

    def __enter__(self) -> Any:
        return self._use().__enter__()

    @NotedExit
    def __exit__(self, *raised: object) -> Any:
        return self._inner.__exit__(*raised)


class _AsyncBlock(_SingleUse):
    def __call__(self, function: Any) -> Any:
        """Use the context manager as a decorator of an `async def`, like a `_Block`."""

        @wraps(function)
        async def inside(*arguments: Any, **named: Any) -> Any:
            async with async_holding_block(self._name, self._make):
                return await function(*arguments, **named)

        return inside

    def __enter__(self) -> NoReturn:
        raise TypeError(
            f"this {self._name}(...) needs `async with`: without an event loop, "
            "use quorate.store.blocking"
        )

    def __exit__(self, *raised: object) -> None:
        """Do nothing. Python only calls `__enter__` if this method exists."""

    # On trio, Ctrl-C waits for a checkpoint: it would leave the block's cancel scope open.
    @trio.lowlevel.enable_ki_protection
    async def __aenter__(self) -> Any:
        return await self._use().__aenter__()

    @NotedExit
    @trio.lowlevel.enable_ki_protection
    async def __aexit__(self, *raised: object) -> Any:
        return await self._inner.__aexit__(*raised)


def holding_block[T](
    name: str, make: Callable[[Statement], AbstractContextManager[T]]
) -> AbstractContextManager[T]:
    """Wrap the context manager that `make` returns, for the method `name`. It gets the `Statement`
    that tells it whether the program has left it without a call of `__exit__`."""
    return cast(AbstractContextManager[T], _Block(make, name))


def async_holding_block[T](
    name: str, make: Callable[[Statement], AbstractAsyncContextManager[T]]
) -> AbstractAsyncContextManager[T]:
    """Like `holding_block`, for `async with`."""
    return cast(AbstractAsyncContextManager[T], _AsyncBlock(make, name))


def block[**P, T](
    make: Callable[P, AbstractContextManager[T]],
) -> Callable[P, AbstractContextManager[T]]:
    """Decorate a function that returns a context manager, so that entering its result twice raises
    a clear error."""

    @wraps(make)
    def made(*arguments: P.args, **options: P.kwargs) -> AbstractContextManager[T]:
        return holding_block(made.__name__, lambda statement: make(*arguments, **options))

    return made


def async_block[**P, T](
    make: Callable[P, AbstractAsyncContextManager[T]],
) -> Callable[P, AbstractAsyncContextManager[T]]:
    """Decorate a function that returns an asynchronous context manager, so that entering its result
    twice, or with a plain `with`, raises a clear error."""

    @wraps(make)
    def made(*arguments: P.args, **options: P.kwargs) -> AbstractAsyncContextManager[T]:
        return async_holding_block(made.__name__, lambda statement: make(*arguments, **options))

    return made


def require_trio(name: str) -> None:
    """Raise RuntimeError unless the caller runs on trio. `name` is the calling function, for the
    message."""
    try:
        trio.lowlevel.current_task()
    except RuntimeError:
        raise RuntimeError(
            f"quorate.store.{name} needs trio, which is not running this code: with asyncio, use "
            f"quorate.store.aio.{name}, and without an event loop quorate.store.blocking.{name}"
        ) from None
