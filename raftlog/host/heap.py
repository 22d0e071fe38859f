"""Gives the gaps in the heap back to the system, when they have grown.

Large values pass through several buffers of nearly their size. glibc's allocator is left with gaps
that are a little too small for the next one, up to half as much memory as the values have.
And the batches that queue in a busy broker leave gaps below whatever was allocated after them.
"""

from __future__ import annotations

import time
from typing import Final

import trio

from raftlog import system

SLACK_BYTES: Final = 12 * 1024 * 1024
SLACK_SHARE: Final = 0.04
"""The gaps may grow by both, the latter of the data. Those that are in use again soon are not worth
giving back: touching fresh memory is slow."""
LOOK_S: Final = 5.0
BUSY_CORES: Final = 0.1
"""A process that never uses this much has no load that could end."""


class Heap:
    """Watches the memory of this process, beside that of some data."""

    def __init__(self) -> None:
        self._least: int | None = None
        """The least memory beside the data since the last trim."""

    def tidy(self, data_bytes: int) -> None:
        """Call it whenever some megabytes were allocated or freed; `data_bytes` are in use."""
        if (beside := _beside(data_bytes)) is None:
            return
        if self._least is None or beside < self._least:
            self._least = beside
        elif beside > self._least + SLACK_BYTES + SLACK_SHARE * data_bytes:
            system.trim_heap()
            self._least = _beside(data_bytes)


class AfterLoad:
    """Trims the heap of a process whose load has fallen by half. During the load, the gaps would be
    in use again at once."""

    def __init__(self) -> None:
        self._least = _beside(0)
        self._peak_cores = 0.0
        """The highest load since the last trim."""

    def look(self, cores: float) -> None:
        """The process has used so many cores since the last call."""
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
        """Look until cancelled."""
        while True:
            began_s, used_s = time.monotonic(), time.process_time()
            await trio.sleep(LOOK_S)
            self.look((time.process_time() - used_s) / (time.monotonic() - began_s))


def _beside(data_bytes: int) -> int | None:
    memory = system.memory_used()
    return None if memory is None else memory.resident - data_bytes
