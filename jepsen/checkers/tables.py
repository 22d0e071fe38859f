"""Checks that a compacted topic always has the latest record of each key.

A `write` sets a key, or deletes it with None. A `read` returns all records that there are. It must
contain, for each key, the last write that was acknowledged before the read began, or a later one.
That applies to deletions too: consumers that are behind must learn of them, and runs are shorter
than `delete.retention.ms`. A record that was read counts as acknowledged.

Even and odd keys have a partition each. An offset of a partition has one record for ever, and a
write has at most one offset. Values are unique.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any, Final

from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import FAIL, INVOKE, OK, Op

EXAMPLES_MAX: Final = 10
PARTITIONS: Final = 2
Found = tuple[str, str]
"""The name of an anomaly, and a description."""


class Table:
    """What is known from the history so far."""

    def __init__(self) -> None:
        self.latest: dict[int, list[Any]] = {}
        """Offset and value of the last acknowledged write, by key."""
        self.reads = 0
        self.records = 0
        """The number of records in all reads."""
        self._written = Counter[tuple[int, Any]]()
        """Writes by key and value, except those that failed."""
        self._found = Counter[tuple[int, Any]]()
        """The number of their offsets."""
        self._logs: list[dict[int, tuple[int, Any]]] = [{} for _ in range(PARTITIONS)]
        """Key and value by offset, for each partition."""
        self._ends = [-1] * PARTITIONS
        """The highest offset of each."""
        self._before: dict[int | str, Any] = {}
        """`latest` at the invocation of each read, and the partition's end at that of a write."""

    def hear(self, op: Op) -> Iterator[Found]:
        """Process an operation's invocation or completion."""
        if op.f == "write":
            yield from self._write(op)
        elif op.f == "read" and op.type == INVOKE:
            self._before[op.process] = self.latest.copy()
        elif op.f == "read":
            expected = self._before.pop(op.process)
            if op.type == OK:
                self.reads += 1
                self.records += len(op.value)
                yield from self._check(op, expected)

    def surplus(self) -> Iterator[Found]:
        """At the end: records that have more offsets than writes."""
        for (key, value), found in self._found.items():
            writes = self._written[key, value]
            if found > writes and (key, value) in self._written:
                said = f"{value!r} of key {key} is at {found} offsets, after {writes} writes"
                yield "duplicate" if writes else "G1a", f"{said} that did not fail"

    def _write(self, op: Op) -> Iterator[Found]:
        key, value = op.value
        if op.type == INVOKE:
            self._written[key, value] += 1
            self._before[op.process] = self._ends[key % PARTITIONS]
            return
        end = self._before.pop(op.process)
        if op.type == FAIL:
            self._written[key, value] -= 1
        elif op.type == OK:
            if value[0] <= end:
                yield "nonmonotonic-send", f"{_named(op)} got offset {value[0]} after {end}"
            yield from self._place(op, value[0], key, value[1])

    def _place(self, op: Op, offset: int, key: int, value: Any) -> Iterator[Found]:
        """A record was acknowledged or read."""
        partition, record = key % PARTITIONS, (key, value)
        if record not in self._written:
            yield "unexpected", f"{_named(op)} has {value!r} of key {key}, which was never written"
        known = self._logs[partition].get(offset)
        if known is None:
            self._logs[partition][offset] = record
            self._found[record] += 1
            self._ends[partition] = max(self._ends[partition], offset)
            if offset > self.latest.get(key, [-1])[0]:
                self.latest[key] = [offset, value]
        elif known != record:
            said = f"{_named(op)} has {value!r} of key {key} at offset {offset}"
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
                yield "inconsistent-offsets", f"{_named(op)} {said}"
            reached[partition], last[key] = offset, [offset, value]
        for key, (offset, value) in expected.items():
            if key not in last or last[key][0] < offset:
                name = "lost-deletion" if value is None else "lost-value"
                found = f"{_named(op)}: the last record of key {key} is {last.get(key)}"
                yield name, f"{found}, but {value!r} was written at offset {offset}"


def _named(op: Op) -> str:
    return f"process {op.process}'s {op.f} at {op.time / 1e9:.6f} s"


def judge(history: Iterable[Op]) -> Verdict:
    """A read without an anomaly is needed for a valid verdict."""
    table, count = Table(), Counter[str]()
    anomalies: dict[str, list[Any]] = {}
    for name, sentence in chain(chain.from_iterable(map(table.hear, history)), table.surplus()):
        count[name] += 1
        if count[name] <= EXAMPLES_MAX:
            anomalies.setdefault(name, []).append(sentence)
    figures = {
        "keys": len(table.latest),
        "reads": table.reads,
        "records read": table.records,
        "anomalies": dict(count),
    }
    return Verdict(False if anomalies else bool(table.records) or None, anomalies, figures)
