"""The interface of a workload."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random
from typing import Any, ClassVar, Protocol

from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import Op

Invocation = tuple[str, Any]
"""An invocation consists of an operation's name (`f` in a history) and its value."""


class Workload(Protocol):
    """The interface of a workload, which generates the operations of each client process and checks
    the history. It is told of every completed operation, in order.

    Four attributes are optional:

    - `expects`, an `Expects`, declares what must have happened for a run to count as valid.
    - `checks` is a phrase for the report that says which guarantee `judge` checks.
    - `reads_last`, if true, requires a read after the run's last write.
    - `consistency_model` is set from the option `--consistency-model`.
    """

    client: ClassVar[str]
    """The name of the kind of test client that executes this workload's operations, such as `queue`
    or `register`. The adapter of the system under test must be able to create it."""

    def next(self, process: int, random: Random) -> Invocation:
        """Return the next operation for a process, before the final reads begin."""

    def last(self, process: int) -> Invocation | None:
        """Return a process's next final read, or None when it has read everything.

        New processes execute the final reads, after the last heal.
        """

    def ended(self, op: Op) -> None:
        """Take note of a completed operation, whether its outcome is `ok`, `fail` or `info`."""

    def judge(self, history: Iterable[Op]) -> Verdict:
        """Check a history for anomalies, and return the verdict. The history may come from an
        earlier test, so this must not use any state that the workload has gathered while
        running."""
