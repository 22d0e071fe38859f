"""The verdict that a checker returns, and how verdicts are combined."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Final

from jepsen.histories.operation import Mention

DOUBTS: Final = "incomplete"
"""Under this key, `Verdict.figures` (a checker's statistics) lists the reasons why a history has
too little information to be called valid."""
EXAMPLES_MAX: Final = 10
"""A verdict keeps this many examples of each anomaly. Further ones are only counted."""
Found = tuple[str, str]
"""A checker reports each anomaly as a pair: its name, and a description that mentions an operation,
such as "process 3's read at 1.5 s"."""
Loss = tuple[Mention, Mention | None]
"""A loss is an acknowledged write that is gone, and a read that lacks it, if one is known."""
LOSSES_MAX: Final = 2000


@dataclass(slots=True)
class Verdict:
    """A checker's result. `valid` is None if the history has too little information."""

    valid: bool | None
    anomalies: dict[str, list[Any]] = field(default_factory=dict)
    """Examples (descriptions or JSON values) of each anomaly, by its name in Jepsen."""
    figures: dict[str, Any] = field(default_factory=dict)
    """Counts and measurements for the report."""
    losses: list[Loss] = field(default_factory=list)
    """Lost acknowledged writes. The report explains them, and marks them in its plots."""

    def lose(self, losses: Iterable[Loss]) -> None:
        """Store the lost writes in `losses`. If there are more than LOSSES_MAX, keep only an evenly
        spaced selection, with the first and the last one, whose times the report states."""
        found = list(losses)
        if len(found) > LOSSES_MAX:
            found.sort(key=lambda loss: loss[0][2])
            found = [found[n * (len(found) - 1) // (LOSSES_MAX - 1)] for n in range(LOSSES_MAX)]
        self.losses = found

    def allow(self, names: Iterable[str]) -> None:
        """Stop treating the anomalies with these names as errors, because the system under test
        does not promise to avoid them. Their examples are dropped, and their counts move to
        `figures["allowed"]`."""
        counted = self.figures["anomalies"]
        allowed = {name: counted.pop(name) for name in names if name in counted}
        for name in allowed:
            self.anomalies.pop(name, None)
        if allowed:
            self.figures["allowed"] = self.figures.get("allowed", {}) | allowed

    def doubt(self, reason: str) -> None:
        """Record why the history has too little information. A valid verdict becomes unknown."""
        if self.valid:
            self.valid = None
        self.figures[DOUBTS] = "; ".join(dict.fromkeys([*self.doubts(), reason]))

    def doubts(self) -> list[str]:
        """Return the reasons that were passed to `doubt`."""
        return str(self.figures[DOUBTS]).split("; ") if DOUBTS in self.figures else []

    def counts(self) -> dict[str, int]:
        """Return how often each anomaly occurred."""
        examples = {name: len(found) for name, found in self.anomalies.items()}
        counted: dict[str, int] = self.figures.get("anomalies", {})
        return examples | counted


def collected(found: Iterable[Found]) -> tuple[dict[str, list[Any]], dict[str, int]]:
    """Return the first examples of each anomaly, and the total count of each."""
    examples: dict[str, list[Any]] = {}
    counts = Counter[str]()
    for name, sentence in found:
        counts[name] += 1
        if counts[name] <= EXAMPLES_MAX:
            examples.setdefault(name, []).append(sentence)
    return examples, dict(counts)


def worst(verdicts: Iterable[Verdict]) -> bool | None:
    """Return False if any verdict is invalid, else None if any is unknown, else True."""
    found = {verdict.valid for verdict in verdicts}
    return next((valid for valid in (False, None) if valid in found), True)


def merged(verdicts: Iterable[Verdict]) -> Verdict:
    """Combine the verdicts of several checkers on the same history."""
    verdicts = list(verdicts)
    whole = Verdict(worst(verdicts))
    for verdict in verdicts:
        whole.anomalies |= verdict.anomalies
        whole.figures |= verdict.figures
        whole.losses += verdict.losses
    return whole
