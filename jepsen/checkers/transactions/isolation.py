"""Lists the anomalies that each consistency model forbids, as in Elle's table.

Each model also forbids the anomalies of the weaker models. `strong-session` models also forbid
cycles that need the order within processes, and `strong` models those that need real time. Elle's
other models, such as read atomic, are defined by anomalies that no checker here finds.
"""

from collections.abc import Collection, Iterator
from typing import Any, Final

from jepsen.checkers.verdict import Verdict

STRICT: Final = "strict-serializable"
_OWN: Final = {
    "read-uncommitted": ("G0", "duplicate-elements", "cyclic-versions", "garbage-read"),
    "read-committed": ("G1c", "G1a", "G1b", "dirty-update", "incompatible-order", "future-read"),
    "snapshot-isolation": ("G-single", "G-nonadjacent", "internal", "lost-update", "long-fork"),
    "serializable": ("G2-item",),
}
"""Each model forbids these anomalies, in addition to those of the models listed before it."""
_CYCLES: Final = frozenset({"G0", "G1c", "G-single", "G-nonadjacent", "G2-item"})


def _models() -> Iterator[tuple[str, frozenset[str]]]:
    weak = frozenset[str]()
    for name, own in _OWN.items():
        weak = weak.union(own)
        session = weak | {f"{cycle}-process" for cycle in weak & _CYCLES}
        strong = session | {f"{cycle}-realtime" for cycle in weak & _CYCLES}
        if "G-single" in weak:
            strong |= {"lost-append", "lost-write"}
        if name == "serializable":
            yield "repeatable-read", weak - {"internal"}  # Adya's: they differ in predicates
        yield name, weak
        yield f"strong-session-{name}", session
        yield STRICT if name == "serializable" else f"strong-{name}", strong


_DISTINCT: Final = dict(_models())
MODELS: Final = _DISTINCT | {
    "conflict-serializable": _DISTINCT["serializable"],
    "strong-serializable": _DISTINCT[STRICT],
}
"""The anomalies that each consistency model forbids."""


def broken(anomalies: Collection[str]) -> list[str]:
    """Return the weakest models that these anomalies violate. All stronger ones are violated
    too."""
    forbid = {name: model for name, model in _DISTINCT.items() if not model.isdisjoint(anomalies)}
    return [
        name
        for name, model in forbid.items()
        if not any(other < model for other in forbid.values())
    ]


def verdict_of(
    model: str, anomalies: dict[str, list[Any]], figures: dict[str, Any], *, has_reads: bool
) -> Verdict:
    """Build the verdict for a consistency model. Anomalies that it allows are only counted."""
    verdict = Verdict(has_reads or None, anomalies, {"consistency_model": model, **figures})
    verdict.allow([name for name in anomalies if name not in MODELS[model]])
    if verdict.anomalies:
        verdict.valid = False
    return verdict
