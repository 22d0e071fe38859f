"""A future that the exception of a signal handler cannot leave locked.

`concurrent.futures.Future` takes a lock in each method. An exception at the wrong moment leaves it
held, so that the store's thread hangs when it sets the result. This future has no lock: the setter
stores the outcome and then reads the callbacks, and a waiter does the same in the opposite order.
So at least one of the two sees the other.
"""

from collections.abc import Callable
from contextlib import suppress
from queue import Empty, SimpleQueue
from threading import TIMEOUT_MAX
from typing import Any


class SignalSafeFuture[T]:
    """The part of `concurrent.futures.Future` that the store needs. The first outcome counts."""

    def __init__(self) -> None:
        self._outcomes: list[tuple[Any, BaseException | None]] = []
        self._callbacks: set[Callable[[Any], object]] = set()

    def set_result(self, result: T) -> None:
        self._finish(result, None)

    def set_exception(self, error: BaseException) -> None:
        self._finish(None, error)

    def _finish(self, result: T | None, error: BaseException | None) -> None:
        self._outcomes.append((result, error))
        for callback in self._callbacks.copy():
            callback(self)
        self._callbacks.clear()

    def add_done_callback(self, callback: Callable[[Any], object]) -> None:
        """Have `callback(future)` called once the future is done. It may be called twice."""
        self._callbacks.add(callback)
        if self.done():
            callback(self)

    def done(self) -> bool:
        return bool(self._outcomes)

    def wait(self, timeout: float | None = None) -> bool:
        """Wait until the future is done, for at most `timeout` seconds. Return whether it is."""
        if self.done():
            return True
        wakeups: SimpleQueue[object] = SimpleQueue()
        try:
            self.add_done_callback(wakeups.put)
            wait_for_item(wakeups, timeout)
        finally:
            self._callbacks.discard(wakeups.put)
        return self.done()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        if not self.wait(timeout):
            raise TimeoutError
        return self._outcomes[0][1]

    def result(self, timeout: float | None = None) -> T:
        error = self.exception(timeout)
        if error is not None:
            raise error
        result: T = self._outcomes[0][0]
        return result


class ThreadWork[T](SignalSafeFuture[T]):
    """The result of a call in the store's thread. `StoreThread.abandon` cancels the call."""

    is_abandoned = False
    on_cancel: Callable[[], object] | None = None
    """Set by the store's thread while the call runs."""

    def cancel(self) -> None:
        """In the store's thread: stop the call, if it runs."""
        if self.on_cancel is not None:
            self.on_cancel()


def wait_for_item(wakeups: SimpleQueue[Any], timeout: float | None) -> bool:
    """Take an item, and return whether one came within `timeout` seconds. Unlike the wait for a
    `threading.Event`, this holds no lock that the waking thread needs."""
    with suppress(Empty):
        wakeups.get(timeout=None if timeout is None else min(max(0.0, timeout), TIMEOUT_MAX))
        return True
    return False
