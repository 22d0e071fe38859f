"""Members of a consumer group copy records from one topic to another."""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import replace
from random import Random
from typing import Any, ClassVar, Final

from jepsen.checkers import copies
from jepsen.checkers.expectations import Expects
from jepsen.checkers.logs import polled
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import OK, Op
from jepsen.workloads.queue import IDLE_POLLS_MAX, MOVED, QueueWorkload
from jepsen.workloads.workload import Invocation

SOURCES: Final = (0, 1)
"""The keys of the source topic's two partitions. Their records are copied to keys 2 and 3, the
partitions of the target topic."""


class CopyWorkload(QueueWorkload):
    """A workload whose processes produce to one topic, and copy it to another as a consumer group.

    They commit their offsets after copying, so a record may be copied twice.
    """

    client = "group"
    checks = "records are copied in order, and twice only if they were polled twice"
    keys = (0, 1, 2, 3)
    once: ClassVar[bool] = False

    @property
    def expects(self) -> Expects:
        needs = {"no record was copied": lambda op: op.f == "copy" and any(polled(op.value))}
        return replace(super().expects, keys=SOURCES, needs=needs)

    def __init__(self) -> None:
        super().__init__()
        self._members: set[int] = set()
        self._copied: defaultdict[int, int] = defaultdict(int)
        """For each partition of the source topic, the offset of the next record that has to be
        copied to the target topic."""
        self._expected: set[tuple[int, int]] = set()
        """The records that must appear in the target topic, because their originals were
        acknowledged in the source topic. Each is a pair of the target partition's number and the
        value."""
        self._copies: set[tuple[int, int]] = set()
        """The records that are known to be in the target topic, because their send was acknowledged
        or they were polled. Each is a pair of the partition's number and the value."""

    def next(self, process: int, random: Random) -> Invocation:
        if process not in self._members:
            return self._copy(process)
        draw = random.random()
        if draw < MOVED:
            self._members.remove(process)
            return "assign", []
        if draw < 0.5:
            return self._copy(process)
        key = random.choice(SOURCES)
        return "send", [["send", key, self._new_value(key)]]

    def _copy(self, process: int) -> Invocation:
        if process in self._members:
            return "copy", len(SOURCES)
        self._members.add(process)
        return "subscribe", list(SOURCES)

    def last(self, process: int) -> Invocation | None:
        """Return the next operation of the final phase, or None when it is over: the remaining
        records are copied to the target topic first, and then the final reads follow."""
        left = any(self._copied[key] < self._ends[key] for key in SOURCES)
        if process not in self._read and left and self._idle_polls[process] < IDLE_POLLS_MAX:
            return self._copy(process)
        return super().last(process)

    def ended(self, op: Op) -> None:
        super().ended(op)
        if op.type == OK and op.f in ("send", "copy", "poll"):
            self._follow(op.value)
        if op.type == OK and op.f == "copy":
            for key, records in polled(op.value):
                self._copied[key] = max(self._copied[key], records[-1][0] + 1)

    def _follow(self, parts: list[Any]) -> None:
        found = [(part[1], part[2][1]) for part in parts if part[0] == "send"]
        self._expected.update((key + len(SOURCES), value) for key, value in found if key in SOURCES)
        found += [(key, value) for key, records in polled(parts) for _, value in records]
        self._copies.update(each for each in found if each[0] not in SOURCES)

    def _awaits_more(self) -> bool:
        """Return whether the final reads must continue, because an expected copy of a record has
        not been seen in the target topic. An operation with an unknown outcome may have written it
        there."""
        return not self._expected <= self._copies

    def judge(self, history: Iterable[Op]) -> Verdict:
        return copies.judge(history, len(SOURCES), once=self.once)


class CopyOnce(CopyWorkload):
    """A workload that copies records between topics in transactions, and so must not duplicate
    any."""

    client = "txn"
    checks = "records are copied in order, exactly once"
    once = True
