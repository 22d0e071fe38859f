"""Implements `seams.Reactor` on trio, with timers, deferred callbacks and storage threads."""

import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from heapq import heappop, heappush
from queue import SimpleQueue
from random import Random, SystemRandom
from typing import Final

import trio
from trio.lowlevel import Abort, current_task, reschedule, wait_task_rescheduled

from raftlog import system
from raftlog.host import poller

ROUNDS_PER_PASS = 4
"""A deferred callback may defer another one with `call_soon`. Such chains run at once up to this
depth, and the rest waits until other tasks have run."""
TICK_US: Final = 1000
"""Timer deadlines are rounded up to a multiple of this, so that timers that are close need only one
wakeup."""
ALARM_MAX_US: Final = 3_600_000_000

Job = Callable[[], object]
Done = Callable[[BaseException | None], None]


class Wake:
    """An event for one waiting task, without allocation or lock. `set` it on the loop thread."""

    __slots__ = ("_flag", "_task")

    def __init__(self) -> None:
        self._task: trio.lowlevel.Task | None = None
        self._flag = False

    def set(self) -> None:
        """Wake the waiting task, or let the next `wait` return at once."""
        task = self._task
        if task is None:
            self._flag = True
        else:
            self._task = None
            reschedule(task)

    async def wait(self) -> None:
        """Wait for `set`; one task at a time."""
        if self._flag:
            self._flag = False
            await trio.lowlevel.checkpoint()
            return
        try:
            self._task = current_task()
            await wait_task_rescheduled(self._abort)
        except BaseException:
            self._task = None  # A signal handler may have raised before the task fell asleep.
            raise

    def _abort(self, _raise_cancel: object) -> Abort:
        self._task = None
        return Abort.SUCCEEDED


class TrioTimer:
    """The handle of a callback that `TrioReactor.call_at` has scheduled."""

    __slots__ = ("callback",)

    def __init__(self, callback: Callable[[], None]) -> None:
        self.callback: Callable[[], None] | None = callback

    def cancel(self) -> None:
        """Keep the callback from running. Nothing happens if it has run already."""
        self.callback = None


class _StorageThread:
    """A thread that runs blocking jobs in order, and wakes the event loop after each."""

    def __init__(self, name: str) -> None:
        self.jobs: SimpleQueue[tuple[Job, Done] | None] = SimpleQueue()
        self.results: deque[tuple[Done, BaseException | None]] = deque()
        self.event: system.WakeupDescriptor
        self.thread = threading.Thread(target=self._run, name=name, daemon=True)

    @contextmanager
    def running(self) -> Iterator[None]:
        """Run the storage thread during the `with` block, whose exit waits for all queued jobs."""
        self.event = system.WakeupDescriptor()
        with closing(self.event):
            self.thread.start()
            try:
                yield
            finally:
                self.jobs.put(None)
                self.thread.join()

    def _run(self) -> None:
        while (item := self.jobs.get()) is not None:
            job, done = item
            try:
                job()
            except BaseException as error:
                self.results.append((done, error))
            else:
                self.results.append((done, None))
            self.event.set()


class _Readers:
    """A thread pool for blocking disk reads, which grows so that each concurrent read has its own
    thread.

    Results reach the event loop in the same way as those of a thread that syncs files. Shutdown
    does not wait for the pool's threads, because a read may hang.
    """

    def __init__(self, storage_thread: _StorageThread) -> None:
        self._storage_thread = storage_thread
        self._jobs: SimpleQueue[tuple[Job, Done] | None] = SimpleQueue()
        self._threads = self._busy = 0
        self._reporting = threading.Lock()
        self._is_closed = False

    def add(self, job: Job, done: Done) -> None:
        """Run the blocking read `job` on a pool thread, and then `done` on the event loop. If the
        pool cannot start even one thread, the job runs on a thread that otherwise syncs files."""
        if self._busy >= self._threads:
            with suppress(RuntimeError):
                threading.Thread(target=self._run, name="reader", daemon=True).start()
                self._threads += 1
        self._busy += 1
        (self._jobs if self._threads else self._storage_thread.jobs).put(
            (job, partial(self._done, done))
        )

    def _done(self, done: Done, error: BaseException | None) -> None:
        self._busy -= 1
        done(error)

    def _run(self) -> None:
        while self._run_one(self._jobs.get()):
            pass

    def _run_one(self, item: tuple[Job, Done] | None) -> bool:
        if item is None:
            return False
        job, done = item
        failure = None
        try:
            job()
        except BaseException as error:
            failure = error
        with self._reporting:
            if not self._is_closed:
                self._storage_thread.results.append((done, failure))
                self._storage_thread.event.set()
        return True

    def close(self) -> None:
        """Let each thread exit after its current job, and drop the results that still arrive."""
        with self._reporting:
            self._is_closed = True
        for _ in range(self._threads):
            self._jobs.put(None)


