"""Awaitable callbacks of a store, with one wake-up per call and no cancel scope."""

from __future__ import annotations

from typing import Any

import trio
from trio.lowlevel import Abort, Task, checkpoint, current_task, reschedule

from metadata.store.errors import Closed
from raftlog.seams import Reactor
from raftlog.timeouts import Timeouts


class Call:
    """A callback that resumes the task that waits for it."""

    __slots__ = ("ended", "error", "task", "told", "value")

    def __init__(self) -> None:
        self.told = False
        self.value: Any = None
        self.error: Exception | None = None
        self.task: Task | None = None
        self.ended = False
        """True once the caller has stopped waiting."""

    def __call__(self, value: Any = None, error: Exception | None = None) -> None:
        self.told, self.value, self.error = True, value, error
        _resume(self)


class Calls:
    """The pending calls of one store: each ends with its answer or after the time-out."""

    def __init__(self, reactor: Reactor, timeout_us: int) -> None:
        self._reactor = reactor
        self._timeout_us = timeout_us
        self._timeouts = Timeouts(reactor)
        self._open: dict[Call, None] = {}
        self._error: Closed | None = None
        """The error of all further calls, once the store is closed."""

    async def wait(self, call: Call) -> bool:
        """Wait for a call. True when it was answered; False after the time-out."""
        if call.told:
            await checkpoint()
            if call.error is not None:
                raise call.error
            return True
        self.check_open()
        self._open[call] = None
        due_us = self._reactor.now_us() + self._timeout_us
        timeout = self._timeouts.add(due_us, lambda: _resume(call))
        call.task = current_task()

        def abort(_raise_cancel: object) -> Abort:
            call.task = None
            return Abort.SUCCEEDED

        try:
            await trio.lowlevel.wait_task_rescheduled(abort)
        finally:
            call.ended = True
            del self._open[call]
            timeout.cancel()
        if call.error is not None:
            raise call.error
        return call.told

    def check_open(self) -> None:
        """Raise what has ended the store, if it has ended."""
        if self._error is not None:
            raise self._error.with_traceback(None)

    def end(self, error: Closed) -> None:
        """End all pending and further calls with this error, unless an earlier one has."""
        self._error = self._error or error
        for call in list(self._open):
            call(error=self._error)


def _resume(call: Call) -> None:
    task, call.task = call.task, None
    if task is not None:
        reschedule(task)
