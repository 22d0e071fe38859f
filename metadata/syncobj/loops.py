"""The event loop of a `SyncObj`'s member: in a background thread, or bit by bit in the program's
own thread whenever that calls `doTick`."""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from queue import Empty, SimpleQueue
from typing import Any, Protocol

import trio

from raftlog.host import poller

Main = Callable[[], Awaitable[None]]
BUSY_S = 0.01
"""A call of `doTick` that keeps finding more work returns after this many seconds, or after its
`timeToWait` if that is longer."""


class Loop(Protocol):
    """What `ThreadLoop` and `TickedLoop` have in common."""

    thread: threading.Thread | None

    def start(self) -> None:
        """Start the loop; a second call has no effect."""

    def tick(self, wait_s: float) -> None:
        """Run due work in this thread, and wait up to `wait_s` for more."""

    def join(self) -> None:
        """Wait until the loop has exited. The caller must have asked it to stop."""


class ThreadLoop:
    """Runs the member in a background thread, for `autoTick=True`."""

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


class TickedLoop:
    """Runs the member in the thread that calls `doTick`, with trio's guest mode."""

    def __init__(self, main: Main) -> None:
        self._main = main
        self._due: SimpleQueue[Callable[[], object]] = SimpleQueue()
        self._ended = False
        self._interrupted = False
        """True if Ctrl-C has ended the trio event loop. The current `tick` then raises
        KeyboardInterrupt in the program."""
        self._runner: Any = None
        """trio's internal runner. trio keeps it in a thread-local variable, so it is saved here in
        case another thread has to finish the loop."""
        self._hooks = sys.get_asyncgen_hooks()
        self.thread: threading.Thread | None = None

    def start(self) -> None:
        """Do nothing: this event loop only starts when the program first calls `doTick`."""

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
        """Run the stopping event loop until it has exited.

        If another thread drives the loop with `doTick` and is still alive, return at once: that
        thread will finish it.
        """
        if self.thread is threading.current_thread():
            self._finish()
        elif self.thread is not None and not self.thread.is_alive():
            self.thread = threading.Thread(target=self._take_over)
            self.thread.start()
            self.thread.join()

    def _take_over(self) -> None:
        """Run the event loop to its end in this thread. This is needed when the thread that called
        `doTick` has exited before the program calls `destroy`."""
        _trios_context().runner = self._runner
        self._finish()

    def _finish(self) -> None:
        while not self._ended:
            self.tick(0.01)


def _trios_context() -> Any:
    """Return trio's thread-local state. No public API can continue a run in another thread."""
    from trio._core._run_context import GLOBAL_RUN_CONTEXT

    return GLOBAL_RUN_CONTEXT
