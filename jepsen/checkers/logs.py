"""Reconstructs logs from a history of sends and polls.

A log is a topic partition; a record is `[offset, value]`. Keys are strings here, because JSON has
`["poll", {"5": ...}]` where a send has the key 5. Values are numbers or strings, unique in each
log.

Histories are as long as their runs, so the values of operations are not kept, and nothing is stored
for a poll that continues at the next offset with known records.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import count
from math import inf
from operator import itemgetter
from typing import Any, Final, NamedTuple

from jepsen.histories.operation import (
    FAIL,
    INFO,
    OK,
    POLL,
    REBALANCE,
    HistoryCall,
    Mention,
    Op,
    new,
    spans,
)

SEND: Final = "send"
TXN: Final = "txn"
ASSIGN: Final = "assign"
SUBSCRIBE: Final = "subscribe"
CRASH: Final = "crash"
TRIM: Final = "trim"

Record = list[Any]


def polled(value: Any) -> Iterator[tuple[Any, list[Record]]]:
    """Yield each partition (key) from which an operation polled records, with those records.
    `value` is the operation's list of sends and polls."""
    for micro in value:
        if micro[0] == POLL and len(micro) > 1:
            yield from ((key, records) for key, records in micro[1].items() if records)


class Jump(NamedTuple):
    """A consumer's move to an offset other than the next one."""

    call: int
    """The invocation number of the poll that jumped."""
    inside: bool
    """Whether the jump from `start` to `end` was within one operation. Otherwise `start` is from
    the process's previous successful poll."""
    start: int
    end: int


class ObservedLog:
    """One partition, as far as the history's sends and polls reveal it."""

    def __init__(self, key: str) -> None:
        self.key = key
        self.writer: dict[Any, int] = {}
        """The invocation number of the operation that sent each value."""
        self.sends: list[tuple[Any, Any]] = []
        """Pairs of values that one process sent directly after each other."""
        self.jumps: list[Jump] = []
        self.start = 0
        """Records before this offset may have been deleted."""
        self.precommitted: list[Any] = []
        """Values that were polled by the very transaction that sent them."""
        self.early: dict[Any, tuple[int, int]] = {}
        """Values polled before their send completed, each with the invocation number and the
        completion time of the first poll that returned it."""
        self.unsent: dict[Any, int] = {}
        """Polled values whose send has not completed so far, each with the invocation number of the
        last poll that returned it."""
        self.read: set[Any] = set()
        """Values that successful operations polled."""
        self.order: list[tuple[int, Any]] = []
        """Every observed (offset, value), sorted by offset. An offset appears more than once if
        operations saw different values there."""
        self.position_of: dict[int, int] = {}
        """Each observed offset's index among the observed offsets. Consecutive records thus have
        consecutive indexes, even if a transaction marker lies between them."""
        self.offset_of: dict[Any, int] = {}
        """The lowest offset at which each value was seen."""
        self.values: dict[int, Any] = {}
        """The first value that was seen at each offset."""
        self.others: dict[tuple[int, Any], int] = {}
        """Where operations saw different values at one offset: every (offset, value) but the first,
        with the invocation number of the first operation that saw it."""

    def see(self, number: int, offset: int, value: Any) -> None:
        """Record that operation `number` polled this record, or had it acknowledged at this
        offset."""
        if self.values.setdefault(offset, value) != value:
            self.others.setdefault((offset, value), number)

    def poll(
        self, number: int, records: list[Record], before: tuple[int, int] | None, end: Op
    ) -> None:
        """Add the records that operation `number` polled from this partition, and note any jump in
        their offsets.

        `before` is the invocation number and last offset of the same process's previous poll of the
        partition, or None if its position is unknown.
        """
        last, values, is_ok = records[0][0] - 1, self.values, end.type == OK
        if before is not None and before[1] != last:
            self.jumps.append(new(Jump, (number, before[0] == number, before[1], last + 1)))
        read, writer = self.read, self.writer
        for offset, value in records:
            if offset != last + 1:
                self.jumps.append(new(Jump, (number, True, last, offset)))
            last = offset
            if values.setdefault(offset, value) != value:
                self.see(number, offset, value)
            if is_ok:
                read.add(value)
            if value not in writer:
                self.early.setdefault(value, (number, end.time))
                self.unsent[value] = number
            elif writer[value] == number:
                self.precommitted.append(value)

    def settle(self) -> None:
        """Sort the observed records by offset, and build the lookup tables `position_of` and
        `offset_of`. Call this once the whole history has been read."""
        self.order = sorted(self.values.items())
        self.position_of = dict(zip(map(itemgetter(0), self.order), count()))
        if self.others:
            others = sorted(self.others, key=str)
            self.order = sorted([*self.order, *others], key=itemgetter(0))
        self.offset_of = dict(map(itemgetter(1, 0), reversed(self.order)))

    def bounds(self) -> tuple[int, int] | None:
        """Return the lowest and the highest observed offset that was not deleted on purpose, or
        None if there is none. A complete final read of the partition must cover this range."""
        first = bisect_left(self.order, self.start, key=itemgetter(0)) if self.start else 0
        return (self.order[first][0], self.order[-1][0]) if first < len(self.order) else None


class _Logs(dict[Any, ObservedLog]):
    """The `ObservedLog` of each partition, created on first use.

    The keys 5 and "5" give the same log, because JSON turns keys of maps into strings.
    """

    def __missing__(self, key: Any) -> ObservedLog:
        text = str(key)
        log = self[key] = ObservedLog(text) if key == text else self[text]
        return log


