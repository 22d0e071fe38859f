"""Clear errors for two common mistakes with a store's `with` blocks: entering one twice, and using
the API of another event loop than the program's."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from functools import wraps
from typing import Any, NoReturn, ParamSpec, TypeVar

import trio

P = ParamSpec("P")
T = TypeVar("T")


class _SingleUse:
    """Explains the second use of a `contextlib` manager, which would raise AttributeError."""

    def __init__(self, inner: Any, name: str) -> None:
        self._inner = inner
        self._name = name
        self._is_used = False

    def _use(self) -> Any:
        if self._is_used:
            raise RuntimeError(
                f"the result of {self._name}(...) can only be entered once, and was used before: "
                f"call {self._name}(...) again for each `with`"
            )
        self._is_used = True
        return self._inner

    def __call__(self, function: Any) -> Any:
        """Use the context manager as a decorator, as `contextlib` allows: each call of `function`
        then runs inside a fresh instance of it."""
        return self._inner(function)


class _Block(_SingleUse):
    def __enter__(self) -> Any:
        return self._use().__enter__()

    def __exit__(self, *raised: object) -> Any:
        return self._inner.__exit__(*raised)


class _AsyncBlock(_SingleUse):
    def __enter__(self) -> NoReturn:
        raise TypeError(
            f"this {self._name}(...) needs `async with`: without an event loop, "
            "use quorate.store.blocking"
        )

    def __exit__(self, *raised: object) -> None:
        """Do nothing. Python only calls `__enter__` if this method exists."""

    async def __aenter__(self) -> Any:
        return await self._use().__aenter__()

    async def __aexit__(self, *raised: object) -> Any:
        return await self._inner.__aexit__(*raised)


def block(make: Callable[P, AbstractContextManager[T]]) -> Callable[P, AbstractContextManager[T]]:
    """Decorate a function that returns a context manager, so that entering its result twice raises
    a clear error."""

    @wraps(make)
    def made(*arguments: P.args, **options: P.kwargs) -> AbstractContextManager[T]:
        return _Block(make(*arguments, **options), made.__name__)

    return made


def async_block(
    make: Callable[P, AbstractAsyncContextManager[T]],
) -> Callable[P, AbstractAsyncContextManager[T]]:
    """Decorate a function that returns an asynchronous context manager, so that entering its result
    twice, or with a plain `with`, raises a clear error."""

    @wraps(make)
    def made(*arguments: P.args, **options: P.kwargs) -> AbstractAsyncContextManager[T]:
        return _AsyncBlock(make(*arguments, **options), made.__name__)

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
