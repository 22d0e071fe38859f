"""Coroutines on virtual time, for the actors of a simulation.

A task runs on the simulation's event heap. It waits for a `Promise`, which is resolved once; later
resolutions are ignored, so that a response, a closed connection and a timer may race. Exceptions of
a task are raised by the reactor's `step`.
"""

from collections.abc import Callable, Coroutine, Generator
from typing import Any, cast

from raftlog.testing.reactor import VirtualReactor


class Promise[T]:
    """A value that becomes available later on virtual time. Coroutines can await it."""

    __slots__ = ("_value", "_waiters", "done")

    def __init__(self) -> None:
        self.done = False
        self._value: T | None = None
        self._waiters: list[Callable[[], None]] = []

    def resolve(self, value: T) -> None:
        """Set the value and wake the waiting task; only the first call counts."""
        if self.done:
            return
        self.done, self._value = True, value
        waiters, self._waiters = self._waiters, []
        for waiter in waiters:
            waiter()

    def then(self, callback: Callable[[], None]) -> None:
        """Call `callback` when the promise is resolved, or at once if it already is."""
        if self.done:
            callback()
        else:
            self._waiters.append(callback)

    @property
    def value(self) -> T:
        """The value; only available when `done`."""
        assert self.done, "not resolved yet"
        return cast("T", self._value)

    def __await__(self) -> Generator[Promise[Any], None, T]:
        if not self.done:
            yield self
        return self.value


def spawn[T](
    reactor: VirtualReactor, work: Coroutine[Any, Any, T], *, at_once: bool = False
) -> Promise[T]:
    """Start a task; its result resolves the returned promise."""
    result: Promise[T] = Promise()

    def step() -> None:
        try:
            awaited: Promise[Any] = work.send(None)
        except StopIteration as end:
            result.resolve(end.value)
        else:
            awaited.then(lambda: reactor.call_soon(step))

    if at_once:
        step()
    else:
        reactor.call_soon(step)
    return result


def sleep(reactor: VirtualReactor, delay_us: int) -> Promise[None]:
    """A promise that is resolved after `delay_us` of virtual time."""
    over: Promise[None] = Promise()
    reactor.post_at(reactor.now_us() + delay_us, lambda: over.resolve(None))
    return over


async def within[T](reactor: VirtualReactor, wanted: Promise[T], timeout_us: int) -> T | None:
    """Wait for a promise and return its value, or return None after `timeout_us`."""
    race: Promise[T | None] = Promise()
    wanted.then(lambda: race.resolve(wanted.value))
    timer = reactor.call_at(reactor.now_us() + timeout_us, lambda: race.resolve(None))
    value = await race
    timer.cancel()
    return value
