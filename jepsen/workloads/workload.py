"""The interface of a workload."""

from collections.abc import Callable, Collection, Iterable
from random import Random
from typing import Any, ClassVar, Protocol, runtime_checkable

from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import Op

Invocation = tuple[str, Any]
"""An invocation consists of an operation's name (`f` in a history) and its value."""


class Workload(Protocol):
    """The interface of a workload, which generates the operations of each client process and checks
    the history. It is told of every completed operation, in order.

    These attributes are optional:

    - `expects`, an `Expects`, declares what must have happened for a run to count as valid.
    - `checks` is a phrase for the report that says which guarantee `judge` checks.
    - `reads_last`, if true, requires a read after the run's last write.
    - `consistency_model` is set from the option `--consistency-model`.
    - `quiet_keys` is a set to which the workload adds the keys of `expects` that it has stopped
      writing. They need not accept a write after the last heal.
    - `next_read(process, random)` returns an operation that only reads, or None if there is nothing
      to read yet. Each node then gets a client that runs only these, and never waits for a write.
      During faults, the other clients may then skip the reads that `next` returns.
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


@runtime_checkable
class FollowsFaults(Protocol):
    """A workload whose operations depend on the faults of a live run."""

    def expect_fault(self, kinds: Collection[str], is_at_target: Callable[[int], bool]) -> None:
        """Prepare for faults of these kinds, such as `pause`, which begin in about a second.

        `is_at_target` tells whether a process uses the node that they will most likely hit.
        """

    def fault_begins(self) -> None:
        """Take note that the expected faults are about to be injected."""

    def fault_ended(self, time_ns: int) -> None:
        """Take note that no fault is in force or expected any longer."""
