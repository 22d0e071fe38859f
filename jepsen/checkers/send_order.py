"""Checks real-time order between producers: a record must get a higher offset than every record of
its partition that was acknowledged before its send began.

The order of a single producer's records is checked by `checkers.queue`.
"""

from collections.abc import Iterable
from typing import Final

from jepsen.checkers.logs import SEND, TXN
from jepsen.checkers.verdict import EXAMPLES_MAX, Verdict
from jepsen.histories.operation import INVOKE, OK, Op, named

ANOMALY: Final = "realtime-send"


class SendOrder:
    """Checks that the offsets of acknowledged sends agree with their order in real time."""

    def __init__(self) -> None:
        self._highest: dict[object, tuple[int, Op]] = {}
        """Each log's highest acknowledged offset, and the completion that reported it."""
        self._before: dict[int | str, dict[object, tuple[int, Op] | None]] = {}
        """For each process with a send in progress, the highest acknowledged offset of each
        partition that it sends to, as of the invocation. The send must not get a lower offset."""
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
            if op.type == OK:
                for _, key, record in sends:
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
        """Add the sends whose offsets contradict real time to the verdict, and make it invalid.

        Do nothing if it is invalid already: after lost records, offsets are reused, which would
        only report the same failure twice.
        """
        if self._count and verdict.valid is not False:
            verdict.valid, verdict.anomalies[ANOMALY] = False, self._wrong
            counted = verdict.figures.get("anomalies", {})
            verdict.figures["anomalies"] = counted | {ANOMALY: self._count}
