"""Processes compete for one lock. The holder uses it several times, and releases it."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random
from typing import ClassVar, Final

from jepsen.checkers import locks
from jepsen.checkers.expectations import Expects
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import OK, Op
from jepsen.workloads.workload import Invocation

KEPT: Final = 0.85
"""The probability that the process that holds the lock keeps it for one more operation, instead of
releasing it."""
LEASE_S_MIN: Final = 0.5
"""The checker assumes that a lease lasts at least this many seconds on every system."""


class LockWorkload:
    """A workload whose processes compete for one lock. It has a lease, so a paused holder loses
    it."""

    client: ClassVar[str] = "lock"
    checks: ClassVar[str] = "tokens rise, and none is used after a higher one"
    expects = Expects(writes=["acquire"], reads=["use"], conditional=["acquire", "use"])

    def __init__(self) -> None:
        self._holders: set[int | str] = set()

    def next(self, process: int, random: Random) -> Invocation:
        if process not in self._holders:
            return "acquire", None
        return ("use" if random.random() < KEPT else "release"), None

    def last(self, process: int) -> Invocation | None:
        """Return None, since this workload has no final reads."""

    def ended(self, op: Op) -> None:
        if op.type == OK and op.f == "acquire":
            self._holders.add(op.process)
        elif op.type != OK or op.f == "release":
            self._holders.discard(op.process)

    def judge(self, history: Iterable[Op]) -> Verdict:
        history = list(history)
        verdict = locks.judge(history, expires=True, lease_s=LEASE_S_MIN)
        if verdict.valid and not locks.is_contended(history):
            verdict.doubt("no client asked for the lock while another held it: raise --clients")
        elif verdict.valid and verdict.figures["acquired"] == 1:
            verdict.doubt("the lock was granted only once")
        return verdict
