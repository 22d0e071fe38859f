"""Writes and reads of one growing list, and the check that their results are linearizable.

Every client has one operation at a time. Outcomes are ok, fail (it certainly had no effect and
never will) or info (unknown: it may still take effect). For an append-only list, linearizability
can be checked exactly and cheaply: the length that an operation sees, or the offset where it
writes, is at least its `floor`. That is the longest list seen by any operation that ended before
this one began.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

from raftlog.testing.invariants.history import Violation
from raftlog.testing.simulation.machine import OPERATION


@dataclass(slots=True)
class SimOperation:
    """A simulated client's append to the replicated list, or read of its length, with the
    outcome."""

    id: int
    span: int
    """The operation appends this many items to the replicated list. It is 0 for a read."""
    floor: int
    """Completed operations had shown the replicated list to be at least this long when this one
    began. A linearizable result cannot be lower."""
    outcome: str = "running"
    end: int = 0
    """The offset after a successful write, or the length of the list that a successful read saw."""


class OperationHistory:
    """Records the simulated clients' reads and writes with their outcomes, and checks that they are
    linearizable."""

    def __init__(self) -> None:
        self.operations: dict[int, SimOperation] = {}
        self.longest = 0
        """The greatest length of the list that any completed operation has seen."""
        self.counts: Counter[str] = Counter()

    def invoke(self, span: int) -> SimOperation:
        """Record the start of a write of `span` items, or of a read if `span` is 0."""
        operation = SimOperation(len(self.operations) + 1, span, self.longest)
        self.operations[operation.id] = operation
        return operation

    def finish(self, operation: SimOperation, outcome: str, base: int = 0) -> None:
        """Record an operation's outcome, and raise Violation if it is not linearizable.

        `base` is the first offset of a successful write, or the length that a read saw.
        """
        operation.outcome = outcome
        self.counts[f"{'write' if operation.span else 'read'} {outcome}"] += 1
        if outcome != "ok":
            return
        operation.end = base + operation.span
        if base < operation.floor:
            what = "was written at" if operation.span else "saw a list of length"
            raise Violation(
                "linearizable",
                f"operation {operation.id} {what} {base}, but the replicated list already had "
                f"{operation.floor} items before the operation began",
            )
        self.longest = max(self.longest, operation.end)

    def judge(self, final: Sequence[int], *, whole: bool = True) -> None:
        """Check that `final`, the replicated list at the end, has every acknowledged write, and
        none that failed, is repeated or was never sent.

        If `whole` is false, the list may still grow, so writes beyond its end are not required.
        """
        found = Counter(final)
        for number, count in found.items():
            operation = self.operations.get(number)
            if operation is None or not operation.span:
                raise Violation("no phantom", f"operation {number} was never written")
            if operation.outcome == "fail":
                raise Violation(
                    "no phantom",
                    f"write operation {number} was reported as failed, but its value is in the "
                    "replicated list",
                )
            if count != operation.span:
                raise Violation("no phantom", f"operation {number} is there {count} times")
        for operation in self.operations.values():
            if operation.outcome == "ok" and operation.span:
                if whole or operation.end <= len(final):
                    self._present(operation, final)

    def _present(self, operation: SimOperation, final: Sequence[int]) -> None:
        base = operation.end - operation.span
        if list(final[base : operation.end]) != [operation.id] * operation.span:
            raise Violation(
                "no acknowledged write is lost",
                f"write operation {operation.id} was acknowledged at position {base} of the "
                f"replicated list, but the final list has {list(final[base : operation.end])} "
                "there",
            )


def command(operation: SimOperation, size: int) -> bytes:
    """Encode a simulated client's write as a command for the state machine, padded to at least
    `size` bytes."""
    return OPERATION.pack(operation.id, operation.span).ljust(size, b".")
