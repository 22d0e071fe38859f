"""Base classes that several workloads share."""

from collections import Counter
from random import Random
from typing import ClassVar, Final

from jepsen.checkers.transactions.isolation import STRICT
from jepsen.histories.operation import OK, Op
from jepsen.workloads.workload import Invocation

KEYS: Final = 4
"""Transactions choose among this many keys at any time."""
PARTS_MAX: Final = 4
READ: Final = 50
"""At the end of a test, each process reads all keys back, this many in each transaction."""


class OneLastRead:
    """The base of workloads in which each process finishes with one `read` that returns
    everything."""

    reads_last: ClassVar[bool] = True

    def __init__(self) -> None:
        self._read: set[int | str] = set()
        """The processes that have completed a successful `read`, and so need no further final
        read."""

    def last(self, process: int) -> Invocation | None:
        return None if process in self._read else ("read", None)

    def ended(self, op: Op) -> None:
        if op.type == OK and op.f == "read":
            self._read.add(op.process)


class KeyTransactions:
    """The base class of workloads whose transactions each read and write a few keys. After all
    faults have ended, each process reads every key that was written."""

    write: ClassVar[str]
    """The name of a write within a transaction, such as `append` or `w`."""
    writes: ClassVar[int]
    """After this many writes to a key, the workload stops using that key and moves on to a new
    one."""
    consistency_model = STRICT

    def __init__(self) -> None:
        self._keys = list(range(KEYS))
        self._written = Counter[int]()
        self._read: dict[int | str, int] = {}
        """The number of keys that each process has covered so far in the final reads, after the
        last heal."""

    def next(self, process: int, random: Random) -> Invocation:
        return "txn", [self._part(random) for _ in range(random.randint(1, PARTS_MAX))]

    def next_read(self, process: int, random: Random) -> Invocation:
        keys = random.sample(self._keys, random.randint(1, KEYS))
        return "txn", [["r", key, None] for key in keys]

    def _part(self, random: Random) -> list[object]:
        position = random.randrange(KEYS)
        key = self._keys[position]
        if random.random() < 0.5:
            return ["r", key, None]
        self._written[key] += 1
        if self._written[key] == self.writes:
            self._keys[position] = max(self._keys) + 1
        return [self.write, key, self._written[key]]

    def last(self, process: int) -> Invocation | None:
        read = self._read.setdefault(process, 0)
        keys = sorted(self._written)[read : read + READ]
        return ("txn", [["r", key, None] for key in keys]) if keys else None

    def ended(self, op: Op) -> None:
        if op.type == OK and op.process in self._read:
            self._read[op.process] += len(op.value)
