"""Checks that a compacted topic always has the latest record of each key.

A `write` sets a key, or deletes it with None. A `read` returns all records of the topic. It must
contain, for each key, the last write that was acknowledged before the read began, or a later one.
That applies to tombstones too: lagging consumers must learn of them, and runs are shorter than
`delete.retention.ms`. A record that was read counts as acknowledged.

Even and odd keys have a partition each. The record at an offset never changes, and a write has at
most one offset. Values are unique.
"""

from collections.abc import Iterable, Iterator
from typing import Any, Final

from jepsen.checkers.verdict import Found, Loss, Verdict, collected
from jepsen.histories.operation import FAIL, INVOKE, OK, Op, mention, named

PARTITIONS: Final = 2


class Table:
    """What the history so far shows about the compacted topic."""

    def __init__(self) -> None:
        self.latest: dict[int, list[Any]] = {}
        """The offset and value of each key's latest acknowledged or read record."""
        self.reads = 0
        self.records = 0
        """The number of records that all reads returned."""
        self.losses: dict[tuple[int, int], Loss] = {}
        """Lost acknowledged writes, by key and offset."""
        self._acknowledged: dict[tuple[int, int], Op] = {}
        self._written: dict[tuple[int, Any], int] = {}
        """By (key, value), the number of writes that succeeded or have an unknown outcome."""
        self._found: dict[tuple[int, Any], list[Op]] = {}
        """By (key, value), the first operation that saw the record at each of its offsets."""
        self._logs: list[dict[int, tuple[int, Any]]] = [{} for _ in range(PARTITIONS)]
        """The key and value seen at each offset, by partition."""
        self._ends = [-1] * PARTITIONS
        """The highest offset seen in each partition."""
        self._before: dict[int | str, Any] = {}
        """What was known when each process's current operation was invoked. For a read, that is
        each key's latest record: the read must return it or a newer one. For a write, it is the
        partition's highest offset, which the write's offset must exceed."""

    def read(self, history: Iterable[Op]) -> Iterator[Found]:
        """Process the whole history, and yield its anomalies."""
        written, before = self._written, self._before
        for op in history:
            if op.f == "write":
                key, value = op.value
                if op.type == INVOKE:
                    written[key, value] = written.get((key, value), 0) + 1
                    before[op.process] = self._ends[key % PARTITIONS]
                elif op.type == FAIL:
                    written[key, value] -= 1
                elif op.type == OK:
                    if value[0] <= (end := before.pop(op.process)):
                        yield "nonmonotonic-send", f"{named(op)} got offset {value[0]} after {end}"
                    self._acknowledged[key, value[0]] = op
                    yield from self._place(op, value[0], key, value[1])
            elif op.f == "read" and op.type == INVOKE:
                before[op.process] = self.latest.copy()
            elif op.f == "read":
                expected = before.pop(op.process)
                if op.type == OK:
                    self.reads += 1
                    self.records += len(op.value)
                    yield from self._check(op, expected)
        yield from self._surplus()

    def _surplus(self) -> Iterator[Found]:
        """Yield an anomaly for each record that was seen at more offsets than it had writes, not
        counting writes that failed."""
        for record, found in self._found.items():
            if len(found) > (writes := self._written.get(record, len(found))):
                has = f"{named(found[-1])} has {record[1]!r} of key {record[0]}"
                said = f"it is at {len(found)} offsets, after {writes} writes that did not fail"
                yield "duplicate" if writes else "G1a", f"{has}: {said}"

    def _place(self, op: Op, offset: int, key: int, value: Any) -> Iterator[Found]:
        """Record an acknowledged or read record at its offset, and yield any conflict."""
        partition, record = key % PARTITIONS, (key, value)
        if record not in self._written:
            yield "unexpected", f"{named(op)} has {value!r} of key {key}, which was never written"
        known = self._logs[partition].setdefault(offset, record)
        if known is record:
            self._found.setdefault(record, []).append(op)
            if offset > self._ends[partition]:
                self._ends[partition] = offset
            if key not in self.latest or offset > self.latest[key][0]:
                self.latest[key] = [offset, value]
        elif known != record:
            said = f"{named(op)} has {value!r} of key {key} at offset {offset}"
            yield "inconsistent-offsets", f"{said}, which had {known[1]!r} of key {known[0]}"

    def _check(self, op: Op, expected: dict[int, list[Any]]) -> Iterator[Found]:
        last: dict[int, list[Any]] = {}
        reached = [-1] * PARTITIONS
        for offset, key, value in op.value:
            partition = key % PARTITIONS
            if self._logs[partition].get(offset) != (key, value):
                yield from self._place(op, offset, key, value)
            if offset <= reached[partition]:
                said = f"has offset {offset} after {reached[partition]}"
                yield "inconsistent-offsets", f"{named(op)} {said}"
            reached[partition], last[key] = offset, [offset, value]
        for key, (offset, value) in expected.items():
            if key not in last or last[key][0] < offset:
                if write := self._acknowledged.get((key, offset)):
                    self.losses.setdefault((key, offset), (mention(write), mention(op)))
                name = "lost-deletion" if value is None else "lost-value"
                found = f"{named(op)}: the last record of key {key} is {last.get(key)}"
                how = "written" if write else "read, though never acknowledged,"
                yield name, f"{found}, but {value!r} was {how} at offset {offset}"


def judge(history: Iterable[Op]) -> Verdict:
    """Check a compacted topic's history. The verdict is unknown unless some record was read."""
    table = Table()
    anomalies, count = collected(table.read(history))
    figures = {
        "keys": len(table.latest),
        "reads": table.reads,
        "records read": table.records,
        "anomalies": count,
    }
    verdict = Verdict(False if anomalies else bool(table.records) or None, anomalies, figures)
    verdict.lose(table.losses.values())
    return verdict
