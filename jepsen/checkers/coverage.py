"""Counts what a history has tested. Without anomalies, too little makes its verdict unknown.

A checker finds nothing in a history whose writes or reads all failed, or whose end is missing.
Jepsen's checker for this is stats.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, Final

from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import INVOKE, NEMESIS, OK, RUN, Op

WRITE, READ, OTHER = 1, 2, 4
"""What an operation does. An `OTHER` one, such as `acquire` or one of a user's workload, may do
both."""
ROLES: Final = {
    **dict.fromkeys(("write", "cas", "add", "send", "append", "w", "transfer", "commit"), WRITE),
    **dict.fromkeys(("change", "create", "delete", "grow", "set", "register", "enqueue"), WRITE),
    **dict.fromkeys(("read", "r", "poll", "fetch", "look", "watch", "use"), READ),
    **dict.fromkeys(("dequeue", "drain"), READ),
    **dict.fromkeys(("assign", "subscribe", "crash", "trim", "open", "join", "leave", "late"), 0),
    **dict.fromkeys(("release", "acknowledge", "letters", "copy", "rebalance"), 0),
    "acquire": WRITE | OTHER,
}
"""By the name of an operation, or of a part of a transaction."""
CUT: Final = "the end of the run is missing"
TIERING: Final = "tiering"
"""The figure of a run with tiered storage, which no history shows."""
UPLOADED, READ_BACK = "segments uploaded", "bytes read back"


def doubt_tiering(verdict: Verdict) -> None:
    """A run with tiered storage must have uploaded segments, and have read from the store."""
    seen = verdict.figures.get(TIERING)
    if seen is not None and not seen[UPLOADED]:
        verdict.doubt("no segment was uploaded")
    elif seen is not None and not seen[READ_BACK]:
        verdict.doubt("no record was read from the object store")


class Coverage:
    """The counts of the operations that `read` got."""

    def __init__(self) -> None:
        self.faults: list[Op] = []
        """The lines of the nemesis."""
        self._tried = 0
        """The roles of all operations."""
        self._succeeded = [0] * (2 * OTHER)
        """Operations by their roles."""
        self._is_ours = self._has_ended = False
        self._readers: set[int | str] = set()
        """Processes that have invoked an operation since the last successful write."""
        self._was_read = False
        """One of them has read."""

    def read(self, history: Iterable[Op]) -> None:
        """Count the next lines."""
        succeeded, readers = self._succeeded, self._readers
        for op in history:
            if op.process == NEMESIS:
                self._note(op)
            elif op.type == INVOKE:
                readers.add(op.process)
            else:
                roles = _roles(op.value) if op.f == "txn" else ROLES.get(op.f, OTHER)
                self._tried |= roles
                if op.type == OK:
                    succeeded[roles] += 1
                    if roles & WRITE:
                        readers.clear()
                        self._was_read = False
                    elif roles & READ and op.process in readers:
                        self._was_read = True

    def _note(self, op: Op) -> None:
        if op.f == RUN:
            self._is_ours, self._has_ended = True, op.value is not None
        else:
            self.faults.append(op)

    def _of(self, role: int) -> int:
        return sum(count for roles, count in enumerate(self._succeeded) if roles & role)

    def figures(self) -> dict[str, int]:
        """The number of successful operations."""
        return {"all": sum(self._succeeded), "writes": self._of(WRITE), "reads": self._of(READ)}

    def gaps(self, *, needs_both: bool, reads_last: bool) -> Iterator[str]:
        """What is missing for a valid verdict.

        `needs_both`: writes and reads, even if no client tried them. `reads_last`: see `Workload`.
        """
        is_cut = self._is_ours and not self._has_ended
        if is_cut:
            yield CUT
        if not any(self._succeeded):
            yield "no operation succeeded"
            return
        for role, name in (WRITE, "write"), (READ, "read"):
            is_needed = self._tried & role or (needs_both and not self._of(OTHER))
            if is_needed and not self._of(role):
                yield f"no {name} succeeded"
        if reads_last and self._has_ended and self._of(READ) and not self._was_read:
            yield "no read succeeded after the last write"


def _roles(parts: Any) -> int:
    roles = 0
    try:
        for part in parts:
            roles |= ROLES.get(part[0], OTHER)
    except (TypeError, LookupError):  # a failure may have no value, a user's workload any
        return OTHER
    return roles
