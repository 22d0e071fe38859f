"""Registers with reads, writes and compare-and-set."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random
from typing import ClassVar, Final

from jepsen.checkers import linearizability, models
from jepsen.checkers.expectations import Expects, first_item
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import FAIL, Op
from jepsen.workloads.workload import Invocation

KEYS: Final = 3
"""Keys in use at the same time."""
CALLS: Final = 100
"""Operations on a key before a new one replaces it, because long histories are slow to check."""
VALUES: Final = 5
TURNS: Final = 0.05
"""The probability that a process starts or stops to only read. A process that waits for a write
would not notice stale reads from a deposed leader."""


class RegisterWorkload:
    """See `Workload`."""

    client: ClassVar[str] = "register"
    checks: ClassVar[str] = "each key is linearizable"
    expects = Expects(
        writes=["write", "cas"], reads=["read"], conditional=["cas"], keys_of=first_item
    )

    def __init__(self) -> None:
        self._calls = 0
        self._readers: set[int] = set()

    def next(self, process: int, random: Random) -> Invocation:
        key = self._calls // (KEYS * CALLS) * KEYS + random.randrange(KEYS)
        if random.random() < TURNS:
            self._readers ^= {process}
        f = random.choice(("read", "read", "write", "cas"))
        if f == "read" or process in self._readers:
            return "read", [key, None]
        if f == "write":
            return f, [key, random.randrange(VALUES)]
        return f, [key, [random.randrange(VALUES), random.randrange(VALUES)]]

    def last(self, process: int) -> Invocation | None:
        """No last reads: every read has all the information."""

    def ended(self, op: Op) -> None:
        """Failed operations do not count, so keys stay in use while the system is down."""
        self._calls += op.type != FAIL

    def judge(self, history: Iterable[Op]) -> Verdict:
        return linearizability.judge(history, models.REGISTER, keyed=True)
