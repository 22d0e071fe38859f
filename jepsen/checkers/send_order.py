"""Checks that a log stores a record after all that were acknowledged before its send began.

The order of one producer's records is checked with the log. This is the order between producers.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from jepsen.checkers.logs import SEND, TXN
from jepsen.checkers.verdict import EXAMPLES_MAX, Verdict
from jepsen.histories.operation import INVOKE, OK, Op, named

ANOMALY: Final = "realtime-send"


class SendOrder:
    """This checks that the offsets of acknowledged sends agree with their order in real time."""

    def __init__(self) -> None:
        self._highest: dict[object, tuple[int, Op]] = {}
        """This has each log's highest acknowledged offset, and the completion that reported it."""
        self._before: dict[int | str, dict[object, tuple[int, Op] | None]] = {}
        """This has `_highest` as of each process's invocation, for the logs to which it sends."""
        self._wrong: list[str] = []
        self._count = 0

    def read(self, history: Iterable[Op]) -> None:
        """Check the next lines of the history. Other programs may leave out values and offsets."""
        highest = self._highest
        for op in history:
            if op.f not in (SEND, TXN):
                continue
            sends = [part for part in op.value or () if part[0] == SEND]
            if op.type == INVOKE:
                self._before[op.process] = {part[1]: highest.get(part[1]) for part in sends}
                continue
            before = self._before.pop(op.process, {})
            for _, key, record in sends if op.type == OK else ():
                if isinstance(record, list | tuple) and (offset := record[0]) is not None:
                    if key not in highest or offset > highest[key][0]:
                        highest[key] = offset, op
                    elif (earlier := before.get(key)) and offset < earlier[0]:
                        self._add(op, f"got offset {offset} of log {key}", *earlier)

    def _add(self, op: Op, got: str, offset: int, earlier: Op) -> None:
        self._count += 1
        if self._count <= EXAMPLES_MAX:
            said = f"although it began after {named(earlier)} had got offset {offset}"
            self._wrong.append(f"{named(op)} {got}, {said}")

    def add_to(self, verdict: Verdict) -> None:
        """Add the anomalies, unless the verdict is invalid already: a loss also reuses offsets."""
        if self._count and verdict.valid is not False:
            verdict.valid, verdict.anomalies[ANOMALY] = False, self._wrong
            counted = verdict.figures.get("anomalies", {})
            verdict.figures["anomalies"] = counted | {ANOMALY: self._count}
