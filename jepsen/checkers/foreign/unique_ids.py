"""Checks that no two `generate` operations return the same id."""

from collections.abc import Iterable
from typing import Any, Final

from jepsen.checkers.verdict import EXAMPLES_MAX, Verdict
from jepsen.histories.operation import OK, Op, named, spans

ANOMALY: Final = "duplicate-id"


def judge(history: Iterable[Op]) -> Verdict:
    """Check that all generated ids differ. With fewer than two ids the verdict is unknown."""
    first: dict[Any, Op] = {}
    wrong: list[str] = []
    count = 0
    for _, _, _, invoke, end in spans(history):
        if invoke.f == "generate" and end and end.type == OK:
            id_ = (repr(end.value),) if isinstance(end.value, list | dict) else end.value
            if id_ not in first:
                first[id_] = invoke
            elif (count := count + 1) <= EXAMPLES_MAX:
                wrong.append(f"{named(invoke)} returned {end.value!r}, as did {named(first[id_])}")
    figures = {"ids": len(first), "anomalies": {ANOMALY: count} if count else {}}
    valid = not wrong if len(first) + count > 1 else None
    return Verdict(valid, {ANOMALY: wrong} if wrong else {}, figures)
