"""Runs other threads' simplest calls in the store's event loop, without a trio task.

Starting a task, and waking it with the answer, takes four iterations of trio's scheduler, which
cost more than a read itself. So the poller begins the call's coroutine, and the answer's callback
continues it. Such a coroutine may only wait through `AwaitedCalls`. Before it uses anything of
trio, it must await `AwaitedCalls.in_task`.
"""

from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Generator
from contextlib import closing
from functools import partial
from threading import RLock
from types import coroutine
from typing import Any, Final

from metadata.store.errors import Closed
from metadata.store.host.calls import AwaitedCall
from metadata.store.host.futures import ThreadWork
from metadata.store.host.locking import call_locked
from metadata.store.host.store import Store
from raftlog.host import poller
from raftlog.system import WakeupDescriptor

METHODS: Final = frozenset(["get", "put"])
"""The methods of a store that keep to the rule above."""
PASS_MAX: Final = 256
"""After beginning this many calls, the event loop serves its sockets and timers."""

Steps = Coroutine[AwaitedCall | None, None, Any]
StartTask = Callable[[Callable[[], Awaitable[Any]], ThreadWork[Any]], None]


@coroutine
def _pause(until: AwaitedCall | None) -> Generator[AwaitedCall | None]:
    yield until


@coroutine
def _rest_of(steps: Any) -> Generator[Any, Any, Any]:
    return (yield from steps)  # `await` refuses a coroutine that has begun.


class DirectCalls:
    """The calls of one store that run without a task."""

    def __init__(self, store: Store, start_task: StartTask, closed: Callable[[], Closed]) -> None:
        """`closed` builds the error for the calls that are open when `serve` ends."""
        self._store = store
        self._start_task = start_task
        self._closed = closed
        self._lock = RLock()
        """Keeps a thread from adding a call, or using the descriptor, after the end of `serve`."""
        self._wakeup: WakeupDescriptor | None = None
        self._added: deque[tuple[Callable[[], Steps], ThreadWork[Any]]] = deque()
        self._begun: dict[ThreadWork[Any], None] = {}

    def add(self, work: Callable[[], Steps], future: ThreadWork[Any]) -> bool:
        """From any thread: have `work` run. Return False if `serve` is not running."""
        return call_locked(self._lock, self._add, work, future)

    def _add(self, work: Callable[[], Steps], future: ThreadWork[Any]) -> bool:
        if self._wakeup is None:
            return False
        self._added.append((work, future))
        self._wakeup.set()
        return True

    async def serve(self) -> None:
        """Run the added calls until cancelled, and then fail the open ones."""
        with closing(WakeupDescriptor()) as wakeup:
            try:
                self._wakeup = wakeup
                await poller.current().serve(wakeup.descriptor, partial(self._read, wakeup))
            finally:
                with self._lock:
                    self._wakeup = None
                for future in [*self._begun, *(future for _, future in self._added)]:
                    future.set_exception(self._closed())
                    future.cancel()

    def _read(self, wakeup: WakeupDescriptor) -> bool:
        wakeup.clear()
        self._store._run_pass(self._begin_added)
        if self._added:
            wakeup.set()
        return True

    def _begin_added(self, _: memoryview) -> None:
        for _number in range(min(len(self._added), PASS_MAX)):
            work, future = self._added[0]
            self._begun[future] = None
            self._added.popleft()
            self._step(work, None, future)

    def _step(
        self, work: Callable[[], Steps], steps: Steps | None, future: ThreadWork[Any]
    ) -> None:
        """Begin a call, or continue its `steps`, up to its next wait."""
        calls = self._store._calls
        outer, calls.pause, future.on_cancel = calls.pause, _pause, None
        try:
            if steps is None:
                if future.is_abandoned:
                    raise Closed("this call was cancelled")
                steps = work()
            awaited = steps.send(None)
        except StopIteration as stop:
            future.set_result(stop.value)
        except Exception as error:
            future.set_exception(error)
        else:
            if awaited is not None:
                awaited.on_resume = partial(self._step, work, steps, future)
                future.on_cancel = awaited.resume  # As after a timeout, the call is given up.
                return
            self._start_task(partial(_rest_of, steps), future)
        finally:
            calls.pause = outer
        del self._begun[future]
