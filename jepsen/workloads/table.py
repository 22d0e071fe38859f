"""Values of keys are written to a compacted topic, deleted, and read."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random
from typing import ClassVar, Final

from jepsen.checkers import tables
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import OK, Op
from jepsen.workloads.workload import Invocation

KEYS: Final = 200
"""Some are written all the time, most seldom: compactions find old values and new ones."""
READ: Final = 0.05
DELETED: Final = 0.2
"""The probabilities of these operations."""


class Table:
    """See `Workload`. Values are 1, 2, 3..."""

    client: ClassVar[str] = "table"
    checks: ClassVar[str] = "reads have the latest record of each key, at its offset"
    reads_last: ClassVar[bool] = True

    def __init__(self) -> None:
        self._written = 0
        self._read: set[int | str] = set()
        """Processes that have completed a read."""

    def next(self, process: int, random: Random) -> Invocation:
        draw = random.random()
        if draw < READ:
            return "read", None
        self._written += 1
        value = None if draw < READ + DELETED else self._written
        return "write", [int(KEYS ** random.random()) - 1, value]

    def last(self, process: int) -> Invocation | None:
        return None if process in self._read else ("read", None)

    def ended(self, op: Op) -> None:
        if op.type == OK and op.f == "read":
            self._read.add(op.process)

    def judge(self, history: Iterable[Op]) -> Verdict:
        return tables.judge(history)
