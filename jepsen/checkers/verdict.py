"""The result of a checker."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from math import ceil
from typing import Any, Final

from jepsen.histories.operation import Mention

DOUBTS: Final = "incomplete"
"""The figure that says why a verdict cannot be valid."""
EXAMPLES_MAX: Final = 10
"""Of each anomaly. Further ones are only counted."""
Found = tuple[str, str]
"""The name of an anomaly, and a description that names an operation (`operation.named`)."""
Loss = tuple[Mention, Mention | None]
"""An acknowledged write that is lost, and a read that lacks it, if one can be named."""
LOSSES_MAX: Final = 2000


@dataclass(slots=True)
class Verdict:
    """`valid` is None if the history has too little information."""

    valid: bool | None
    anomalies: dict[str, list[Any]] = field(default_factory=dict)
    """Examples by Jepsen's names: descriptions, or the operations involved, as JSON values."""
    figures: dict[str, Any] = field(default_factory=dict)
    """Counts and measurements, for people."""
    losses: list[Loss] = field(default_factory=list)
    """The writes behind the anomalies of loss, which the report explains and marks in its plots."""

    def lose(self, losses: Iterable[Loss]) -> None:
        """Set `losses`. Of very many, an even sample is kept."""
        found = list(losses)
        self.losses = found[:: ceil(len(found) / LOSSES_MAX) or 1]

    def allow(self, names: Iterable[str]) -> None:
        """Only count these anomalies, as `allowed`: the system does not promise to avoid them."""
        counted = self.figures["anomalies"]
        allowed = {name: counted.pop(name) for name in names if name in counted}
        for name in allowed:
            self.anomalies.pop(name, None)
        if allowed:
            self.figures["allowed"] = self.figures.get("allowed", {}) | allowed

    def doubt(self, reason: str) -> None:
        """The history has too little information: it is unknown, unless it has anomalies."""
        if self.valid:
            self.valid = None
        self.figures[DOUBTS] = "; ".join(dict.fromkeys([*self.doubts(), reason]))

    def doubts(self) -> list[str]:
        """The reasons that `doubt` got."""
        return str(self.figures[DOUBTS]).split("; ") if DOUBTS in self.figures else []

    def counts(self) -> dict[str, int]:
        """The number of occurrences of each anomaly."""
        examples = {name: len(found) for name, found in self.anomalies.items()}
        counted: dict[str, int] = self.figures.get("anomalies", {})
        return examples | counted


def collected(found: Iterable[Found]) -> tuple[dict[str, list[Any]], dict[str, int]]:
    """The first examples of each anomaly, and the number of all."""
    examples: dict[str, list[Any]] = {}
    counts = Counter[str]()
    for name, sentence in found:
        counts[name] += 1
        if counts[name] <= EXAMPLES_MAX:
            examples.setdefault(name, []).append(sentence)
    return examples, dict(counts)


def worst(verdicts: Iterable[Verdict]) -> bool | None:
    """False if any verdict is invalid, else None if any is unknown."""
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
