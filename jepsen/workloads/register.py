"""Registers with reads, writes and compare-and-set."""

from collections.abc import Iterable
from random import Random
from typing import ClassVar, Final

from jepsen.checkers import linearizability, models
from jepsen.checkers.expectations import Expects, first_item
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import FAIL, Op
from jepsen.workloads.bases import ReadsAll
from jepsen.workloads.workload import Invocation

KEYS: Final = 3
"""Operations choose among this many keys at any time."""
CALLS: Final = 100
"""After about this many operations, a key is replaced, because long histories are slow to check."""
VALUES: Final = 5
TURNS: Final = 0.05
"""The probability that a process switches into or out of a mode in which it only reads.

A process that is waiting for a write would not notice stale reads from a deposed leader. This helps
runs without clients that only read.
"""


class RegisterWorkload(ReadsAll):
    """A workload that reads, writes and compare-and-sets registers, and checks linearizability."""

    client: ClassVar[str] = "register"
    checks: ClassVar[str] = "each key is linearizable"
    expects = Expects(
        writes=["write", "cas"], reads=["read"], conditional=["cas"], keys_of=first_item
    )

    def __init__(self) -> None:
        super().__init__()
        self._calls = 0
        self._written: set[int] = set()
        self._readers: set[int] = set()

    def next(self, process: int, random: Random) -> Invocation:
        key = self._key(random)
        if random.random() < TURNS:
            self._readers ^= {process}
        f = random.choice(("read", "read", "write", "cas"))
        if f == "read" or process in self._readers:
            return "read", [key, None]
        if f == "write":
            self._written.add(key)
            return f, [key, random.randrange(VALUES)]
        return f, [key, [random.randrange(VALUES), random.randrange(VALUES)]]

    def next_read(self, process: int, random: Random) -> Invocation:
        return "read", [self._key(random), None]

    def _key(self, random: Random) -> int:
        return self._calls // (KEYS * CALLS) * KEYS + random.randrange(KEYS)

    def final_reads(self) -> list[Invocation]:
        keys = sorted(self._written) if self._calls else []  # Otherwise all writes have failed.
        return [("read", [key, None]) for key in keys]

    def ended(self, op: Op) -> None:
        """Count a completed operation toward the limit after which its key is replaced by a new
        one. Failed operations do not count, so that keys stay in use while the system is down."""
        super().ended(op)
        self._calls += op.type != FAIL

    def judge(self, history: Iterable[Op]) -> Verdict:
        return linearizability.judge(history, models.REGISTER, keyed=True)
