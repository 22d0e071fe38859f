"""The interface of a workload."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random
from typing import Any, ClassVar, Protocol

from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import Op

Invocation = tuple[str, Any]
"""`f` and `value` of an operation."""


class Workload(Protocol):
    """Generates the operations of each process, and is informed of every completion, in order.

    Four attributes are optional. `expects` is an `Expects`: what must have happened in a valid run.
    `checks` says in the verdict what `judge` checks. With `reads_last`, a run needs a read after
    its last write. `consistency_model` is set by the option of that name.
    """

    client: ClassVar[str]
    """The kind of client that the system must have."""

    def next(self, process: int, random: Random) -> Invocation:
        """The next operation during faults."""

    def last(self, process: int) -> Invocation | None:
        """The next of the last reads, which new processes execute after the final heal.

        Returns None when the process has read everything.
        """

    def ended(self, op: Op) -> None:
        """Called when an operation completes."""

    def judge(self, history: Iterable[Op]) -> Verdict:
        """Check the history of a run, possibly a stored one, without the state of this object."""
