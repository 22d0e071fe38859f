"""Work that waits, written as a coroutine on the reactor.

It needs no trio: the callback of whatever it awaits goes on with it, in the same pass. So it runs
in simulations as it does in a broker.

    async def work() -> None:
        backoff = Backoff(20_000, 1_000_000)
        while not await Call[bool](partial(replica.write_state_control, kind, data)):
            await sleep(reactor, backoff.next())

    Task(reactor, "delivery", work, as_long_as=lambda: replica.is_leader)

Release what a task holds in its `on_end`, and not in a `finally`. After a simulated crash, the
garbage collector would run that block at a time that no seed decides.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Generator
from functools import partial
from typing import Any, Generic, TypeVar

from raftlog.boundary import PAUSE_US, boundary_of
from raftlog.errors import WouldBlock
from raftlog.seams import Reactor, Timer

T = TypeVar("T")
E = TypeVar("E", bound=Exception)


class Call(Generic[T]):
    """Awaits a function that takes a callback: `await Call(partial(store.delete, keys))`.

    The callback may be called at once or later, and only its first call counts. An exception that
    it is given, or that the function raises, is raised at the `await`.
    """

    __slots__ = ("begin",)

    def __init__(self, begin: Callable[[Callable[[T | Exception], None]], object]) -> None:
        self.begin = begin

    def __await__(self) -> Generator[Call[T], T, T]:
        return (yield self)


def sleep(reactor: Reactor, delay_us: int) -> Call[None]:
    """Wait for this time."""
    return Call(lambda done: reactor.call_at(reactor.now_us() + delay_us, partial(done, None)))


async def unblocked(work: Callable[[], Awaitable[T]]) -> T:
    """Begin `work` again whenever it has had to wait for the disk. Raises ReadFailed."""
    while True:
        try:
            return await work()
        except WouldBlock as blocked:
            wait = blocked.wait
        await Call[None](wait)


class Wakeup:
    """Tells one coroutine that there may be something new to do."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._is_set = False
        self._waiter: Callable[[None], None] | None = None
        self._timer: Timer | None = None

    @property
    def is_set(self) -> bool:
        """Has `set` been called since the last wait ended?"""
        return self._is_set

    def set(self) -> None:
        """End the present wait, or else the next one. The coroutine never runs inside this call."""
        if not self._is_set:
            self._is_set = True
            self._end_after(0)

    def wait(self, timeout_us: int | None = None) -> Call[None]:
        """Wait for `set`, or until the time has passed."""
        return Call(partial(self._begin, timeout_us))

    def _begin(self, timeout_us: int | None, done: Callable[[None], None]) -> None:
        self._waiter = done
        self._end_after(0 if self._is_set else timeout_us)

    def _end_after(self, delay_us: int | None) -> None:
        if self._waiter is not None and delay_us is not None:
            if self._timer is not None:
                self._timer.cancel()
            end = partial(self._end, self._waiter)
            self._timer = self._reactor.call_at(self._reactor.now_us() + delay_us, end)

    def _end(self, done: Callable[[None], None]) -> None:
        self._is_set, self._waiter, self._timer = False, None, None
        done(None)


class _Driver:
    """Steps one coroutine. Calls that answer at once do not deepen the stack."""

    def __init__(
        self,
        work: Coroutine[Any, Any, Any],
        done: Callable[[Any], None],
        goes_on: Callable[[], bool] = lambda: True,
    ) -> None:
        """`done` gets the result or the exception, or None if the coroutine was stopped."""
        self._work = work
        self._done = done
        self._goes_on = goes_on
        self._answers = 0
        """The number of calls that were answered, which is also the number of the open one."""
        self._answer: object = None
        self._is_running = self._has_ended = False

    def resume(self, number: int, answer: object) -> None:
        """Go on with the answer to a call."""
        if number != self._answers or self._has_ended:
            return
        self._answers, self._answer = number + 1, answer
        if self._is_running:
            return
        self._is_running, outcome = True, None
        try:
            if self._advance():
                return
            self._work.close()
        except StopIteration as end:
            outcome = end.value
        except Exception as error:
            outcome = error
        finally:
            self._is_running = False
        self._has_ended = True
        self._done(outcome)
        # An exception refers to this frame. A cycle would keep all callers' buffers alive.
        del outcome

    def stop(self) -> None:
        """Notice now that `goes_on` has become false."""
        self.resume(self._answers, None)

    def _advance(self) -> bool:
        """Return True when the coroutine waits, and False when it has to stop."""
        work = self._work
        while self._goes_on():
            answer, number, self._answer = self._answer, self._answers, None
            try:
                call = work.throw(answer) if isinstance(answer, Exception) else work.send(answer)
            finally:
                del answer  # It may be an exception that refers to this frame.
            if number != self._answers:  # It has stopped itself.
                break
            try:
                call.begin(partial(self.resume, number))
            except Exception as error:
                if not self._goes_on():
                    work.throw(error)  # Even the last exception has to reach the boundary.
                self._answers, self._answer = number + 1, error
            if number == self._answers:
                return True
        return False


def run(work: Coroutine[Any, Any, T], done: Callable[[T | E], None], expected: type[E]) -> None:
    """Begin `work` now, for a caller that wants a callback. `done` gets the result or the
    `expected` exception. Any other exception is raised to whoever has called or answered last."""

    def ended(outcome: Any) -> None:
        if isinstance(outcome, Exception) and not isinstance(outcome, expected):
            raise outcome
        done(outcome)

    _Driver(work, ended).resume(0, None)


class Task:
    """Background work, which begins at the end of this pass. As with a `PeriodicTask`, an
    unexpected exception goes to the boundary, and the work begins again after a pause."""

    def __init__(
        self,
        reactor: Reactor,
        name: str,
        work: Callable[[], Awaitable[object]],
        *,
        as_long_as: Callable[[], bool] = lambda: True,
        on_end: Callable[[], object] = lambda: None,
    ) -> None:
        """`as_long_as` is asked after every wait, so the work never goes on after the end of, for
        example, a leadership. `on_end` is called once, however the task ends."""
        self._reactor = reactor
        self._place = f"duty {name}"
        self._work = work
        self._as_long_as = as_long_as
        self._on_end = on_end
        self._is_cancelled = False
        self._driver = _Driver(self._contained(), self._ended, self._goes_on)
        self._driver.resume(0, None)

    def cancel(self) -> None:
        """End the work where it waits. If it is running, it ends at its next `await`."""
        self._is_cancelled = True
        self._driver.stop()

    def _goes_on(self) -> bool:
        return not self._is_cancelled and self._as_long_as()

    async def _contained(self) -> None:
        await Call[None](lambda done: self._reactor.call_soon(partial(done, None)))
        while True:
            try:
                await self._work()
            except Exception as error:
                if not boundary_of(self._reactor).contain(self._place, error):
                    return
            else:
                return
            await sleep(self._reactor, PAUSE_US)

    def _ended(self, outcome: object) -> None:
        if isinstance(outcome, Exception):
            raise outcome
        self._on_end()
