"""Runs blocking jobs at the same time, so that a disk gets several syncs at once."""

from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from queue import SimpleQueue


class ParallelJobs:
    """A thread pool that helps the calling thread to run jobs. Its threads start only when needed,
    and exit when this object is freed."""

    def __init__(self, threads: int, name: str) -> None:
        self._threads = threads
        self._pool = ThreadPoolExecutor(threads, name)

    def run_all(self, jobs: Sequence[Callable[[], None]]) -> None:
        """Run the jobs in parallel, wait for all, and raise the first error. Any thread may call
        this."""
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
