"""The figures of the schema registry's checker."""

from jepsen.checkers.schemas import judge
from jepsen.histories.operation import FAIL, INFO, INVOKE, OK, Op


def test_the_figures_count_acknowledged_requests_also_if_repeated_or_lost():
    calls = [
        ("register", ["a", 1], OK, ["a", 1, 1, 1]),
        ("register", ["a", 1], OK, ["a", 1, 1, 1]),
        ("register", ["a", 2], OK, ["a", 2, 2, 2]),
        ("register", ["a", 3], FAIL, None),
        ("register", ["a", 4], INFO, None),
        ("register", ["short-1", -1], OK, ["short-1", -1, 3, 1]),
        ("delete", "short-1", FAIL, None),
        ("delete", "short-1", OK, None),
        ("delete", "short-2", INFO, None),
        ("read", ["a", None], OK, ["a", [[1, 1, 1]]]),
    ]
    history = []
    for process, (f, request, outcome, result) in enumerate(calls):
        history.append(Op(INVOKE, process, f, request, len(history)))
        history.append(Op(outcome, process, f, result or request, len(history)))
    figures = judge(history).figures
    assert figures == {"registered": 4, "deleted": 1, "anomalies": {"lost-schema": 1}}
