"""Elements are added to a set, and all elements are read."""

from collections.abc import Iterable
from random import Random
from typing import ClassVar

from jepsen.checkers import sets
from jepsen.checkers.expectations import Expects
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import Op
from jepsen.workloads.bases import OneLastRead
from jepsen.workloads.workload import Invocation


class SetWorkload(OneLastRead):
    """A workload that adds the elements 1, 2, 3 and so on to a set, and reads the whole set."""

    client: ClassVar[str] = "set"
    checks: ClassVar[str] = "no element is lost, and reads are linearizable"
    expects = Expects(writes=["add"], reads=["read"])

    def __init__(self) -> None:
        super().__init__()
        self._added = 0

    def next(self, process: int, random: Random) -> Invocation:
        if random.random() < 0.3:
            return "read", None
        self._added += 1
        return "add", self._added

    def next_read(self, process: int, random: Random) -> Invocation:
        return "read", None

    def judge(self, history: Iterable[Op]) -> Verdict:
        return sets.judge(history, linearizable=True)
