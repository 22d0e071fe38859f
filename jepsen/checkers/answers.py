"""Checks that the result of each successful operation answers its request.

The other checkers mostly read results alone. They would not notice a transaction that lacks one of
its reads, or a read that returns another key than the one that was asked for.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from jepsen.checkers.verdict import EXAMPLES_MAX, Verdict
from jepsen.histories.operation import INVOKE, OK, Op, named

ANOMALY: Final = "wrong-answer"
GARBLED: Final = "got a garbled value"
"""A client's error begins with this if it cannot decode what the system returned."""
SHOWN_MAX: Final = 200
"""An anomaly's description shows at most this many characters of a value."""

Answers = Callable[[Any, Any], bool]
"""Whether a result (second argument) answers a request. Both are as read from JSON."""


def shown(value: Any) -> str:
    """Format a value for an anomaly's description, truncated to SHOWN_MAX characters."""
    text = repr(value)
    return text if len(text) <= SHOWN_MAX else f"{text[:SHOWN_MAX]}..."


class Requests:
    """Compares the result of each successful operation with its invocation."""

    def __init__(self, answers: Mapping[str, Answers]) -> None:
        """`answers` maps an operation's name to a predicate that says whether a result matches its
        request. Operations without a predicate are not checked."""
        self._answers = answers
        self._asked: dict[int | str, Any] = {}
        self._wrong: list[str] = []
        self.count = 0
        """Successful operations whose result does not match their request, such as a read that
        returns another key."""

    def read(self, history: Iterable[Op]) -> None:
        """Check the next lines of the history. A request or result of None is not compared."""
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
        """Make the verdict invalid, with examples, if any result did not answer its request."""
        if self.count:
            verdict.valid, verdict.anomalies[ANOMALY] = False, self._wrong
            counted = verdict.figures.get("anomalies", {})
            verdict.figures["anomalies"] = counted | {ANOMALY: self.count}
