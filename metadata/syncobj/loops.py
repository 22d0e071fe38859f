"""The event loop of a `SyncObj`'s member, which has a thread of its own: it runs all the time, or
only while the program calls `doTick`."""

import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable, Generator
from functools import partial
from queue import Empty, SimpleQueue
from typing import Any, Final, Protocol

import trio

from raftlog.errors import Interrupted
from raftlog.host import poller
from raftlog.interruptions import is_interruption, raise_if_from_signal

Main = Callable[[], Awaitable[None]]
BUSY_S: Final = 0.01
"""A call of `doTick` that keeps finding more work returns after this many seconds, or after its
`timeToWait` if that is longer."""
END_S: Final = 5.0
"""After a replicated method was interrupted, `doTick` waits at most this long for the member to
end, before it raises the exception."""


class Loop(Protocol):
    """What `ThreadLoop` and `TickedLoop` have in common."""

    thread: threading.Thread | None
    """The thread that runs the program's replicated methods and callbacks."""

    def start(self) -> None:
        """Start the loop; a second call has no effect."""

    def tick(self, wait_s: float) -> None:
        """Run due work in this thread, and wait up to `wait_s` for more."""

    def join(self) -> None:
        """Wait until the loop has exited. The caller must have asked it to stop."""

    def in_program[T](self, work: Callable[[], T]) -> T:
        """For the member: run `work`, which uses the program's objects, in `thread`."""

    def for_program(self, callback: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap a callback of the program, so that the member's calls of it run in `thread`."""


class ThreadLoop:
    """Runs the member and the program's methods in a background thread, for `autoTick=True`."""

    def __init__(self, main: Main) -> None:
        self._main = main
        self.thread: threading.Thread | None = None

    def start(self) -> None:
        if self.thread is None:
            self.thread = threading.Thread(target=trio.run, args=[self._run], daemon=True)
            self.thread.start()

    async def _run(self) -> None:
        poller.current().wait_directly()
        await self._main()

    def tick(self, wait_s: float) -> None:
        """Do nothing, because the background thread does all the work."""

    def join(self) -> None:
        if self.thread is not None and self.thread is not threading.current_thread():
            self.thread.join()

    def in_program[T](self, work: Callable[[], T]) -> T:
        return work()

    def for_program(self, callback: Callable[..., object]) -> Callable[..., object]:
        return callback


class _Job[T]:
    """Work that the member's thread waits for, and that the program's thread does at most once."""

    def __init__(self, work: Callable[[], T] | None) -> None:
        """Without `work`, the member only waits for a tick."""
        self._has_work = work is not None
        self.steps = self._run(work)
        """A generator, because the interpreter itself records whether that runs or has ended. A
        signal could come between any flag of ours and the work."""
        self.results: list[T] = []
        self.error: Exception | None = None
        self.answered: SimpleQueue[None] = SimpleQueue()

    def _run(self, work: Callable[[], T] | None) -> Generator[None]:
        try:
            if work is not None:
                self.results.append(work())
        except Exception as error:
            raise_if_from_signal(error)
            if is_interruption(error):
                raise
            self.error = error
        yield from ()

    @property
    def is_running(self) -> bool:
        return bool(self.steps.gi_running)  # type: ignore[attr-defined]

    @property
    def was_interrupted(self) -> bool:
        has_ended = self.steps.gi_frame is None  # type: ignore[attr-defined]
        return self._has_work and has_ended and not self.results and self.error is None


class TickedLoop(trio.abc.Instrument):
    """Lets the member work only during `doTick`, and runs the program's replicated methods and
    callbacks in the thread that calls it.

    That is usually the main thread, in which signal handlers raise their exceptions at any line.
    Neither trio nor the Raft engine could go on after one, so they run in another thread, and the
    two threads take turns. A tick can then be interrupted anywhere: the next one continues. Only if
    a replicated method is interrupted, the member stops.
    """

    def __init__(self, main: Main, call: Callable[..., None]) -> None:
        """`call(callback, *arguments)` runs a callback of the program, and handles its errors."""
        self._main = main
        self._call = call
        self._is_started = False
        self._member: threading.Thread | None = None
        self._first_thread = threading.Lock()
        """The thread that gets this lock runs the member, and never releases it."""
        self._due: deque[_Job[Any] | Callable[[], None]] = deque()
        """Work for the program's thread, in order. The member waits for a job, and not for a
        callback."""
        self._wakeups: SimpleQueue[None] = SimpleQueue()
        self._until_s = 0.0
        """The member may begin new work until this time."""
        self._is_busy = True
        self._is_interrupted = False
        self._has_ended = False
        self.thread: threading.Thread | None = None

    def start(self) -> None:
        """Leave the member's thread to the first tick, because the program may fork until then."""
        self._is_started = True

    # --- in the member's thread

    def _run(self) -> None:
        if not self._first_thread.acquire(blocking=False):
            return
        self._member = threading.current_thread()
        try:
            trio.run(self._main, instruments=[self])
        finally:
            self._has_ended = True
            self._is_busy = False
            self._wake()

    def before_io_wait(self, timeout: float) -> None:
        """Let the tick return, if trio has nothing left to do."""
        if timeout > 0:
            self._is_busy = False
            self._wake()

    def after_io_wait(self, timeout: float) -> None:
        """Hold back trio's next work until the program is in a tick."""
        self._is_busy = True
        if time.monotonic() >= self._until_s and not self._is_interrupted:
            self._wait_for(_Job(None))

    def in_program[T](self, work: Callable[[], T]) -> T:
        job = _Job(work)
        if not self._is_interrupted:
            self._wait_for(job)
        if job.results:
            return job.results[0]
        if job.error is not None:
            raise job.error
        self._is_interrupted = True  # It now ends without further ticks.
        raise Interrupted(
            "an exception of the program has interrupted the work on its replicated objects, "
            "which may be half changed: restart the program"
        )

    def _wait_for(self, job: _Job[Any]) -> None:
        self._due.append(job)
        self._wake()
        job.answered.get()

    def for_program(self, callback: Callable[..., object]) -> Callable[..., object]:
        return partial(self._pass_on, callback)

    def _pass_on(self, callback: Callable[..., object], *arguments: object) -> None:
        if threading.current_thread() is self._member:
            self._due.append(partial(self._call, callback, *arguments))
        else:
            callback(*arguments)

    def _wake(self) -> None:
        if self._wakeups.empty():
            self._wakeups.put(None)

    # --- in the program's thread

    def tick(self, wait_s: float) -> None:
        """Run the work that is due, waiting up to `wait_s` seconds if there is none."""
        if self.thread is None:
            self.start()
            self.thread = threading.current_thread()
        elif self.thread is not threading.current_thread():
            raise RuntimeError("doTick must always be called in the same thread")
        # Until a thread runs, each tick starts one: a signal may have interrupted the last attempt.
        if self._member is None:
            threading.Thread(target=self._run, name="syncobj", daemon=True).start()
        try:
            self._until_s = until_s = time.monotonic() + max(wait_s, BUSY_S)
            if not self._wakeups.empty():  # left from the last tick
                self._wakeups.get()
            if wait_s > 0 and not (self._due or self._is_busy):
                self._wait(wait_s)
            while self._run_due() and (left_s := until_s - time.monotonic()) > 0:
                self._wait(left_s)
        finally:
            self._until_s = 0.0

    def _wait(self, timeout_s: float) -> None:
        try:
            self._wakeups.get(timeout=timeout_s)
        except Empty:
            return

    def _run_due(self) -> bool:
        """Run the work that the member has passed on, and return whether more may follow."""
        is_busy = self._is_busy  # first, so that an idle member has left nothing in the queue
        for _ in range(len(self._due)):
            if not self._due:  # A callback has ticked, too.
                break
            work = self._due[0]
            if not isinstance(work, _Job):
                self._due.popleft()
                work()
            elif work.is_running:
                return False  # A replicated method has called `doTick`.
            else:
                self._run_job(work)
        return is_busy or self._is_busy

    def _run_job(self, job: _Job[Any]) -> None:
        # The job leaves the queue last, so that the next tick answers it if this one cannot.
        try:
            next(job.steps, None)
        except BaseException:
            if job.was_interrupted:
                job.answered.put(None)
                self._wait_until_stopped()
            raise
        job.answered.put(None)
        self._due.popleft()

    def _wait_until_stopped(self) -> None:
        """Give the member time to stop, so that the program finds it stopped after the tick."""
        until_s = time.monotonic() + END_S
        while not self._has_ended and (left_s := until_s - time.monotonic()) > 0:
            self._wait(left_s)

    def join(self) -> None:
        """Tick until the stopping event loop has exited.

        If another thread drives the loop with `doTick` and is still alive, return at once: that
        thread will finish it. The same holds within a replicated method.
        """
        if not self._is_started:
            return
        if self.thread is None or not self.thread.is_alive():
            self.thread = threading.current_thread()
        if self.thread is not threading.current_thread() or self._is_in_job():
            return
        while self._due or not self._is_gone():
            self.tick(BUSY_S)

    def _is_gone(self) -> bool:
        # After a fork, the member's thread is gone without having ended.
        return self._has_ended or (self._member is not None and not self._member.is_alive())

    def _is_in_job(self) -> bool:
        return any(isinstance(work, _Job) and work.is_running for work in self._due.copy())
