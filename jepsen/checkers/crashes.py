"""Finds nodes that stopped by themselves. Disk faults are a valid reason to stop."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import HEAL, NEMESIS, Op

FOR_NOW: Final = frozenset(["disk-error", "disk-full"])
FOR_EVER: Final = frozenset(["rot", "truncated"])
"""After these faults a node may stop at any later time; after those of FOR_NOW, until the heal."""


def judge(history: Iterable[Op]) -> Verdict:
    """Report nodes that stopped unprompted. A disk fault excuses one until a check after the
    heal."""
    found: list[str] = []
    excused: set[int] = set()
    damaged: set[int] = set()
    healed = False
    for op in history:
        if op.process != NEMESIS:
            continue
        spared = excused | damaged
        if healed:
            excused.clear()
        healed = op.f == HEAL and op.value is not None
        for node, how in _ended(op):
            excused.add(node)  # it is recorded again until it is restarted
            if node not in spared:
                found.append(f"node {node} {how}, as was noticed at {op.time / 1e9:.6f} s")
        if op.value is not None and op.f in FOR_NOW:
            excused.update(op.value)
        elif op.value is not None and op.f in FOR_EVER:
            damaged.add(op.value[0])
    return Verdict(not found, {"ended": found} if found else {})


def _ended(op: Op) -> list[Any]:
    """Return the stopped nodes and reasons that a heal lists; other programs' errors are
    ignored."""
    if op.f != HEAL or not isinstance(op.error, list):
        return []
    pairs = (each for each in op.error if isinstance(each, list | tuple) and len(each) == 2)
    return [each for each in pairs if isinstance(each[0], int) and isinstance(each[1], str)]
