"""Checks that the result of each successful operation answers its request.

The other checkers mostly read results alone. They would not notice a transaction that lacks one of
its reads, or a read that returns another key than the one that was asked for.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from jepsen.checkers.verdict import EXAMPLES_MAX, Verdict
from jepsen.histories.operation import INVOKE, OK, Op, named

ANOMALY: Final = "wrong-answer"
GARBLED: Final = "got a garbled value"
"""The beginning of the error of a client that cannot decode what the system has returned."""
SHOWN_MAX: Final = 200
"""Characters of a value in a sentence."""

Answers = Callable[[Any, Any], bool]
"""Whether a result, the second argument, answers a request. Both are as they are read from JSON."""


def shown(value: Any) -> str:
    """A value in a sentence."""
    text = repr(value)
    return text if len(text) <= SHOWN_MAX else f"{text[:SHOWN_MAX]}..."


class Requests:
    """Compares the operations that `read` gets with their invocations."""

    def __init__(self, answers: Mapping[str, Answers]) -> None:
        """`answers` is by the name of an operation. Operations without one are not compared."""
        self._answers = answers
        self._asked: dict[int | str, Any] = {}
        self._wrong: list[str] = []
        self.count = 0
        """The number of wrong answers."""

    def read(self, history: Iterable[Op]) -> None:
        """Check the next lines. Other programs may leave out either value."""
        answers, asked = self._answers, self._asked
        for op in history:
            if op.type == INVOKE:
                asked[op.process] = op.value
            elif op.type == OK and op.f in answers:
                request = asked.get(op.process)
                if request is None or op.value is None or answers[op.f](request, op.value):
                    continue
                self._add(op, f"was asked for {shown(request)}, and returned {shown(op.value)}")
            elif isinstance(op.error, str) and op.error.startswith(GARBLED):
                self._add(op, op.error)

    def _add(self, op: Op, said: str) -> None:
        self.count += 1
        if self.count <= EXAMPLES_MAX:
            self._wrong.append(f"{named(op)} {said}")

    def add_to(self, verdict: Verdict) -> None:
        """Make the verdict invalid if a result was no answer."""
        if self.count:
            verdict.valid, verdict.anomalies[ANOMALY] = False, self._wrong
            counted = verdict.figures.get("anomalies", {})
            verdict.figures["anomalies"] = counted | {ANOMALY: self.count}