class _Client:
    """What one process has last sent to and polled from each partition, in successful operations.

    Only its successful operations count.
    """

    __slots__ = ("adrift", "polled", "sent")

    def __init__(self) -> None:
        self.sent: dict[ObservedLog, Any] = {}
        """The last value sent."""
        self.polled: dict[ObservedLog, tuple[int, int]] = {}
        """The invocation number of the last poll, and the last offset that it returned."""
        self.adrift = False
        """Whether the process is in a consumer group, whose rebalances may reset its position at
        any time. Its polls then need not continue where its previous operation ended."""


class VersionOrders:
    """Reconstructs the content of every partition from a history of sends and polls.

    The order of a partition's records (Jepsen's version order) is in `ObservedLog.order`.

    A partition consists of all polled records, and of the sends that certainly took effect. Polls
    count whatever their outcome was, because a consumer must never get a record that may disappear.
    With `subscribed`, a rebalance may reset a subscribed consumer's position between any two
    operations.
    """

    def __init__(self, history: Iterable[Op], *, subscribed: bool = False) -> None:
        self.invoked: dict[int, Mention] = {}
        """How messages refer to each operation, by invocation number. The items are in the order of
        completions."""
        self.acknowledged: set[int] = set()
        """The invocation numbers of the successful operations that sent records."""
        self.since: list[tuple[int, HistoryCall]] = []
        """The operations that completed after the last send with a known outcome, with their
        invocation numbers. The checker looks among them for the final read of all partitions."""
        self.doubtful: dict[int, float] = {}
        """The completion time of each transaction with an unknown outcome."""
        self._logs = _Logs()
        self._unsure: list[tuple[int, ObservedLog, Record]] = []
        """Records sent by operations with an unknown outcome."""
        self._subscribed = subscribed
        self._clients: defaultdict[int | str, _Client] = defaultdict(_Client)
        self._read(history)
        self.logs = list(dict.fromkeys(self._logs.values()))
        self.committed = self._settle()
        """The invocation numbers of the operations whose sends certainly took effect: they
        succeeded, or one of their records was read."""

    def _settle(self) -> set[int]:
        read = {number for number, log, record in self._unsure if record[1] in log.read}
        for number, log, record in self._unsure:
            if number in read and record[0] is not None:
                log.see(number, record[0], record[1])
        for log in self.logs:
            log.settle()
        return self.acknowledged | read

    def _read(self, history: Iterable[Op]) -> None:
        for number, _, _, invoke, end in spans(history):
            f = invoke.f
            self.invoked[number] = invoke.process, f, invoke.time
            if f in (SEND, POLL, TXN):
                value = invoke.value if end is None or end.value is None else end.value
                if f == TXN and (end is None or end.type == INFO):
                    self.doubtful[number] = inf if end is None else end.time
                has_sent = self._work(number, end or invoke._replace(type=INFO), value)
                if has_sent and end is not None and end.type != INFO:
                    if end.type == OK:
                        self.acknowledged.add(number)
                    self.since.clear()
                    continue
            elif f in (ASSIGN, SUBSCRIBE, CRASH) and (end is None or end.type != FAIL):
                self._move(invoke)
            elif f == TRIM:
                for key, offset in invoke.value:
                    self._logs[key].start = max(offset, self._logs[key].start)
            self.since.append((number, new(HistoryCall, (invoke, end))))

    def _move(self, invoke: Op) -> None:
        """Process an `assign`, `subscribe` or `crash` operation: forget the consumer's position in
        every partition that it does not keep."""
        client = self._clients[invoke.process]
        client.adrift = invoke.f == SUBSCRIBE and self._subscribed
        kept = set() if client.adrift else {self._logs[key] for key in invoke.value or ()}
        client.polled = {log: client.polled[log] for log in client.polled.keys() & kept}

    def _work(self, number: int, end: Op, parts: Any) -> bool:
        """Process an operation's sends and polls, and return whether it has a send."""
        client, outcome, logs = self._clients[end.process], end.type, self._logs
        sent, polled, has_sent = client.sent, client.polled, False
        # A failed or unknown operation is checked, but must not move the process's position.
        if outcome != OK:
            sent, polled = sent.copy(), polled.copy()
        if outcome == INFO:  # It may have polled records that it does not tell.
            client.polled = {}
        if client.adrift:
            polled = {}
        for part in parts:
            if part[0] == SEND:
                has_sent = True
                self._send(number, outcome, logs[part[1]], part[2], sent)
            elif part[0] == REBALANCE:
                for key in part[1]:
                    polled.pop(logs[key], None)
            elif len(part) > 1:
                for key, records in part[1].items():
                    if records:
                        log = logs[key]
                        log.poll(number, records, polled.get(log), end)
                        polled[log] = number, records[-1][0]
        return has_sent

    def _send(
        self, number: int, outcome: str, log: ObservedLog, sent: Any, last: dict[ObservedLog, Any]
    ) -> None:
        offset, value = sent if type(sent) is list else (None, sent)
        if value in log.writer:
            raise ValueError(f"{value!r} was sent to log {log.key} twice")
        log.writer[value] = number
        if log.unsent and log.unsent.pop(value, None) == number:
            log.precommitted.append(value)
        if log in last:
            log.sends.append((last[log], value))
        last[log] = value
        if outcome == INFO:
            self._unsure.append((number, log, [offset, value]))
        elif outcome == OK and offset is not None and log.values.setdefault(offset, value) != value:
            log.see(number, offset, value)
