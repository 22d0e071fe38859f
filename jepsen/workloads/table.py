"""Values of keys are written to a compacted topic, deleted, and read."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random
from typing import ClassVar, Final

from jepsen.checkers import tables
from jepsen.checkers.expectations import Expects, first_item
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import Op
from jepsen.workloads.bases import OneLastRead
from jepsen.workloads.workload import Invocation

KEYS: Final = 200
"""Some are written all the time, most seldom: compactions find old values and new ones."""
READ: Final = 0.05
DELETED: Final = 0.2
"""The probabilities of these operations."""


class TableWorkload(OneLastRead):
    """See `Workload`. Values are 1, 2, 3..."""

    client: ClassVar[str] = "table"
    checks: ClassVar[str] = "reads have the latest record of each key, at its offset"
    expects = Expects(writes=["write"], reads=["read"], keys_of=first_item)

    def __init__(self) -> None:
        super().__init__()
        self._written = 0

    def next(self, process: int, random: Random) -> Invocation:
        draw = random.random()
        if draw < READ:
            return "read", None
        self._written += 1
        value = None if draw < READ + DELETED else self._written
        return "write", [int(KEYS ** random.random()) - 1, value]

    def judge(self, history: Iterable[Op]) -> Verdict:
        return tables.judge(history)
