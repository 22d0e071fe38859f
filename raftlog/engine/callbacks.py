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
    """The host's reactor for the engine's own callbacks; implements `seams.Reactor`."""

    def __init__(self, reactor: Reactor, broken: Callable[[Exception], None]) -> None:
        """`broken(error)` is called with any exception that a callback raises."""
        self._reactor = reactor
        self._broken = broken
        self.random = reactor.random
        self.now_us = reactor.now_us
        self.wall_ms = reactor.wall_ms
        is_real = getattr(reactor, "contains_faults", False)
        self.boundary = Boundary(reactor.now_us, broken, strict=not is_real)
        """Strict unless the host says otherwise, so in every simulation."""
        self.background_jobs = 0
        """Reads, and jobs of the background thread, that have not ended."""

    def call_at(self, when_us: int, callback: Callable[[], None]) -> Timer:
        """Run `callback` under the guard once `now_us() >= when_us`."""
        return self._reactor.call_at(when_us, partial(self.guard, callback))

    def call_soon(self, callback: Callable[[], None]) -> None:
        """Run `callback` under the guard at the end of this pass."""
        self._reactor.call_soon(partial(self.guard, callback))

    def offload(
        self,
        job: Callable[[], object],
        done: Callable[[BaseException | None], None],
        *,
        background: bool = False,
    ) -> None:
        """Run `job` on a storage thread, then `done` on the loop, under the guard."""
        if background:
            self.background_jobs += 1
            done = partial(self._background_done, done)
        self._reactor.offload(job, partial(self.guard, done), background=background)

    def offload_read(
        self, job: Callable[[], object], done: Callable[[BaseException | None], None]
    ) -> None:
        """Run `job` on a thread for reads, then `done` on the loop, under the guard."""
        self.background_jobs += 1
        self._reactor.offload_read(job, partial(self.guard, self._background_done, done))

    def _background_done(
        self, done: Callable[[BaseException | None], None], error: BaseException | None
    ) -> None:
        self.background_jobs -= 1
        done(error)

    def guard(self, callback: Callable[..., object], *args: object) -> None:
        """Call `callback`, and pass any exception to `broken`."""
        try:
            callback(*args)
        except Exception as error:
            self._broken(error)