def _at_once(end: Callable[[], None]) -> None:
    end()


class TrioReactor:
    """Gives an engine its clock, timers, deferred callbacks and storage threads, on trio.

    Start `run` in a nursery.
    """

    def __init__(self, random: Random | None = None) -> None:
        self.random: Random = random if random is not None else SystemRandom()
        self.contains_faults = True
        """Tells an engine on this event loop to survive unexpected exceptions where that is safe.
        In simulations all are fatal (`raftlog.boundary`)."""
        self._soon: list[Callable[[], None]] = []
        self._soon_wake = Wake()
        self._running_soon = False
        """True while deferred callbacks run. It stays true after one fails, so that no other
        runs."""
        self._failure: BaseException | None = None
        self._in_pass = False
        """True while the reactor handles a socket's input, a timer or a finished job. It runs the
        deferred callbacks right afterwards, so `call_soon` need not wake a task for them."""
        self._timers: list[tuple[int, int, TrioTimer]] = []
        self._sequence = 0
        self._timer_wake = Wake()
        self._armed_us = 0
        self._alarm: system.Alarm | None = None
        """A timerfd that wakes the event loop for the next timer, because a trio timeout costs as
        much as handling a message. None if the system has none."""
        self._storage_threads = (_StorageThread("storage"), _StorageThread("storage-background"))
        self._readers = _Readers(self._storage_threads[1])
        self._after_input: Callable[[Callable[[], None]], None] = _at_once

    def now_us(self) -> int:
        """Return the time of the monotonic clock in microseconds."""
        return time.monotonic_ns() // 1000

    def wall_ms(self) -> int:
        """Return the time of the wall clock in milliseconds since 1970."""
        return time.time_ns() // 1_000_000

    def call_at(self, when_us: int, callback: Callable[[], None]) -> TrioTimer:
        """Schedule `callback` for the time `when_us` on the clock of `now_us`."""
        timer = TrioTimer(callback)
        self._sequence += 1
        heappush(self._timers, (when_us, self._sequence, timer))
        if not self._armed_us or when_us < self._armed_us:
            if self._alarm is None:
                self._armed_us = when_us
                self._timer_wake.set()
            else:
                self._set_alarm(self._alarm, when_us)
        return timer

    def call_soon(self, callback: Callable[[], None]) -> None:
        """Run `callback` after the tasks that are runnable now."""
        if not (self._soon or self._running_soon or self._in_pass):
            self._soon_wake.set()
        self._soon.append(callback)

    def offload(self, job: Job, done: Done, *, background: bool = False) -> None:
        """Run `job` on a storage thread, then `done` on the loop."""
        self._storage_threads[background].jobs.put((job, done))

    def offload_read(self, job: Job, done: Done) -> None:
        """Run `job` on a thread of its own, then `done` on the loop."""
        self._readers.add(job, done)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run the timers, deferred callbacks and storage threads until cancelled.

        An exception of a callback is raised here, whichever task ran the callback.
        """
        self._after_input = poller.current().after_input
        with (
            self._storage_threads[0].running(),
            self._storage_threads[1].running(),
            closing(self._readers),
        ):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._run_soon)
                nursery.start_soon(self._run_timers)
                for storage_thread in self._storage_threads:
                    nursery.start_soon(self._serve_results, storage_thread)
                task_status.started()

    def run_pass[Result](self, handle: Callable[[memoryview], Result], view: memoryview) -> Result:
        """Call `handle` on the bytes received from a socket, and then run the callbacks that it
        deferred with `call_soon`.

        Running them here avoids the latency of waking another task. If other sockets are readable
        too, their input is handled first.
        """
        self._in_pass = True
        try:
            return handle(view)
        finally:
            self._in_pass = False
            self._after_input(self.finish_pass)

    def _deliver(self, storage_thread: _StorageThread) -> bool:
        """Run the `done` callbacks of a storage thread whose descriptor is readable."""
        self._in_pass = True
        try:
            storage_thread.event.clear()
            while storage_thread.results:
                done, error = storage_thread.results.popleft()
                done(error)
        finally:
            self._in_pass = False
        if self._soon:
            self._after_input(self.finish_pass)
        return True

    async def _serve_results(self, storage_thread: _StorageThread) -> None:
        deliver = partial(self._deliver, storage_thread)
        await poller.current().serve(storage_thread.event.descriptor, deliver, has_priority=True)

    def finish_pass(self) -> None:
        """Run the callbacks deferred with `call_soon` now. Does nothing within such a callback.

        Exceptions are not raised here but by `run`, because the task that called this might take
        them for its own errors.
        """
        if self._running_soon:
            return
        self._running_soon = True
        try:
            for _ in range(ROUNDS_PER_PASS):
                if not self._soon:
                    break
                callbacks, self._soon = self._soon, []
                for callback in callbacks:
                    callback()
        except BaseException as error:
            self._failure = error
            self._soon_wake.set()
            return
        self._running_soon = False
        if self._soon:
            self._soon_wake.set()

    async def _run_soon(self) -> None:
        try:
            while True:
                await self._soon_wake.wait()
                self.finish_pass()
                self._raise_failure()
        except trio.Cancelled:
            self._raise_failure()  # It may be the program's own exception, which must not get lost.
            raise

    def _raise_failure(self) -> None:
        if self._failure is not None:
            raise self._failure

    async def _run_timers(self) -> None:
        alarm = self._alarm = system.open_alarm()
        if alarm is None:
            await self._wait_for_timers()
            return
        try:
            self._armed_us = 0
            self._set_alarm(alarm, 0)
            ring = partial(self._ring, alarm)
            await poller.current().serve(alarm.descriptor, ring, has_priority=True)
        finally:
            self._alarm = None
            alarm.close()

    async def _wait_for_timers(self) -> None:
        timers = self._timers
        while True:
            self._run_due()
            self._armed_us = timers[0][0] if timers else 0
            wait_s = (self._armed_us - self.now_us()) / 1e6 if timers else float("inf")
            with trio.move_on_after(max(0.0, wait_s)):
                await self._timer_wake.wait()

    def _ring(self, alarm: system.Alarm) -> bool:
        """Run the callbacks that earlier input has deferred, and then the timers that are due."""
        self.finish_pass()
        self._in_pass = True
        try:
            self._run_due()
        finally:
            self._in_pass = False
        self._armed_us = 0
        if self._timers:
            self._set_alarm(alarm, self._timers[0][0])
        else:
            alarm.set(None)
        if self._soon:
            self._after_input(self.finish_pass)
        return True

    def _set_alarm(self, alarm: system.Alarm, when_us: int) -> None:
        """Set the timerfd `alarm` to wake the event loop at `when_us`, unless it is already set for
        an earlier time."""
        now_us = self.now_us()
        when_us = min(when_us, now_us + ALARM_MAX_US)
        at_us = -(-when_us // TICK_US) * TICK_US if when_us > now_us else now_us
        if not self._armed_us or at_us < self._armed_us:
            self._armed_us = at_us
            alarm.set(at_us - now_us)

    def _run_due(self) -> None:
        """Run the timers that are due, and discard the cancelled ones that would be next."""
        timers, now_us = self._timers, self.now_us()
        while timers and timers[0][0] <= now_us:
            callback = heappop(timers)[2].callback
            if callback is not None:
                callback()
        while timers and timers[0][2].callback is None:
            heappop(timers)
