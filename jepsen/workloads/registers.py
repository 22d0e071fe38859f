"""Transactions that write registers and read them: Elle's rw-register, and Jepsen's long fork."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from random import Random
from typing import ClassVar, Final

from jepsen.checkers.transactions import long_fork, registers
from jepsen.checkers.transactions.isolation import STRICT
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import OK, Op
from jepsen.workloads.workload import Invocation

KEYS: Final = 4
"""Keys in use at the same time."""
WRITES: Final = 16
"""Writes of a key before a new one replaces it: only the first value has a certain place."""
PARTS_MAX: Final = 4
GROUP: Final = 3
"""Keys that `long-fork` reads together."""
READ: Final = 50
"""Keys per transaction in the last reads."""


class RwRegister:
    """See `Workload`. The values written to a key are 1, 2, 3..."""

    client: ClassVar[str] = "rw-register"
    checks: ClassVar[str] = "transactions are isolated, as far as the order of writes is known"
    consistency_model = STRICT

    def __init__(self) -> None:
        self._keys = list(range(KEYS))
        self._written = Counter[int]()
        self._read: dict[int | str, int] = {}
        """The number of keys that each process has read in the last reads."""

    def next(self, process: int, random: Random) -> Invocation:
        return "txn", [self._part(random) for _ in range(random.randint(1, PARTS_MAX))]

    def _part(self, random: Random) -> list[object]:
        place = random.randrange(KEYS)
        key = self._keys[place]
        if random.random() < 0.5:
            return ["r", key, None]
        self._written[key] += 1
        if self._written[key] == WRITES:
            self._keys[place] = max(self._keys) + 1
        return ["w", key, self._written[key]]

    def last(self, process: int) -> Invocation | None:
        read = self._read.setdefault(process, 0)
        keys = sorted(self._written)[read : read + READ]
        return ("txn", [["r", key, None] for key in keys]) if keys else None

    def ended(self, op: Op) -> None:
        if op.type == OK and op.process in self._read:
            self._read[op.process] += len(op.value)

    def judge(self, history: Iterable[Op]) -> Verdict:
        return registers.judge(history, model=self.consistency_model)


class LongFork:
    """See `Workload`. Each key is written once, while others read its group in any order."""

    client: ClassVar[str] = "rw-register"
    checks: ClassVar[str] = "reads agree on the order of writes"
    consistency_model = STRICT

    def __init__(self) -> None:
        self._key = -1
        """The last one that was written."""

    def next(self, process: int, random: Random) -> Invocation:
        if random.random() < 0.4:
            self._key += 1
            return "txn", [["w", self._key, 1]]
        first = max(0, self._key) // GROUP * GROUP
        return "txn", [
            ["r", key, None] for key in random.sample(range(first, first + GROUP), GROUP)
        ]

    def last(self, process: int) -> Invocation | None:
        """No last reads: only reads during the writes can disagree."""

    def ended(self, op: Op) -> None:
        """The operations do not depend on outcomes."""

    def judge(self, history: Iterable[Op]) -> Verdict:
        return long_fork.judge(history, model=self.consistency_model)
