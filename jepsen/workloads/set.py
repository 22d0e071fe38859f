"""Elements are added to a set, and all elements are read."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random
from typing import ClassVar

from jepsen.checkers import sets
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import OK, Op
from jepsen.workloads.workload import Invocation


class Set:
    """See `Workload`. Elements are 1, 2, 3..."""

    client: ClassVar[str] = "set"
    checks: ClassVar[str] = "no element is lost, and reads are linearizable"
    reads_last: ClassVar[bool] = True

    def __init__(self) -> None:
        self._added = 0
        self._read: set[int | str] = set()
        """Processes that have completed their last read."""

    def next(self, process: int, random: Random) -> Invocation:
        if random.random() < 0.3:
            return "read", None
        self._added += 1
        return "add", self._added

    def last(self, process: int) -> Invocation | None:
        return None if process in self._read else ("read", None)

    def ended(self, op: Op) -> None:
        if op.type == OK and op.f == "read":
            self._read.add(op.process)

    def judge(self, history: Iterable[Op]) -> Verdict:
        return sets.judge(history, linearizable=True)
