"""Stops the engine as soon as an exception may have interrupted a change of its state.

The engine then runs no further callback, writes and acknowledges nothing, and does not close
cleanly. So no exception is worse for the data than a crash at the same moment.

A callback that raises leaves the engine in an inconsistent state: Raft decisions that were taken
and not written, or a flush that never finishes. Code further up the stack, such as the task of a
connection, might catch the exception without knowing that. So every callback of the engine runs
under this guard. Exceptions in requests and periodic tasks are caught earlier, by
`raftlog.boundary`, and need not be fatal.

In a program that embeds the engine, a signal handler can raise an exception at any line: also in a
call from the program's own task, which `ChangeGuard` covers, and in the code that handles an
earlier exception. So a change counts as unfinished unless it is known to have ended.
"""

from collections.abc import Callable
from functools import partial

from raftlog.boundary import Boundary
from raftlog.errors import Interrupted
from raftlog.interruptions import is_interruption
from raftlog.seams import Reactor, Timer


class ChangeGuard:
    """A context manager for code that changes an engine's state outside its callbacks.

    The code's own exceptions are refusals, and pass. One that interrupts it from outside passes
    too, but first stops the engine. The block must not wait, or run a callback of the engine.
    """

    def __init__(self, broken: Callable[[BaseException], None]) -> None:
        self.unfinished = 0
        """How many changes have begun and not ended. Once one is interrupted, this stays above 0,
        whatever happens to the code that reports the interruption."""
        self._broken = broken

    def __enter__(self) -> None:
        self.unfinished += 1

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if error is None or not is_interruption(error):
            self.unfinished -= 1
        else:
            self.report(type(error).__name__)

    def report(self, cause: str = "an exception") -> None:
        """Stop the engine because a change is unfinished, unless it has stopped already."""
        self._broken(Interrupted(f"{cause} has interrupted a change of this node's state"))


def changes_of(reactor: Reactor) -> ChangeGuard:
    """Return the guard of the engine that `reactor` belongs to, or one that stops nothing."""
    if isinstance(reactor, GuardedReactor):
        return reactor.changes
    return ChangeGuard(lambda error: None)


class GuardedReactor:
    """Wraps the event loop's interface (`seams.Reactor`) and implements it again, so that an
    exception in any of the engine's callbacks stops the engine."""

    def __init__(self, reactor: Reactor, broken: Callable[[BaseException], None]) -> None:
        """`broken(error)` is called with any exception that a callback raises."""
        self._reactor = reactor
        self._broken = broken
        self.changes = ChangeGuard(broken)
        self.random = reactor.random
        self.now_us = reactor.now_us
        self.wall_ms = reactor.wall_ms
        is_real = getattr(reactor, "contains_faults", False)
        self.boundary = Boundary(reactor.now_us, broken, strict=not is_real)
        """Decides whether an unexpected exception in a request or a periodic task ends the process.
        Every one does, unless the wrapped reactor sets `contains_faults`, as real ones do and
        simulated ones do not."""
        self.background_jobs = 0
        """The number of unfinished jobs in the background thread and in the threads for reads."""

    def call_at(self, when_us: int, callback: Callable[[], None]) -> Timer:
        """Run `callback` once `now_us() >= when_us`. An exception in it stops the engine."""
        return self._reactor.call_at(when_us, partial(self.guard, callback))

    def call_soon(self, callback: Callable[[], None]) -> None:
        """Run `callback` at the end of this iteration of the event loop. An exception in it stops
        the engine."""
        self._reactor.call_soon(partial(self.guard, callback))

    def offload(
        self,
        job: Callable[[], object],
        done: Callable[[BaseException | None], None],
        *,
        background: bool = False,
    ) -> None:
        """Run `job` on a storage thread, then `done` on the loop. An exception in `done` stops the
        engine."""
        if background:
            self.background_jobs += 1
            done = partial(self._background_done, done)
        self._reactor.offload(job, partial(self.guard, done), background=background)

    def offload_read(
        self, job: Callable[[], object], done: Callable[[BaseException | None], None]
    ) -> None:
        """Run `job` on a thread for reads, then `done` on the loop. An exception in `done` stops
        the engine."""
        self.background_jobs += 1
        self._reactor.offload_read(job, partial(self.guard, self._background_done, done))

    def _background_done(
        self, done: Callable[[BaseException | None], None], error: BaseException | None
    ) -> None:
        self.background_jobs -= 1
        done(error)

    def guard(self, callback: Callable[..., object], *args: object) -> None:
        """Call `callback(*args)`, and stop the engine if it raises an exception. Nothing is called
        once a change of the engine's state is unfinished."""
        if self.changes.unfinished:
            self.changes.report()
            return
        try:
            try:
                callback(*args)
            except BaseException as error:
                self._broken(error)
        except BaseException:
            self.changes.unfinished += 1  # A second exception may have interrupted `_broken`.
            raise
