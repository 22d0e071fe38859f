"""Members of a consumer group commit and fetch offsets.

No records are sent or polled: committed offsets do not depend on them.
"""

from collections import Counter
from collections.abc import Iterable
from random import Random
from typing import ClassVar, Final

from jepsen.checkers import offsets
from jepsen.checkers.expectations import Expects, first_item
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import FAIL, OK, Op
from jepsen.workloads.queue import KEYS
from jepsen.workloads.workload import Invocation

LEFT: Final = 0.004
"""The probability that a member's next operation is to leave the group. Members also vanish when
their client is replaced."""


class OffsetsWorkload:
    """A workload in which the members of a consumer group commit and fetch offsets. The offsets
    committed for each partition are 1, 2, 3 and so on."""

    client: ClassVar[str] = "offsets"
    checks: ClassVar[str] = "commits are not lost, and only members of the group commit"
    reads_last: ClassVar[bool] = True
    expects = Expects(writes=["commit"], reads=["fetch"], setup=["join"], keys_of=first_item)

    def __init__(self) -> None:
        self._committed = Counter[int]()
        self._held: dict[int | str, list[int]] = {}
        """The partitions that the consumer group has assigned to each process. A process whose
        commit has failed is removed, so that it joins the group again."""
        self._read: set[int | str] = set()
        """The processes that have completed their final reads, which follow the last heal."""

    def next(self, process: int, random: Random) -> Invocation:
        if process not in self._held:
            return "join", None
        draw = random.random()
        if draw < LEFT:
            return "leave", None
        held = self._held[process]
        if draw < 0.3 or not held:
            return "fetch", list(KEYS)
        key = random.choice(held)
        self._committed[key] += 1
        return "late" if draw < 0.35 else "commit", [key, self._committed[key]]

    def last(self, process: int) -> Invocation | None:
        return None if process in self._read else ("fetch", list(KEYS))

    def ended(self, op: Op) -> None:
        if op.type == OK and op.f == "join":
            self._held[op.process] = op.value["keys"]
        elif op.f == "leave" or (op.type == FAIL and op.f == "commit"):
            self._held.pop(op.process, None)
        elif op.type == OK and op.f == "fetch":
            self._read.add(op.process)

    def judge(self, history: Iterable[Op]) -> Verdict:
        return offsets.judge(history)
