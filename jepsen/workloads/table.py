"""Values of keys are written to a compacted topic, deleted, and read."""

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
"""The workload writes this many different record keys to its compacted topic. A few are written all
the time and most seldom, so compaction meets both old and new values."""
READ: Final = 0.05
DELETED: Final = 0.2
"""An operation is a read with the probability READ, and writes a tombstone with the probability
DELETED."""


class TableWorkload(OneLastRead):
    """A workload that writes and deletes keys of a compacted topic, and reads the whole topic."""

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
