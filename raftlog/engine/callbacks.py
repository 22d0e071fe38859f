"""Guards the engine's callbacks, so that an unexpected exception ends the engine.

A callback that raises leaves the engine in an inconsistent state: decisions that were taken and not
written, or a pass that never ends. Code further up the stack, such as the task of a connection,
might catch the exception without knowing that. So every callback of the engine runs under this
guard, and an unexpected exception ends the engine, which ends the process. Requests and
periodic tasks end sooner, at the engine's boundary (`raftlog.boundary`).
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from raftlog.boundary import Boundary
from raftlog.seams import Reactor, Timer


class GuardedReactor:
    """Wraps the host's reactor, so that an exception in any of the engine's callbacks stops the
    engine. It implements `seams.Reactor`."""

    def __init__(self, reactor: Reactor, broken: Callable[[Exception], None]) -> None:
        """`broken(error)` is called with any exception that a callback raises."""
        self._reactor = reactor
        self._broken = broken
        self.random = reactor.random
        self.now_us = reactor.now_us
        self.wall_ms = reactor.wall_ms
        is_real = getattr(reactor, "contains_faults", False)
        self.boundary = Boundary(reactor.now_us, broken, strict=not is_real)
        """The boundary treats every exception as fatal unless the host sets `contains_faults`,
        which simulations do not."""
        self.background_jobs = 0
        """This counts the unfinished jobs of the background thread and of the threads for reads."""

    def call_at(self, when_us: int, callback: Callable[[], None]) -> Timer:
        """Run `callback` once `now_us() >= when_us`. An exception in it stops the engine."""
        return self._reactor.call_at(when_us, partial(self.guard, callback))

    def call_soon(self, callback: Callable[[], None]) -> None:
        """Run `callback` at the end of this pass of the loop. An exception in it stops the
        engine."""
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
