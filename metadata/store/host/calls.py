"""Lets trio tasks await the store's callback-based operations, with a timeout.

To be cheap, a call wakes its task only once, and creates no cancel scope.
"""

from collections.abc import Awaitable, Callable
from typing import Any

from trio.lowlevel import Abort, Task, checkpoint, current_task, reschedule, wait_task_rescheduled

from metadata.store.errors import Closed, Unavailable
from raftlog.engine.callbacks import changes_of
from raftlog.seams import Reactor


class AwaitedCall:
    """A callback that stores its result, and resumes the task that waits for it."""

    __slots__ = ("ended", "error", "on_resume", "task", "told", "value")

    def __init__(self) -> None:
        self.told = False
        self.value: Any = None
        self.error: Exception | None = None
        self.task: Task | None = None
        self.on_resume: Callable[[], None] | None = None
        """Continues a caller that has no task: see `direct_calls`."""
        self.ended = False
        """True once the caller has stopped waiting."""

    def __call__(self, value: Any = None, error: Exception | None = None) -> None:
        self.told, self.value, self.error = True, value, error
        self.resume()

    def resume(self) -> None:
        """Wake the waiting task, whether or not an answer has arrived."""
        task, self.task = self.task, None
        if task is not None:
            reschedule(task)
        elif (on_resume := self.on_resume) is not None:
            self.on_resume = None
            on_resume()

    def abort(self, raise_cancel: object) -> Abort:
        """Let trio cancel the waiting task."""
        self.task = None
        return Abort.SUCCEEDED


class AwaitedCalls:
    """The pending calls of one store. Each caller is woken by its answer or its timeout."""

    def __init__(self, reactor: Reactor, timeout_us: int) -> None:
        self._reactor = reactor
        self._timeout_us = timeout_us
        self._open: dict[AwaitedCall, int] = {}
        """Each call's deadline. They are in order, so only the first needs a timer."""
        self._has_timer = False
        self._error: Closed | None = None
        """Once the store is closed, all further calls raise this error."""
        self.outage = ""
        """Why calls fail for now; empty while the member runs."""
        self.pause: Callable[[AwaitedCall | None], Awaitable[None]] | None = None
        """While a caller without a task runs, this suspends it until a call is resumed. With None,
        it goes on in a task."""

    async def in_task(self) -> None:
        """Return once the caller runs in a trio task."""
        if self.pause is not None:
            await self.pause(None)

    async def wait(self, call: AwaitedCall) -> bool:
        """Wait for a call, and return True if it was answered, or False if it timed out. If the
        answer is an error, raise it."""
        if call.told:
            if self.pause is None:
                await checkpoint()
            if call.error is not None:
                raise call.error
            return True
        if self._error is not None or self.outage:
            self.check_open()
        self._open[call] = due_us = self._reactor.now_us() + self._timeout_us
        try:
            if not self._has_timer:
                self._expire_at(due_us)
            if self.pause is None:
                call.task = current_task()
                await wait_task_rescheduled(call.abort)
            else:
                await self.pause(call)
        finally:
            call.task = None  # A signal handler may have raised before the task fell asleep.
            call.ended = True
            del self._open[call]
        if call.error is not None:
            raise call.error
        return call.told

    def _expire_at(self, due_us: int) -> None:
        with changes_of(self._reactor):
            self._reactor.call_at(due_us, self._expire)
            self._has_timer = True

    def _expire(self) -> None:
        self._has_timer = False
        now_us = self._reactor.now_us()
        late: list[AwaitedCall] = []
        for call, due_us in self._open.items():
            if due_us > now_us:
                self._expire_at(due_us)
                break
            late.append(call)
        for call in late:  # A caller without a task runs at once, and changes `_open`.
            call.resume()

    def check_open(self) -> None:
        """Raise the error that has closed the store, or Unavailable during an outage."""
        if self._error is not None:
            raise self._error.with_traceback(None)
        if self.outage:
            raise Unavailable(self.outage)

    def suspend(self, reason: str) -> None:
        """Refuse new calls until `resume`, and end the pending ones as a timeout would.

        They get no error here, because only the caller can find out whether its write was sent.
        """
        self.outage = reason
        for call in list(self._open):
            call.resume()

    def resume(self, reactor: Reactor) -> None:
        """Accept calls again, with timeouts on `reactor`. A closed store stays closed."""
        self._reactor, self._has_timer, self.outage = reactor, False, ""

    def end(self, error: Closed) -> None:
        """Fail all pending and future calls with this error. If the store was closed before, the
        first error stays."""
        self._error = self._error or error
        for call in list(self._open):
            call(error=self._error)
