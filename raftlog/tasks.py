"""Runs background work that has to wait as coroutines, driven by the reactor's callbacks.

It needs no trio: the callback of whatever a coroutine awaits resumes it, in the same pass of the
loop. So it runs in simulations as it does in a broker.

    async def work() -> None:
        backoff = Backoff(20_000, 1_000_000)
        while not await Call[bool](partial(replica.write_state_control, kind, data)):
            await sleep(reactor, backoff.next())

    Task(reactor, "delivery", work, as_long_as=lambda: replica.is_leader)

Release what a task holds in its `on_end`, and not in a `finally`. After a simulated crash, the
garbage collector would run that block at a time that no seed decides.
"""

from collections.abc import Awaitable, Callable, Coroutine, Generator
from functools import partial
from typing import Any, overload

from raftlog.boundary import PAUSE_US, boundary_of
from raftlog.errors import WouldBlock
from raftlog.seams import Reactor, Timer


class Call[T]:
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
    """Return an awaitable that completes after `delay_us` on the reactor's clock."""
    return Call(lambda done: reactor.call_at(reactor.now_us() + delay_us, partial(done, None)))


def soon(reactor: Reactor) -> Call[None]:
    """Return an awaitable that completes at the end of this iteration of the event loop."""
    return Call(lambda done: reactor.call_soon(partial(done, None)))


async def unblocked[T](work: Callable[[], Awaitable[T]]) -> T:
    """Await `work()`. Whenever it raises WouldBlock, wait for the disk read and start it over.
    Raises ReadFailed if that read fails."""
    while True:
        try:
            return await work()
        except WouldBlock as blocked:
            wait = blocked.wait
        await Call[None](wait)


class Wakeup:
    """Wakes one coroutine when it may have new work, like an event that resets itself after each
    wait."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._is_set = False
        self._waiter: Callable[[None], None] | None = None
        self._timer: Timer | None = None

    @property
    def is_set(self) -> bool:
        """Return whether `set` has been called since the last wait ended."""
        return self._is_set

    def set(self) -> None:
        """Wake the waiting coroutine, or make its next wait return at once. The coroutine never
        runs inside this call."""
        if not self._is_set:
            self._is_set = True
            self._end_after(0)

    def wait(self, timeout_us: int | None = None) -> Call[None]:
        """Wait until `set` is called, or until `timeout_us` has passed."""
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
    """Drives one coroutine from callbacks. Calls that complete at once are handled in a loop, so
    they do not deepen the stack."""

    def __init__(
        self,
        work: Coroutine[Any, Any, Any],
        done: Callable[[Any], None],
        goes_on: Callable[[], bool] = lambda: True,
    ) -> None:
        """`work` is the coroutine to run, and is stopped as soon as `goes_on()` is false. `done` is
        called with its result or its exception, or with None if it was stopped."""
        self._work = work
        self._done = done
        self._goes_on = goes_on
        self._answers = 0
        """The number of completed `await`s, and thus the number of the pending one, by which late
        or repeated results are recognized."""
        self._answer: object = None
        self._is_running = self._has_ended = False

    def resume(self, number: int, answer: object) -> None:
        """Resume the coroutine with `answer`, the result of its `await` with the sequence number
        `number`. Late and repeated results are ignored."""
        if number != self._answers or self._has_ended:
            return
        self._answers, self._answer = number + 1, answer
        # The call has completed inside its own `begin`. The loop in `_advance`, further up the
        # stack, picks up the result.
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
        """Close the coroutine now, without waiting for what it awaits. The predicate `goes_on`,
        which tells this driver whether the coroutine should keep running, must already return
        False."""
        self.resume(self._answers, None)

    def _advance(self) -> bool:
        """Run the coroutine until it has to wait (True) or has to stop (False)."""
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


@overload
def run[T](work: Coroutine[Any, Any, T], done: Callable[[T], None]) -> None: ...
@overload
def run[T, E: Exception](
    work: Coroutine[Any, Any, T], done: Callable[[T | E], None], expected: type[E]
) -> None: ...
def run[T](work: Coroutine[Any, Any, T], done: Callable[[Any], None], expected: Any = ()) -> None:
    """Start the coroutine `work` now, and pass its result or an `expected` exception to `done`.

    Any other exception propagates to the caller of `run`, or of the callback that last resumed the
    coroutine.
    """

    def ended(outcome: Any) -> None:
        if isinstance(outcome, Exception) and not isinstance(outcome, expected):
            raise outcome
        done(outcome)

    _Driver(work, ended).resume(0, None)


class Task:
    """Runs a coroutine in the background, starting at the end of this iteration of the event loop.

    An unexpected exception is logged, and the coroutine starts over after a pause, unless
    `raftlog.boundary` finds the exception fatal for the process.
    """

    def __init__(
        self,
        reactor: Reactor,
        name: str,
        work: Callable[[], Awaitable[object]],
        *,
        as_long_as: Callable[[], bool] = lambda: True,
        on_end: Callable[[], object] = lambda: None,
    ) -> None:
        """The coroutine `work()` is stopped once `as_long_as()` returns False, which is checked
        after every wait. So it never outlives a condition such as a leadership. `on_end` is called
        once, however the task ends."""
        self._reactor = reactor
        self._place = f"duty {name}"
        self._work = work
        self._as_long_as = as_long_as
        self._on_end = on_end
        self._is_cancelled = False
        self._driver = _Driver(self._contained(), self._ended, self._goes_on)
        self._driver.resume(0, None)

    def cancel(self) -> None:
        """Stop the coroutine where it waits. If it is running, it stops at its next `await`."""
        self._is_cancelled = True
        self._driver.stop()

    def _goes_on(self) -> bool:
        return not self._is_cancelled and self._as_long_as()

    async def _contained(self) -> None:
        await soon(self._reactor)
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
