"""Transactions that write registers and read them: Elle's rw-register, and Jepsen's long fork."""

from collections.abc import Iterable
from itertools import islice
from random import Random
from typing import ClassVar, Final

from jepsen.checkers.expectations import Expects
from jepsen.checkers.transactions import long_fork, registers
from jepsen.checkers.transactions.isolation import STRICT
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import RUN, Op
from jepsen.workloads.bases import KeyTransactions, ReadsAll
from jepsen.workloads.workload import Invocation

WRITES: Final = 16
"""After this many writes to a key, the workload moves on to a new key. Fresh keys help the checker,
because a register's initial value is the only one whose place in the order of its versions is
certain."""
GROUP: Final = 3
"""Each read of the workload `long-fork` covers a group of this many keys."""


def _saw_a_write(op: Op) -> bool:
    return any(part[0] == "r" and part[2] is not None for part in op.value)


class RwRegister(KeyTransactions):
    """A workload of transactions that write and read registers. The values written to each key are
    1, 2, 3 and so on."""

    client: ClassVar[str] = "rw-register"
    checks: ClassVar[str] = "transactions are isolated, as far as the order of writes is known"
    write = "w"
    writes = WRITES
    expects = Expects(writes=["w"], reads=["r"], has_parts=True)

    def judge(self, history: Iterable[Op]) -> Verdict:
        return registers.judge(history, model=self.consistency_model)


class LongFork(ReadsAll):
    """A workload that looks for two reads that saw two writes in opposite orders.

    Each key is written once, while other transactions read its group of keys in any order.
    """

    client: ClassVar[str] = "rw-register"
    checks: ClassVar[str] = "reads agree on the order of writes, and no write is lost"
    consistency_model = STRICT
    expects = Expects(
        writes=["w"], reads=["r"], has_parts=True, needs={"no read saw a write": _saw_a_write}
    )

    def __init__(self) -> None:
        super().__init__()
        self._key = -1
        """The key of the latest write. Each write uses the next one."""

    def next(self, process: int, random: Random) -> Invocation:
        if random.random() < 0.4:
            self._key += 1
            return "txn", [["w", self._key, 1]]
        return self.next_read(process, random)

    def next_read(self, process: int, random: Random) -> Invocation:
        first = max(0, self._key) // GROUP * GROUP
        return "txn", [
            ["r", key, None] for key in random.sample(range(first, first + GROUP), GROUP)
        ]

    def final_reads(self) -> list[Invocation]:
        firsts = range(0, self._key + 1, GROUP)
        return [("txn", [["r", first + n, None] for n in range(GROUP)]) for first in firsts]

    def judge(self, history: Iterable[Op]) -> Verdict:
        is_run = any(op.f == RUN for op in islice(history, 1))
        return long_fork.judge(history, model=self.consistency_model, has_final_reads=is_run)
