"""Limits the size of schemas, and the CPU time that may be spent on one."""

import threading
import time
from typing import Final

from partitions.clients.registry.formats.errors import OverLimit

SCHEMA_BYTES_MAX: Final = 1 << 20
DEPTH_MAX: Final = 100
REFERENCES_MAX: Final = 200
REFERENCED_BYTES_MAX: Final = 8 << 20
WORK_SECONDS_MAX: Final = 10
REASONS_MAX: Final = 50
_STEPS_BETWEEN_LOOKS: Final = 128


class _Children(threading.local):
    seconds = 0.0


_children: Final = _Children()


def count_child(seconds: float) -> None:
    """Count the CPU time of a child process, such as protoc, as used by the current thread, so that
    it counts towards the time limit (`Budget`) of the schema being processed."""
    _children.seconds += seconds


def _used_seconds() -> float:
    return time.thread_time() + _children.seconds


class Budget:
    """Limits the CPU time of one operation on schemas, such as parsing or a compatibility check.

    The operation calls `step` or `look` regularly, which raise OverLimit once the time is used up.
    CPU time is counted rather than wall time, so a busy machine does not make it run out sooner.
    """

    def __init__(self, work: str) -> None:
        self._work = work
        self._end = _used_seconds() + WORK_SECONDS_MAX
        self._steps = 0

    def step(self) -> None:
        self._steps += 1
        if self._steps % _STEPS_BETWEEN_LOOKS == 0:
            self.look()

    def look(self) -> None:
        if _used_seconds() > self._end:
            raise self.exceeded()
        time.sleep(0)  # An event loop in another thread gets the interpreter at once.

    def exceeded(self) -> OverLimit:
        return OverLimit(
            f"{self._work} takes more than the limit of {WORK_SECONDS_MAX} s of processor time."
        )


def too_deep() -> OverLimit:
    return OverLimit(f"The schema is nested deeper than the limit of {DEPTH_MAX} levels.")
