"""Lets threads, and tasks of trio and asyncio, wait for news from the store's thread.

A waiter subscribes before it looks for news, so nothing can arrive unnoticed between its look and
its wait. It takes the news in its own thread, so a timeout or a cancellation loses none.
"""

import os
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from math import inf
from queue import SimpleQueue
from typing import TYPE_CHECKING, Self

import trio

from metadata.store.errors import Closed
from metadata.store.host.futures import wait_for_item

if TYPE_CHECKING:
    import asyncio


class Waiters:
    """The threads and tasks that wait for one source of news, which the store's thread creates."""

    def __init__(self) -> None:
        self.thread = threading.current_thread()
        self._process = os.getpid()
        self._callbacks: set[Callable[[], object]] = set()

    @contextmanager
    def subscribed(self, wake: Callable[[], object]) -> Iterator[None]:
        """Have `wake` called in the store's thread on any news during the block."""
        if os.getpid() != self._process:
            raise Closed("this process was forked from the one that opened the store: open it here")
        self._callbacks.add(wake)
        try:
            yield
        finally:
            self._callbacks.remove(wake)

    def wake(self) -> None:
        for wake in self._callbacks.copy():
            with suppress(RuntimeError):  # The waiter's event loop is closed.
                wake()


class Updates[T](ABC):
    """An iterator for `async for` on trio and asyncio, and for `for` in threads.

    It raises TimeoutError after its `timeout` without an item, and can then be used again. It
    raises Closed once its `with` block has ended. Only one task or thread may iterate at a time.
    """

    def __init__(self, waiters: Waiters, timeout: float | None) -> None:
        self._waiters = waiters
        self._timeout_s = inf if timeout is None else timeout

    @abstractmethod
    def _is_ready(self) -> bool:
        """Return whether there is an item to take. Raise the error that prevents further ones."""

    @abstractmethod
    def _take(self) -> T: ...

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        if threading.current_thread() is self._waiters.thread:
            raise TypeError("`for` would block the store's own event loop: use `async for`")
        until = time.monotonic() + self._timeout_s
        while True:
            wakeups: SimpleQueue[None] = SimpleQueue()
            with self._waiters.subscribed(partial(wakeups.put, None)):
                if self._is_ready():
                    return self._take()
                if not wait_for_item(wakeups, until - time.monotonic()):
                    raise self._timed_out()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        await (self._wait_on_trio() if _is_on_trio() else self._wait_on_asyncio())
        if not self._is_ready():
            raise self._timed_out()
        return self._take()

    async def _wait_on_trio(self) -> None:
        await trio.lowlevel.checkpoint()
        with trio.move_on_after(self._timeout_s):
            await self._wait(trio.Event, trio.lowlevel.current_trio_token().run_sync_soon)

    async def _wait_on_asyncio(self) -> None:
        import asyncio  # Programs without it need not load it.

        await asyncio.sleep(0)
        with suppress(TimeoutError):
            async with asyncio.timeout(None if self._timeout_s == inf else self._timeout_s):
                await self._wait(asyncio.Event, asyncio.get_running_loop().call_soon_threadsafe)

    async def _wait(
        self,
        new_event: Callable[[], trio.Event | asyncio.Event],
        call_soon: Callable[[Callable[[], None]], object],
    ) -> None:
        while True:
            woken = new_event()
            with self._waiters.subscribed(partial(call_soon, woken.set)):
                if self._is_ready():
                    return
                await woken.wait()

    def _timed_out(self) -> TimeoutError:
        return TimeoutError(f"no change within {self._timeout_s:g} s")


def _is_on_trio() -> bool:
    try:
        trio.lowlevel.current_task()
    except RuntimeError:
        return False
    return True
