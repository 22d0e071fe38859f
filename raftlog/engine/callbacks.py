"""Guards the engine's callbacks, so that an unexpected exception in one stops the engine and ends
the process.

A callback that raises leaves the engine in an inconsistent state: Raft decisions that were taken
and not written, or a flush that never finishes. Code further up the stack, such as the task of a
connection, might catch the exception without knowing that. So every callback of the engine runs
under this guard. Exceptions in requests and periodic tasks are caught earlier, by
`raftlog.boundary`, and need not be fatal.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from raftlog.boundary import Boundary
from raftlog.seams import Reactor, Timer


class GuardedReactor:
    """Wraps the event loop's interface (`seams.Reactor`) and implements it again, so that an
    exception in any of the engine's callbacks stops the engine."""

    def __init__(self, reactor: Reactor, broken: Callable[[Exception], None]) -> None:
        """`broken(error)` is called with any exception that a callback raises."""
        self._reactor = reactor
        self._broken = broken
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
        """Call `callback(*args)`, and stop the engine if it raises an exception."""
        try:
            callback(*args)
        except Exception as error:
            self._broken(error)
