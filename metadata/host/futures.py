"""A future whose lock survives the exception of a signal handler.

`concurrent.futures.Future` locks and waits with `threading.Condition`, which is written in Python.
An exception in the middle of it leaves the lock held, so that the store's thread hangs when it sets
the result, or is replaced by a RuntimeError. Here only `with` statements on built-in locks are
used, which a signal cannot split.
"""

from __future__ import annotations

import threading
from _thread import RLock
from concurrent.futures import Future
from typing import TypeVar

T = TypeVar("T")


class _Condition(RLock):  # type: ignore[misc]
    """What `Future` needs of its condition, if nobody waits on that."""

    def notify_all(self) -> None:
        """Do nothing: the waiters are woken by a callback of the future."""


class SignalSafeFuture(Future[T]):
    """A future for the program's main thread. Use its own `wait`, and not that of
    `concurrent.futures`."""

    def __init__(self) -> None:
        super().__init__()
        self._condition = _Condition()  # type: ignore[assignment]
        self._pending = pending = threading.Lock()
        """Held until the future is done."""
        pending.acquire()
        self.add_done_callback(lambda future: pending.release())

    def wait(self, timeout: float | None = None) -> bool:
        """Wait until the future is done, for at most `timeout` seconds. Return whether it is."""
        if self.done():
            return True
        if timeout is None:
            with self._pending:
                return True
        if self._pending.acquire(timeout=min(max(0.0, timeout), threading.TIMEOUT_MAX)):
            self._pending.release()
        return self.done()

    def result(self, timeout: float | None = None) -> T:
        if not self.wait(timeout):
            raise TimeoutError
        return super().result()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        if not self.wait(timeout):
            raise TimeoutError
        return super().exception()


def running_future() -> SignalSafeFuture[T]:
    """Create a future that is already marked as running, so that a waiter who gives up cannot
    cancel it."""
    future = SignalSafeFuture[T]()
    future.set_running_or_notify_cancel()
    return future
