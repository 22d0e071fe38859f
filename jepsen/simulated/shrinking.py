"""Reduces a failing simulated run to the faults that are necessary for the failure, by rerunning it
with each fault omitted in turn.

`raftlog.testing.shrinking` does the same for the simulation of a single Raft group, which has
thousands of inputs instead of a few faults.
"""

from jepsen.histories.operation import HEAL, NEMESIS
from jepsen.simulated.runner import RunOutcome, simulate


def shrink(outcome: RunOutcome) -> RunOutcome:
    """Rerun a failed simulation with faults left out, and return the outcome with the fewest faults
    that still shows one of its anomalies. This takes at most one simulation per fault, and one
    more."""
    anomalies = outcome.verdict.anomalies.keys()
    needed = tuple(number for number, _ in outcome.plan.steps())
    for left_out in [needed, *([number] for number in reversed(needed))]:
        only = tuple(number for number in needed if number not in left_out)
        shorter = simulate(outcome.plan._replace(only=only))
        if shorter.verdict.anomalies.keys() & anomalies:
            outcome, needed = shorter, only
        if not needed:
            break
    return outcome


def describe_faults(outcome: RunOutcome) -> list[str]:
    """Describe each fault with the affected nodes."""
    begun = [op for op in outcome.history if op.process == NEMESIS and op.f != HEAL]
    met = [op.value for op in begun if op.value is not None]
    steps = sorted((step for _, step in outcome.plan.steps()), key=lambda step: step.at_s)
    return [
        f"{step.at_s:.3f} s, for {step.lasts_s:.3f} s: {step.fault} {whom}"
        for step, whom in zip(steps, met, strict=False)
    ]
