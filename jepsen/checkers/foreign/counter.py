"""Checks a counter that starts at 0. Clients `add` numbers, also negative ones, and `read` the sum.

A read must contain the additions that were acknowledged before it began. It may contain any other
that began before it completed, and did not fail. So it has a lower and an upper bound.

Reads that return less than the same process's last one, before any negative addition has begun, are
only counted. Jepsen allows them, and a correct quorum read can miss an unacknowledged addition.
"""

from collections.abc import Iterable
from typing import Final

from jepsen.checkers.verdict import EXAMPLES_MAX, Verdict
from jepsen.histories.operation import FAIL, INVOKE, NEMESIS, OK, Op, spans

ANOMALY: Final = "counter-out-of-bounds"
WENT_BACK: Final = "reads that went back"


def judge(history: Iterable[Op]) -> Verdict:
    """Check that every read of a counter lies within the bounds that the additions allow. The
    history is iterated twice. Raises ValueError if it has operations other than `add` and
    `read`."""
    failed = {number for number, _, _, _, end in spans(history) if end and end.type == FAIL}
    begun, done = [0, 0], [0, 0]
    """`begun` sums the additions that were invoked so far and do not fail, and `done` those that
    were acknowledged. Each has one sum of the positive amounts, and one of the negative ones."""
    running: dict[int | str, tuple[Op, int, int]] = {}
    last_read: dict[int | str, int] = {}
    wrong: list[str] = []
    number = reads = count = went_back = 0
    for op in history:
        if op.process == NEMESIS:
            continue
        if op.type == INVOKE:
            if op.f not in ("add", "read"):
                raise ValueError(f"a counter has the operations add and read, not {op.f}")
            running[op.process] = op, done[0], done[1]
            if op.f == "add" and number not in failed:
                begun[op.value < 0] += op.value
            number += 1
            continue
        invoke, up, down = running.pop(op.process)
        if op.type == OK and invoke.f == "add":
            done[invoke.value < 0] += invoke.value
        elif op.type == OK:
            reads += 1
            # The lowest possible sum has the increments acknowledged before the read began, and
            # every decrement begun by its end. The highest is the mirror image.
            low, high = up + begun[1], down + begun[0]
            if not begun[1]:
                went_back += (op.value or 0) < last_read.get(op.process, 0)
                last_read[op.process] = op.value or 0
            if not low <= (op.value or 0) <= high and (count := count + 1) <= EXAMPLES_MAX:
                who = f"process {op.process}'s read at {invoke.time / 1e9:.6f} s"
                wrong.append(f"{who} returned {op.value}, but the counter was {low} to {high}")
    figures = {"reads": reads, "anomalies": {ANOMALY: count} if count else {}}
    if went_back:
        figures[WENT_BACK] = went_back
    return Verdict(not wrong if reads else None, {ANOMALY: wrong} if wrong else {}, figures)
