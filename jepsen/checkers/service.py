"""Finds out whether a system served at all between the setup of a history and its final reads.

If it did not, the history has no anomaly because it has next to no operations. The setup is what
precedes the first fault. The final reads follow the last attempt to write, or the last heal.
"""

from collections.abc import Iterable, Iterator
from math import inf
from typing import Final

from jepsen.checkers.expectations import UNDECLARED, Expects
from jepsen.histories.operation import HEAL, INVOKE, NEMESIS, OK, RUN, Op

FEW: Final = 5
MANY: Final = 100
"""A history has tested too little if fewer than FEW of at least MANY operations succeeded."""
LAST_WRITES_MIN: Final = 20
LAST_WRITES_SHARE: Final = 0.9
"""A history that records no faults has tested too little if it ends with at least this number and
this share of its writes, none of which succeeded."""


class ServedOperations:
    """Follows the successes and failures of a history, which may be fed in pieces."""

    def __init__(self, expects: Expects, faults: Iterable[Op] = ()) -> None:
        """`faults` are lines of the nemesis that have been taken out of the history."""
        self._expects = expects
        self._first_fault: float = inf
        self._last_heal: float = inf
        """The time of the nemesis's last line, if that is a heal."""
        self._invoked: dict[int | str, Op] = {}
        self._completed = self._succeeded = 0
        self._writes = self._writes_since_success = 0
        self._last_write = 0
        self._failed_under_faults = 0
        self._has_written_under_faults = False
        self._first_read_under_faults: float = inf
        for op in faults:
            self._note_fault(op)

    def read(self, history: Iterable[Op]) -> None:
        for op in history:
            if op.process == NEMESIS:
                self._note_fault(op)
            elif op.type == INVOKE:
                self._invoked[op.process] = op
            else:
                self._complete(self._invoked.pop(op.process, op), is_ok=op.type == OK)

    def _note_fault(self, op: Op) -> None:
        if op.f == HEAL:
            self._last_heal = op.time
        elif op.f != RUN:
            self._first_fault = min(self._first_fault, op.time)
            self._last_heal = inf

    def _complete(self, invoke: Op, *, is_ok: bool) -> None:
        self._completed += 1
        self._succeeded += is_ok
        expects = self._expects
        names = set(expects.names(invoke.f, invoke.value))
        is_write = not names.isdisjoint(expects.writes)
        is_read = not is_write and not names.isdisjoint(expects.reads)
        knows_writes = expects is not UNDECLARED and expects.writes
        if not is_write and not is_read and (knows_writes or names & {*expects.setup}):
            return  # A client may join a group or assign partitions without the system.
        if not is_read:
            self._writes += 1
            self._writes_since_success = 0 if is_ok else self._writes_since_success + 1
            self._last_write = max(self._last_write, invoke.time)
        if invoke.time < self._first_fault:
            return
        if not is_ok:
            self._failed_under_faults += 1
        elif is_read:
            self._first_read_under_faults = min(self._first_read_under_faults, invoke.time)
        else:
            self._has_written_under_faults = True

    def gaps(self) -> Iterator[str]:
        """Yield the reason, if the system has served too little for a valid verdict."""
        has_read = self._first_read_under_faults < min(self._last_write, self._last_heal)
        idle = self._writes_since_success
        is_long_idle = idle >= max(LAST_WRITES_MIN, LAST_WRITES_SHARE * self._writes)
        if self._failed_under_faults and not self._has_written_under_faults and not has_read:
            yield "no operation succeeded between the first fault and the final reads"
        elif self._first_fault == inf and is_long_idle:
            yield f"none of the last {idle} of {self._writes} writes succeeded"
        elif self._succeeded < FEW and self._completed >= MANY:
            yield f"only {self._succeeded} of {self._completed} operations succeeded"
