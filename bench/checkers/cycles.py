"""How fast transactions are checked for cycles: a long history without one, as most are."""

from bench.checkers.long_runs import OPERATIONS, ROUND, SHIFTED, measure
from tests.jepsen.checkers.transactions.store import Store


def bench_cycles(operations: int | None = None) -> None:
    """Ten processes, and three lists at a time."""
    lines = [
        op._replace(value=[[f, SHIFTED + key, value] for f, key, value in op.value])
        for op in Store(1).run(ROUND)
    ]
    measure("append", [(lines, -(-(operations or OPERATIONS) // ROUND))])
