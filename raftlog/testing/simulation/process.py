"""Simulates a process that can crash in the middle of a callback, and whose event loop may handle
events in delayed batches."""

from collections.abc import Callable
from typing import Any

from raftlog.testing.disk import PowerCut
from raftlog.testing.reactor import VirtualProcess

Callback = Callable[[], None]


class SimulatedCrash(BaseException):
    """Raised where a simulated process crashes. Like SIGKILL, it must not be caught."""


CRASHES = (SimulatedCrash, PowerCut)


class SimProcess(VirtualProcess):
    """A virtual process that can crash in the middle of a callback, and that batches deferred
    calls.

    Before use, set `pass_us`, and `crashed`, the callback for a crash.
    """

    __slots__ = ("_soon", "crashed", "pass_us")

    crashed: Callback
    pass_us: int
    """The simulated event loop collects events for this long before it runs the callbacks deferred
    with `call_soon`. With 0 it runs them after every event."""

    def __init__(self, *settings: Any) -> None:
        super().__init__(*settings)
        self._soon: list[Callback] = []

    def call_soon(self, callback: Callback) -> None:
        """Run `callback` once the simulated event loop has handled its current batch of events,
        after the callbacks deferred earlier."""
        self._soon.append(callback)
        if self.pass_us and len(self._soon) == 1:
            wait_us = int(self.random.random() * self.pass_us)
            self._post(self._reactor._now + wait_us, self.finish_pass)

    def finish_pass(self) -> None:
        """End an iteration of the simulated event loop by running the callbacks that were deferred
        with `call_soon`."""
        callbacks, self._soon = self._soon, []
        for callback in callbacks:
            callback()

    def enter(self, callback: Callback) -> None:
        """Run `callback` in this process, now or when its pause ends. After a crash the callback is
        dropped."""
        self._run(callback)

    def _run(self, callback: Callback) -> None:
        try:
            super()._run(callback)
            while self._soon and self.alive and not self.pass_us:
                self.finish_pass()
        except CRASHES:
            self.crashed()
