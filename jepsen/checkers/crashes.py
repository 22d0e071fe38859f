"""Finds nodes that stopped by themselves. Disk faults are a valid reason to stop."""

from collections.abc import Iterable
from typing import Any, Final

from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import HEAL, NEMESIS, Op

FOR_NOW: Final = frozenset(["disk-error", "disk-full"])
FOR_EVER: Final = frozenset(["rot", "truncated"])
"""Faults that damage stored data permanently, so that the node may exit at any later time without
an anomaly. The faults in FOR_NOW excuse an exit only until they are healed."""


def judge(history: Iterable[Op]) -> Verdict:
    """Report nodes whose process exited although the nemesis did not stop it.

    An exit is no anomaly if a disk fault has hit the node. For an I/O error or a full disk, that
    holds up to and including the nemesis's first entry after the heal, which may be the first to
    notice the exit.
    """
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
    """Return the (node, reason) pairs of exited nodes, which the nemesis lists in the `error` field
    of a `heal` entry. An `error` of another shape, as in other programs' histories, is ignored."""
    if op.f != HEAL or not isinstance(op.error, list):
        return []
    pairs = (each for each in op.error if isinstance(each, list | tuple) and len(each) == 2)
    return [each for each in pairs if isinstance(each[0], int) and isinstance(each[1], str)]
