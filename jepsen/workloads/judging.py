"""The verdict of a whole history: the same for live runs, simulated ones and files."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Final, Protocol

from jepsen.checkers import availability, crashes
from jepsen.checkers.coverage import Coverage
from jepsen.checkers.verdict import Verdict, merged
from jepsen.histories.operation import Op

UNDECIDED: Final = "the workload's checker cannot decide: see its figures"


class Judge(Protocol):
    """The part of a `Workload` that checks a history."""

    def judge(self, history: Iterable[Op]) -> Verdict: ...


def judge(
    history: Iterable[Op], workload: Judge, model: str | None = None, *, recovers: bool = True
) -> Verdict:
    """Check the workload's guarantees, the recovery after the heal, and crashes of nodes. Say what
    was checked, and how much.

    `model` replaces the workload's `consistency_model`. Not `recovers`: the history may end during
    a fault, as those of other programs do.
    """
    if model is not None and hasattr(workload, "consistency_model"):
        workload.consistency_model = model
    promises, coverage = workload.judge(history), Coverage()
    if recovers:
        recovery = availability.judge(coverage.count(history))
    else:
        deque(coverage.count(history), maxlen=0)
        recovery = availability.judge(())
    verdict = merged([promises, recovery, crashes.judge(coverage.faults)])
    checks = getattr(workload, "checks", None)
    said = {"checked": checks or f"the rules of {type(workload).__name__}"}
    verdict.figures = said | {"succeeded": coverage.figures()} | verdict.figures
    reads_last = getattr(workload, "reads_last", False)
    for gap in coverage.gaps(needs_both=checks is not None, reads_last=reads_last):
        verdict.doubt(gap)
    if verdict.valid is None and not verdict.doubts():
        verdict.doubt(UNDECIDED)
    return verdict
