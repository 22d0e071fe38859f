"""Runs blocking jobs at the same time, so that a disk gets several syncs at once."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from queue import SimpleQueue


class ParallelJobs:
    """Threads that help the caller. They start when needed, and end with this object."""

    def __init__(self, threads: int, name: str) -> None:
        self._threads = threads
        self._pool = ThreadPoolExecutor(threads, name)

    def run_all(self, jobs: Sequence[Callable[[], None]]) -> None:
        """Run every job once, and wait for all; then raise the first error. On any thread."""
        waiting = deque(jobs)
        results: SimpleQueue[BaseException | None] = SimpleQueue()

        def work() -> None:
            while True:
                try:
                    job = waiting.popleft()
                except IndexError:
                    return
                try:
                    job()
                except BaseException as error:
                    results.put(error)
                else:
                    results.put(None)

        with suppress(RuntimeError):  # no further thread can be started
            for _ in range(min(self._threads, len(jobs) - 1)):
                self._pool.submit(work)
        work()
        for error in [results.get() for _ in jobs]:
            if error is not None:
                raise error
