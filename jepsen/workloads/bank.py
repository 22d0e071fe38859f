"""Transfers between accounts, and reads of all balances."""

from collections.abc import Iterable
from random import Random
from typing import ClassVar, Final

from jepsen.checkers import bank
from jepsen.checkers.expectations import Expects
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import OK, Op
from jepsen.workloads.bases import ReadsAll
from jepsen.workloads.workload import Invocation

ACCOUNTS: Final = tuple(range(8))
BALANCE: Final = 10
"""The initial balance of each account."""


class BankWorkload(ReadsAll):
    """A workload that transfers money between accounts, and checks that the total never changes."""

    client: ClassVar[str] = "bank"
    checks: ClassVar[str] = "every read has the same total, and no negative balance"
    expects = Expects(writes=["transfer"], reads=["read"], conditional=["transfer"], setup=["open"])

    def __init__(self) -> None:
        super().__init__()
        self._opened = False

    def next(self, process: int, random: Random) -> Invocation:
        if not self._opened:
            return "open", dict.fromkeys(map(str, ACCOUNTS), BALANCE)
        if random.random() < 0.5:
            return "read", list(ACCOUNTS)
        source, target = random.sample(ACCOUNTS, 2)
        return "transfer", {"from": source, "to": target, "amount": random.randint(1, 5)}

    def next_read(self, process: int, random: Random) -> Invocation | None:
        return ("read", list(ACCOUNTS)) if self._opened else None

    def final_reads(self) -> list[Invocation]:
        return [("read", list(ACCOUNTS))] if self._opened else []

    def ended(self, op: Op) -> None:
        super().ended(op)
        if op.type == OK and op.f == "open":
            self._opened = True

    def judge(self, history: Iterable[Op]) -> Verdict:
        return bank.judge(history)
