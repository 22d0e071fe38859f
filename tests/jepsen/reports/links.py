"""What a report needs of each anomaly."""

from collections.abc import Sequence

from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import NEMESIS, Op
from jepsen.reports import moments
from jepsen.reports.glossary import MEANINGS


def assert_linked(verdict: Verdict, history: Sequence[Op]) -> None:
    """Each name has a meaning, and each example a time and a process that the history has."""
    examples = [(name, each) for name, some in verdict.anomalies.items() for each in some]
    lines = moments.located(history, [x for _, each in examples for x in moments.of(each)])
    for name, example in examples:
        found = moments.of(example)
        assert name in MEANINGS
        assert found, example
        assert all(each in lines for each in found), example
        process = NEMESIS if name == "ended" else found[0].process
        assert str(lines[found[0]].op.process) == process, example
