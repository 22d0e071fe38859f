"""Checks that transfers between accounts keep the total. Jepsen's name for this is bank.

Clients `read` the balances of all accounts at once. All other operations only move money, so a read
with another total has seen part of a transfer. The total is that of `open`, which has the first
balances. Jepsen's histories have no such operation: there, it is the total of most reads.

A system that ignores transfers keeps the total too. Reads may be stale, so that is no anomaly, but
it has tested nothing.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Set
from typing import Any

from jepsen.checkers.verdict import Verdict, collected
from jepsen.histories.operation import INVOKE, OK, Op, named


def judge(history: Iterable[Op], total: int | None = None, *, overdrafts: bool = False) -> Verdict:
    """Check that in every read the balances of all accounts sum to `total`, which by default is
    taken from the history. Balances may be negative only with `overdrafts`."""
    reads, opened = list[Op](), dict[Any, int]()
    transfers = shown = 0  # all that succeeded, and those before the last change of the balances
    for op in history:
        if op.f == "read" and op.type == OK:
            if op.value != (reads[-1].value if reads else opened):
                shown = transfers
            reads.append(op)
        elif op.f == "transfer" and op.type == OK:
            transfers += 1
        elif op.f == "open" and op.type == INVOKE:
            opened |= op.value
    if total is None and opened:
        total = sum(opened.values())
    elif total is None and reads:
        ((total, _),) = Counter(_sum(read.value) for read in reads).most_common(1)
    anomalies, counts = collected(
        (name, f"{named(read)} returned {read.value}; the total should be {total}")
        for read in reads
        if (name := _fault(read.value, opened.keys(), total, overdrafts))
    )
    valid = not anomalies if reads else None
    verdict = Verdict(valid, anomalies, {"reads": len(reads), "total": total, "anomalies": counts})
    if valid and 2 * shown < transfers:
        verdict.doubt(f"no read shows the last {transfers - shown} of {transfers} transfers")
    return verdict


def _sum(balances: Mapping[Any, Any]) -> int:
    return sum(filter(None, balances.values()))


def _fault(
    balances: Mapping[Any, Any], accounts: Set[Any], total: int | None, overdrafts: bool
) -> str | None:
    if None in balances.values() or not accounts <= balances.keys():
        return "nil-balance"
    if 0 < len(accounts) < len(balances):
        return "unexpected-key"
    if _sum(balances) != total:
        return "wrong-total"
    return "negative-value" if min(balances.values(), default=0) < 0 and not overdrafts else None
