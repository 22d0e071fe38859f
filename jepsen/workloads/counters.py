"""A counter that clients add to and read, and a generator of unique ids."""

from collections.abc import Iterable
from random import Random
from typing import ClassVar, Final

from jepsen.checkers.expectations import Expects
from jepsen.checkers.foreign import counter, unique_ids
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import Op
from jepsen.workloads.bases import OneLastRead
from jepsen.workloads.workload import Invocation

ADDED_MAX: Final = 5


class CounterWorkload(OneLastRead):
    """A workload that adds to one counter and reads it, and checks that each read is a possible
    sum."""

    client: ClassVar[str] = "counter"
    checks: ClassVar[str] = "each read is within the bounds of the additions"
    expects = Expects(writes=["add"], reads=["read"])

    def next(self, process: int, random: Random) -> Invocation:
        return ("read", None) if random.random() < 0.5 else ("add", random.randint(1, ADDED_MAX))

    def next_read(self, process: int, random: Random) -> Invocation:
        return "read", None

    def judge(self, history: Iterable[Op]) -> Verdict:
        return counter.judge(history)


class UniqueIds:
    """A workload that generates ids, and checks that none is given out twice."""

    client: ClassVar[str] = "unique-ids"
    checks: ClassVar[str] = "no id is generated twice"
    expects = Expects(writes=["generate"])

    def next(self, process: int, random: Random) -> Invocation:
        return "generate", None

    def last(self, process: int) -> Invocation | None:
        """Return None, since this workload has no final reads."""

    def ended(self, op: Op) -> None:
        """Do nothing, since the next operations do not depend on outcomes."""

    def judge(self, history: Iterable[Op]) -> Verdict:
        return unique_ids.judge(history)
