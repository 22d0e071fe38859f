"""Returns the free gaps in the heap to the operating system once they have grown large.

Large values pass through several buffers of nearly their size. glibc's allocator is left with gaps
that are a little too small for the next one, up to half as much memory as the values have. The
batches that queue in a busy broker also leave gaps below whatever was allocated after them.
"""

import time
from typing import Final

import trio

from raftlog import system

SLACK_BYTES: Final = 12 * 1024 * 1024
SLACK_SHARE: Final = 0.04
"""Free heap memory is returned to the operating system when it has grown by SLACK_BYTES plus this
fraction of the live data. Returning it sooner would not pay, because it may soon be reused, and
touching fresh memory is slow."""
LOOK_S: Final = 5.0
BUSY_CORES: Final = 0.1
"""The process counts as having been under load only if it has used at least this many cores."""


class Heap:
    """Returns free heap memory to the operating system when the process has grown by more than its
    live data explains."""

    def __init__(self) -> None:
        self._least: int | None = None
        """The lowest overhead (resident memory minus live data) since free memory was last
        returned."""

    def tidy(self, data_bytes: int) -> None:
        """Trim the heap if its overhead has grown. `data_bytes` is the size of the live data.

        Call this whenever some megabytes were allocated or freed.
        """
        if (beside := _beside(data_bytes)) is None:
            return
        if self._least is None or beside < self._least:
            self._least = beside
        elif beside > self._least + SLACK_BYTES + SLACK_SHARE * data_bytes:
            system.trim_heap()
            self._least = _beside(data_bytes)


class AfterLoad:
    """Returns free heap memory to the operating system once the process's CPU load has fallen by
    half.

    Doing so during the load would not help, because the memory would be reused at once.
    """

    def __init__(self) -> None:
        self._least = _beside(0)
        self._peak_cores = 0.0
        """The highest CPU load since free memory was last returned."""

    def look(self, cores: float) -> None:
        """Record the average CPU load since the last call, and return free heap memory to the
        operating system if the load has halved and the process has grown."""
        resident = _beside(0)
        if resident is None or self._least is None:
            return
        self._least = min(self._least, resident)
        self._peak_cores = max(self._peak_cores, cores)
        has_fallen = self._peak_cores >= max(BUSY_CORES, 2 * cores)
        if has_fallen and resident > self._least + SLACK_BYTES:
            system.trim_heap()
            self._peak_cores = cores

    async def run(self) -> None:
        """Measure the CPU load every LOOK_S seconds, and return free heap memory to the operating
        system when the load has fallen. This runs until cancelled."""
        while True:
            began_s, used_s = time.monotonic(), time.process_time()
            await trio.sleep(LOOK_S)
            self.look((time.process_time() - used_s) / (time.monotonic() - began_s))


def _beside(data_bytes: int) -> int | None:
    memory = system.memory_used()
    return None if memory is None else memory.resident - data_bytes
