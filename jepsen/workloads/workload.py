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
    """Generates the operations of each process, and is informed of every completion, in order.

    Four attributes are optional. `expects` is an `Expects`: what must have happened in a valid run.
    `checks` says in the verdict what `judge` checks. With `reads_last`, a run needs a read after
    its last write. `consistency_model` is set by the option of that name.
    """

    client: ClassVar[str]
    """The kind of client that the system must have."""

    def next(self, process: int, random: Random) -> Invocation:
        """Return the next operation for a process, before the final reads begin."""

    def last(self, process: int) -> Invocation | None:
        """Return a process's next final read, or None when it has read everything.

        New processes execute the final reads, after the last heal.
        """

    def ended(self, op: Op) -> None:
        """Take note of a completed operation, whether its outcome is `ok`, `fail` or `info`."""

    def judge(self, history: Iterable[Op]) -> Verdict:
        """Check the history of a run, possibly a stored one, without the state of this object."""
