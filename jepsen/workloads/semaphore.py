"""Processes compete for the places of one semaphore, as they do for the lock of `lock`."""

from collections.abc import Iterable
from typing import ClassVar, Final

from jepsen.checkers import locks, semaphores
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import Op
from jepsen.workloads.lock import LockWorkload

LIMIT: Final = 2
"""The number of holders that the clients ask the semaphore to allow."""


class SemaphoreWorkload(LockWorkload):
    """A workload whose processes share a semaphore for two holders, and make fenced writes."""

    client: ClassVar[str] = "semaphore"
    checks: ClassVar[str] = f"tokens rise, and at most {LIMIT} holders at a time can write"

    def judge(self, history: Iterable[Op]) -> Verdict:
        history = list(history)
        verdict = semaphores.judge(history, LIMIT)
        if verdict.valid and verdict.figures["most holders"] < LIMIT:
            verdict.doubt(f"the semaphore never had {LIMIT} holders at once")
        elif verdict.valid and not locks.is_contended(history, LIMIT):
            verdict.doubt("no client asked for the semaphore while it was full: raise --clients")
        return verdict
