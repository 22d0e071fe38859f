"""This module runs a program's member in a separate thread, or within its calls of `doTick`."""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from queue import Empty, SimpleQueue
from typing import Any, Protocol

import trio

Main = Callable[[], Awaitable[None]]
BUSY_S = 0.01
"""A tick that always finds more work returns after this many seconds, or its own wait."""


class Loop(Protocol):
    """This is the interface of an event loop that runs a member's main coroutine in one thread."""

    thread: threading.Thread | None

    def start(self) -> None:
        """Start the loop; a second call has no effect."""

    def tick(self, wait_s: float) -> None:
        """Run due work in this thread, and wait up to `wait_s` for more."""

    def join(self) -> None:
        """Wait until the loop has exited. The caller must have asked it to stop."""


class ThreadLoop:
    """This runs the member in a background thread, for programs that do not call `doTick`."""

    def __init__(self, main: Main) -> None:
        self._main = main
        self.thread: threading.Thread | None = None

    def start(self) -> None:
        if self.thread is None:
            self.thread = threading.Thread(target=trio.run, args=[self._main], daemon=True)
            self.thread.start()

    def tick(self, wait_s: float) -> None:
        """Do nothing, because the background thread does all the work."""

    def join(self) -> None:
        if self.thread is not None and self.thread is not threading.current_thread():
            self.thread.join()


class TickedLoop:
    """This runs the member in the thread that calls `doTick`, using trio's guest mode."""

    def __init__(self, main: Main) -> None:
        self._main = main
        self._due: SimpleQueue[Callable[[], object]] = SimpleQueue()
        self._ended = False
        self._interrupted = False
        """This is set after trio has handled Ctrl-C by stopping the member; the tick re-raises
        it."""
        self._runner: Any = None
        """This is trio's internal state of the run, which is local to the ticking thread."""
        self._hooks = sys.get_asyncgen_hooks()
        self.thread: threading.Thread | None = None

    def start(self) -> None:
        """Do nothing, because the loop starts with the first tick."""

    def tick(self, wait_s: float) -> None:
        """Run the work that is due, waiting up to `wait_s` seconds if there is none."""
        # Trio's hooks for async generators apply only during a tick. Otherwise its end would put
        # back those of its start, which may belong to an asyncio loop that has closed since.
        hooks = sys.get_asyncgen_hooks()
        try:
            self._tick(wait_s)
        finally:
            sys.set_asyncgen_hooks(*hooks)

    def _tick(self, wait_s: float) -> None:
        if self.thread is None:
            self.thread = threading.current_thread()
            trio.lowlevel.start_guest_run(
                self._main,
                run_sync_soon_threadsafe=self._due.put,
                done_callback=self._end,
                host_uses_signal_set_wakeup_fd=True,  # asyncio's, perhaps
            )
            self._runner = _trios_context().runner
            self._hooks = sys.get_asyncgen_hooks()
        elif self.thread is not threading.current_thread():
            raise RuntimeError("doTick must always be called in the same thread")
        sys.set_asyncgen_hooks(*self._hooks)
        until = time.monotonic() + max(wait_s, BUSY_S)
        with suppress(Empty):
            self._due.get(block=wait_s > 0, timeout=wait_s)()
            while time.monotonic() < until:
                self._due.get_nowait()()
        if self._interrupted:
            self._interrupted = False
            raise KeyboardInterrupt

    def _end(self, outcome: Any) -> None:
        self._ended = True
        error = getattr(outcome, "error", None)
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        self._interrupted = isinstance(error, KeyboardInterrupt)

    def join(self) -> None:
        """Tick until the loop exits, unless another live thread ticks it and so will finish it."""
        if self.thread is threading.current_thread():
            self._finish()
        elif self.thread is not None and not self.thread.is_alive():
            self.thread = threading.Thread(target=self._take_over)
            self.thread.start()
            self.thread.join()

    def _take_over(self) -> None:
        """Finish the loop of a thread that has exited, as happens before a program's `destroy`."""
        _trios_context().runner = self._runner
        self._finish()

    def _finish(self) -> None:
        while not self._ended:
            self.tick(0.01)


def _trios_context() -> Any:
    """Return trio's thread-local state. No public API can continue a run in another thread."""
    from trio._core._run_context import GLOBAL_RUN_CONTEXT

    return GLOBAL_RUN_CONTEXT
