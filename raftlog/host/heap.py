"""Gives the gaps in the heap back to the system, when they have grown.

Large values pass through several buffers of nearly their size. glibc's allocator is left with gaps
that are a little too small for the next one, up to half as much memory as the values have.
"""

from __future__ import annotations

from typing import Final

from raftlog import system

SLACK_BYTES: Final = 12 * 1024 * 1024
SLACK_SHARE: Final = 0.04
"""The gaps may grow by both, the latter of the data. Those that are in use again soon are not worth
giving back: touching fresh memory is slow."""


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


def _beside(data_bytes: int) -> int | None:
    memory = system.memory_used()
    return None if memory is None else memory.resident - data_bytes
