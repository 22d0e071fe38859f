"""Transactions that append to lists and read them, to test serializability."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from random import Random
from typing import ClassVar, Final

from jepsen.checkers.transactions import list_append
from jepsen.checkers.transactions.isolation import STRICT
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import OK, Op
from jepsen.workloads.workload import Invocation

KEYS: Final = 4
"""Keys in use at the same time."""
APPENDS: Final = 50
"""Appends to a key before a new one replaces it, because reads return the whole list."""
PARTS_MAX: Final = 4
READ: Final = 50
"""Keys per transaction in the last reads."""


class Append:
    """See `Workload`. The values appended to a key are 1, 2, 3..."""

    client: ClassVar[str] = "append"
    checks: ClassVar[str] = "transactions are isolated, and no append is lost"
    reads_last: ClassVar[bool] = True
    consistency_model = STRICT

    def __init__(self) -> None:
        self._keys = list(range(KEYS))
        self._appended = Counter[int]()
        self._read: dict[int | str, int] = {}
        """The number of keys that each process has read in the last reads."""

    def next(self, process: int, random: Random) -> Invocation:
        return "txn", [self._part(random) for _ in range(random.randint(1, PARTS_MAX))]

    def _part(self, random: Random) -> list[object]:
        place = random.randrange(KEYS)
        key = self._keys[place]
        if random.random() < 0.5:
            return ["r", key, None]
        self._appended[key] += 1
        if self._appended[key] == APPENDS:
            self._keys[place] = max(self._keys) + 1
        return ["append", key, self._appended[key]]

    def last(self, process: int) -> Invocation | None:
        read = self._read.setdefault(process, 0)
        keys = sorted(self._appended)[read : read + READ]
        return ("txn", [["r", key, None] for key in keys]) if keys else None

    def ended(self, op: Op) -> None:
        if op.type == OK and op.process in self._read:
            self._read[op.process] += len(op.value)

    def judge(self, history: Iterable[Op]) -> Verdict:
        return list_append.judge(history, model=self.consistency_model)
