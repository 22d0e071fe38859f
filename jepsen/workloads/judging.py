"""The verdict of a whole history: the same for live runs, simulated ones and files."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from jepsen.checkers import availability, crashes
from jepsen.checkers.coverage import Coverage
from jepsen.checkers.verdict import Verdict, merged
from jepsen.histories.operation import Op
from jepsen.workloads.workload import Workload

UNDECIDED: Final = "the workload's checker cannot decide: see its figures"


def judge(history: Iterable[Op], workload: Workload) -> Verdict:
    """Check the workload's guarantees, the recovery after the heal, and crashes of nodes. Say what
    was checked, and how much."""
    promises, coverage = workload.judge(history), Coverage()
    recovery = availability.judge(coverage.count(history))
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
