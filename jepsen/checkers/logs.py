"""Reconstructs logs from a history of sends and polls.

A log is a topic partition; a record is `[offset, value]`. Keys are strings here, because JSON has
`["poll", {"5": ...}]` where a send has the key 5. Values are numbers or strings, unique in each
log.

Most polls continue at the next offset, and return known records. They cannot have anomalies, so
almost nothing is stored for them: histories are as long as their runs.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import pairwise
from math import inf
from operator import itemgetter
from typing import Any, Final, NamedTuple

from jepsen.histories.operation import FAIL, INFO, OK, Call, Op, ended

SEND: Final = "send"
POLL: Final = "poll"
TXN: Final = "txn"
ASSIGN: Final = "assign"
SUBSCRIBE: Final = "subscribe"
CRASH: Final = "crash"
TRIM: Final = "trim"
REBALANCE: Final = "rebalance"
"""`["rebalance", [key, ...]]` before a poll: these logs were assigned or revoked."""

Record = list[Any]


def polled(value: Any) -> Iterator[tuple[Any, list[Record]]]:
    """The records that an operation polled, by key."""
    for micro in value:
        if micro[0] == POLL and len(micro) > 1:
            yield from ((key, records) for key, records in micro[1].items() if records)


class Jump(NamedTuple):
    """A consumer continued at an offset that is not the next one."""

    call: int
    """The invocation number of the poll."""
    inside: bool
    """Both offsets are from this operation. Otherwise, the first one is from the previous
    successful poll of the process."""
    start: int
    end: int


class Log:
    """One topic partition, as far as it was observed."""

    def __init__(self, key: str) -> None:
        self.key = key
        self.writer: dict[Any, int] = {}
        """The invocation number of the operation that sent each value."""
        self.sends: list[tuple[Any, Any]] = []
        """Pairs of consecutive values of a process."""
        self.jumps: list[Jump] = []
        self.start = 0
        """Records before this offset may have been deleted."""
        self.precommitted: list[Any] = []
        """Values polled by the transaction that sent them."""
        self.early: dict[Any, int] = {}
        """When values were first polled whose send had not completed."""
        self.read: set[Any] = set()
        """Values polled by successful operations."""
        self.order: list[tuple[int, Any]] = []
        """Pairs of offset and value, in order. An offset with several values has several pairs."""
        self.place_of: dict[int, int] = {}
        """Ranks of the offsets, without the gaps that transaction markers leave."""
        self.offset_of: dict[Any, int] = {}
        """The lowest offset of each value."""
        self._records: dict[int, Record] = {}
        """The first record observed at each offset."""
        self._others: set[tuple[int, Any]] = set()
        """Other records at the same offsets."""
        self._confirmed: set[int] = set()
        """Offsets whose first record is in `read`."""

    def see(self, record: Record) -> None:
        """A record was polled, or acknowledged with its offset."""
        if self._records.setdefault(record[0], record) != record:
            self._others.add((record[0], record[1]))

    def poll(
        self, number: int, records: list[Record], before: tuple[int, int] | None, end: Op
    ) -> None:
        """Add polled records. `before` is the previous operation and its last offset."""
        start, ended_ok = records[0][0], end.type == OK
        if before is not None and before[1] != start - 1:
            self.jumps.append(Jump(number, before[0] == number, before[1], start))
        offsets = range(start, start + len(records))
        if list(map(self._records.get, offsets)) == records:
            if ended_ok:
                self._confirmed.update(offsets)
            return
        for record in records:
            self.see(record)
            if record[1] not in self.writer:
                self.early.setdefault(record[1], end.time)
        if ended_ok:
            self.read.update(value for _, value in records)
        for (one, _), (other, _) in pairwise(records):
            if other != one + 1:
                self.jumps.append(Jump(number, True, one, other))

    def settle_reads(self) -> None:
        """At the end of the history, add the confirmed offsets to `read`."""
        self.read.update(self._records[offset][1] for offset in self._confirmed)

    def settle_order(self) -> None:
        """At the end of the history, rank the offsets, and find the first one of each value."""
        self.order = [(offset, record[1]) for offset, record in sorted(self._records.items())]
        if self._others:
            others = sorted(self._others, key=str)
            self.order = sorted([*self.order, *others], key=itemgetter(0))
        self.offset_of = {value: offset for offset, value in reversed(self.order)}
        self.place_of = {offset: place for place, offset in enumerate(sorted(self._records))}

    def bounds(self) -> tuple[int, int] | None:
        """The first and the last offset that must exist at the end; None if the log is empty."""
        first = bisect_left(self.order, self.start, key=itemgetter(0)) if self.start else 0
        return (self.order[first][0], self.order[-1][0]) if first < len(self.order) else None


class _Logs(dict[Any, Log]):
    """Logs by key, either as a string or as in the history."""

    def __missing__(self, key: Any) -> Log:
        text = str(key)
        log = self[key] = Log(text) if key == text else self[text]
        return log


class _Client:
    """The position of a process, after its successful operations."""

    __slots__ = ("adrift", "polled", "sent")

    def __init__(self) -> None:
        self.sent: dict[Log, Any] = {}
        """The last value sent to each log."""
        self.polled: dict[Log, tuple[int, int]] = {}
        """The last poll of each log, and its last offset."""
        self.adrift = False
        """Its logs may be revoked and assigned again at any time."""


class VersionOrders:
    """The logs of a history; `Log.order` is the order of the writes.

    A log consists of all polled records, and of the sends that certainly took effect. Polls count
    whatever their outcome was: a consumer must never get a record that may disappear. `subscribed`:
    see `queue.judge`.
    """

    def __init__(self, history: Iterable[Op], *, subscribed: bool = False) -> None:
        self.invoked: dict[int, Op] = {}
        """Invocations by their number."""
        self.acknowledged: set[int] = set()
        """Successful operations that sent records."""
        self.since: list[tuple[int, Call]] = []
        """Operations that completed after the last send with a known outcome."""
        self.doubtful: dict[int, float] = {}
        """Transactions with an unknown outcome, and the time of their completion."""
        self._logs = _Logs()
        self._unsure: list[tuple[int, Log, Record]] = []
        """Records sent by operations with an unknown outcome."""
        self._subscribed = subscribed
        self._clients: defaultdict[int | str, _Client] = defaultdict(_Client)
        for number, call in ended(history):
            self._observe(number, call)
        self.logs = list(dict.fromkeys(self._logs.values()))
        self.committed = self._settle()
        """Operations whose sends took effect: they succeeded, or a record of theirs was read."""

    def _settle(self) -> set[int]:
        for log in self.logs:
            log.settle_reads()
        read = {number for number, log, record in self._unsure if record[1] in log.read}
        for number, log, record in self._unsure:
            if number in read and record[0] is not None:
                log.see(record)
        for log in self.logs:
            log.settle_order()
        return self.acknowledged | read

    def _observe(self, number: int, call: Call) -> None:
        invoke, end = call
        self.invoked[number] = invoke
        self.since.append((number, call))
        outcome = INFO if end is None else end.type
        if invoke.f in (SEND, POLL, TXN):
            value = invoke.value if end is None or end.value is None else end.value
            self._work(number, end or invoke._replace(type=INFO), value)
            if invoke.f == TXN:
                self._compare(number, value)
                if outcome == INFO:
                    self.doubtful[number] = inf if end is None else end.time
        elif invoke.f in (ASSIGN, SUBSCRIBE, CRASH) and outcome != FAIL:
            self._move(invoke)
        elif invoke.f == TRIM:
            for key, offset in invoke.value:
                self._logs[key].start = max(offset, self._logs[key].start)

    def _move(self, invoke: Op) -> None:
        """A consumer keeps its position in the logs that it keeps; a new client has none."""
        client = self._clients[invoke.process]
        client.adrift = invoke.f == SUBSCRIBE and self._subscribed
        kept = set() if client.adrift else {self._logs[key] for key in invoke.value or ()}
        client.polled = {log: client.polled[log] for log in client.polled.keys() & kept}

    def _work(self, number: int, end: Op, value: Any) -> None:
        client, outcome = self._clients[end.process], end.type
        sent, polled = client.sent, client.polled
        if outcome != OK:
            sent, polled = sent.copy(), polled.copy()
        if client.adrift:
            polled = {}
        for micro in value:
            if micro[0] == SEND:
                self._send(number, outcome, self._logs[micro[1]], micro[2], sent)
            elif micro[0] == REBALANCE:
                for key in micro[1]:
                    polled.pop(self._logs[key], None)
            elif len(micro) > 1:
                for key, records in micro[1].items():
                    if records:
                        log = self._logs[key]
                        log.poll(number, records, polled.get(log), end)
                        polled[log] = number, records[-1][0]

    def _compare(self, number: int, value: Any) -> None:
        """Find records that a transaction polled and sent itself."""
        for key, records in polled(value):
            log = self._logs[key]
            own = (value for _, value in records if log.writer.get(value) == number)
            log.precommitted.extend(own)

    def _send(self, number: int, outcome: str, log: Log, sent: Any, last: dict[Log, Any]) -> None:
        record = sent if type(sent) is list else [None, sent]
        value = record[1]
        if value in log.writer:
            raise ValueError(f"{value!r} was sent to log {log.key} twice")
        log.writer[value] = number
        if log in last:
            log.sends.append((last[log], value))
        last[log] = value
        if outcome == INFO:
            self._unsure.append((number, log, record))
            return
        self.since.clear()
        if outcome == OK:
            self.acknowledged.add(number)
            if record[0] is not None:
                log.see(record)
