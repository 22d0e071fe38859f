"""Transactions that append to lists and read them, to test serializability."""

from collections.abc import Iterable
from typing import ClassVar, Final

from jepsen.checkers.expectations import Expects, keys_of_parts
from jepsen.checkers.transactions import list_append
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import Op
from jepsen.workloads.bases import KeyTransactions

APPENDS: Final = 50
"""After this many appends, a key is replaced by a new one, because reads return the whole list."""


class AppendWorkload(KeyTransactions):
    """A workload of transactions that append to lists and read them. The elements appended to each
    key's list are 1, 2, 3 and so on."""

    client: ClassVar[str] = "append"
    checks: ClassVar[str] = "transactions are isolated, and no append is lost"
    reads_last: ClassVar[bool] = True
    write = "append"
    writes = APPENDS
    expects = Expects(writes=["append"], reads=["r"], keys_of=keys_of_parts, has_parts=True)

    def judge(self, history: Iterable[Op]) -> Verdict:
        return list_append.judge(history, model=self.consistency_model)
