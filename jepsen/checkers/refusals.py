"""Finds kinds of operations that used to succeed, but keep failing until the history ends although
no fault is active.

The checker `availability` does this for plain writes, key by key. This module covers the rest:
reads, conditional writes such as compare-and-set, and the operations of workloads that do not
declare which ones are writes.
"""

from collections.abc import Iterable
from typing import Final

from jepsen.checkers.availability import SECOND, STUCK_S, last_error
from jepsen.checkers.expectations import UNDECLARED, Expects
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import HEAL, INVOKE, NEMESIS, OK, RUN, Op, named

ATTEMPTS_MIN: Final = 3
"""A kind of operation must fail at least this many times in a row to count as stuck. Fewer failures
may be chance, however long the time between them."""


class Refusals:
    """Finds kinds of operations, such as `read`, that keep failing although no fault is active.

    It counts each kind's failures since its last success and the last heal.
    """

    def __init__(self, expects: Expects) -> None:
        self._expects = expects
        self._is_calm = True
        self._succeeded: dict[str, Op] = {}
        self._failing: dict[str, tuple[int, int, Op]] = {}
        """For each failing kind: when its failures began, their count, and the last one."""
        self._last: dict[int | str, Op] = {}
        """Each process's latest invocation or completion since the last heal."""

    def read(self, history: Iterable[Op]) -> None:
        """Track the successes and failures of each kind of operation in the next part of a
        history."""
        for op in history:
            if op.process == NEMESIS:
                if op.f != RUN and not (self._is_calm and op.f == HEAL):
                    self._is_calm = op.f == HEAL and op.value is not None
                    self._failing.clear()
                    self._last.clear()
                continue
            if op.type == OK:
                self._succeeded[op.f] = op
                self._failing.pop(op.f, None)
            elif op.type != INVOKE and self._is_calm:
                invoked = self._last.get(op.process, op).time
                since, count, _ = self._failing.get(op.f, (invoked, 0, op))
                self._failing[op.f] = since, count + 1, op
            self._last[op.process] = op

    def add_to(self, verdict: Verdict) -> None:
        """Add the anomaly `stuck` to the verdict for each kind of operation that keeps failing
        while no fault is active.

        If the workload has not declared which operations must succeed, and other kinds still
        succeed, the failures may be legitimate. The verdict then only becomes unknown.
        """
        if "stuck" in verdict.anomalies:
            return
        expects = self._expects
        served = max((op.time for op in self._succeeded.values()), default=None)
        for f, (since, count, last) in self._failing.items():
            seconds = (last.time - since) / SECOND
            if served is None or seconds < STUCK_S or count < ATTEMPTS_MIN or self._is_kept(f):
                continue
            said = f"no {f} succeeded in {seconds:.0f} s of attempts without a fault"
            is_promised = f in self._succeeded and (f in expects.writes or f in expects.reads)
            if is_promised or last.time - served >= STUCK_S * SECOND:
                verdict.valid = False
                verdict.anomalies.setdefault("stuck", []).append(
                    f"{said}; the last was {named(last)}{last_error(last.error)}"
                )
            elif expects is UNDECLARED and f in self._succeeded:
                verdict.doubt(said)

    def _is_kept(self, f: str) -> bool:
        """Return whether failures of the conditional operation `f`, such as a lock's `acquire`, are
        to be expected: the last client to succeed at it has done nothing since, so it may still
        hold the lock."""
        won = self._succeeded.get(f)
        return (
            f in self._expects.conditional
            and won is not None
            and self._last.get(won.process) is won
        )
