"""Checks logs like Kafka's: no lost, duplicated or reordered records.

The operations are those of Jepsen's workload for Kafka, `jepsen.tests.kafka`:

- `send`, `poll` and `txn` have lists of micro-operations. `["send", key, value]` completes as
  `["send", key, [offset, value]]`, and `["poll"]` as `["poll", {key: [[offset, value], ...]}]`.
  Logs without new records are omitted: Jepsen's own checker fails on them. Jepsen has a separate
  log of rebalances; here they are micro-operations: see `operation.REBALANCE`.
- `assign` and `subscribe` have a list of keys. A consumer keeps its position in the keys that it
  keeps.
- `crash` replaces the client.
- `trim` deletes the records before an offset. Its value is a list of `[key, offset]`. Jepsen has no
  such operation.

After the last send, a process assigns all logs to itself, and polls from the beginning until there
are no more records. Without this final read, missing records are unknown, so a history is neither
valid nor has lost records. So a run can be checked at any time.

If one record of a `txn` with an unknown outcome was read, it has committed, and all the others must
be there. They were sent before its completion, so the final read has passed them if it has a record
that was sent later. Otherwise it has to wait for them.
"""

from bisect import bisect, bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from itertools import chain
from operator import itemgetter
from typing import Any, Final

from jepsen.checkers.logs import ASSIGN, SEND, ObservedLog, Record, VersionOrders, polled
from jepsen.checkers.verdict import Found, Loss, Verdict, collected
from jepsen.histories.garbage_collection import gc_disabled
from jepsen.histories.operation import OK, POLL, HistoryCall, Op, mentioned

IDLE_POLLS: Final = 20
"""A consumer that reads all partitions at the end of a test counts as finished after this many
empty polls in a row."""
IDLE_POLLS_MAX: Final = 300
"""Once a consumer at the end of a test has had this many empty polls in a row, the records that it
has not reached count as lost, even if other consumers got them. The number is high because clients
may connect slowly."""
ALLOWED: Final = frozenset({"int-send-skip"})
"""Anomalies that do not make a verdict invalid. Jepsen's `int-send-skip` is a gap between the
offsets of one transaction's sends, which is normal in Kafka: other producers may write in
between."""


@gc_disabled()
def judge(history: Iterable[Op], *, subscribed: bool = False) -> Verdict:
    """Check a history of sends and polls for lost, duplicated and reordered records. Raises
    ValueError if it is not a history of that kind.

    With `subscribed`, the history has consumer groups with changing members. Partitions of a
    subscribed process may be revoked and assigned again between two operations, so it need not keep
    its position.
    """
    return judge_orders(VersionOrders(history, subscribed=subscribed))


def judge_orders(orders: VersionOrders) -> Verdict:
    """Check for lost, duplicated and reordered records, given the partitions' contents as already
    reconstructed from a history."""
    final = _FinalRead(orders)
    logs = [_Judged(log, orders, final) for log in orders.logs]
    anomalies, counts = collected(chain.from_iterable(logs))
    figures = {
        "operations": dict(Counter(map(itemgetter(1), orders.invoked.values()))),
        "logs": len(orders.logs),
        "sent": sum(len(log.writer) for log in orders.logs),
        "acknowledged": sum(
            number in orders.acknowledged for log in orders.logs for number in log.writer.values()
        ),
        "lost": sum(len(log.losses) for log in logs),
        "there": sum(log.count_remaining() for log in logs),
        "polled": sum(len(log.read) for log in orders.logs),
        "anomalies": counts,
    }
    if orders.doubtful:
        figures["unknown but committed"] = len(orders.doubtful.keys() & orders.committed)
    verdict = Verdict(not counts.keys() - ALLOWED, anomalies, figures)
    verdict.lose(loss for log in logs for loss in log.losses.values())
    if verdict.valid and (not final.complete or any(log.unread for log in logs)):
        verdict.doubt("no final read has all records")
    verdict.allow(ALLOWED)
    return verdict


class _Judged:
    """Yields the anomalies of one partition: lost, duplicated and reordered records."""

    def __init__(self, log: ObservedLog, orders: VersionOrders, final: _FinalRead) -> None:
        self._log = log
        self._orders = orders
        self._final = final
        doubtful = orders.doubtful.keys() & orders.committed
        left = log.writer.keys() - log.read if doubtful and not log.start else ()
        self.unread = self._by_offset(
            value for value in left if log.writer[value] in doubtful and value not in log.offset_of
        )
        """Values that a transaction with an unknown outcome sent, and that were never seen. They
        must exist, because another record of that transaction was read, so it has committed."""
        self.losses: dict[Any, Loss] = {}
        """By value, each lost record's acknowledged send, and the poll that should have returned
        it, if one is known. It is filled while the partition's anomalies are iterated."""

    def __iter__(self) -> Iterator[Found]:
        yield from self._places()
        yield from self._sources()
        yield from self._poll_order()
        yield from self._send_order()
        if self._final.reached_all or self._final.ended:
            yield from self._lost()
            yield from self._torn()
        if self._final.ended:
            yield from self._unseen()
        for number, first, began in self._final.late_starts(self._log.key):
            said = f"began at offset {began} of log {self._log.key}, and another one at {first}"
            yield "poll-skip", f"the final read after {self._named(number)} {said}"

    def count_remaining(self) -> int:
        """Return how many records the partition has at the end. Iterate the anomalies first.

        Without a final read from the beginning, all records count that are not known to be gone.
        """
        log = self._log
        if self._final.has_read_everything():
            return len(self._final.offsets(log.key))
        kept = {offset for offset, value in log.order if value not in self.losses}
        return sum(offset >= log.start for offset in kept)

    def _places(self) -> Iterator[Found]:
        log = self._log
        if log.others:
            for offset, values in _several(log.order):
                who = self._named(log.others[offset, values[-1]])
                said = f"holds {values}: {who} has {values[-1]!r} there"
                yield "inconsistent-offsets", f"offset {offset} of log {log.key} {said}"
        if len(log.offset_of) < len(log.order):
            for value, offsets in _several((value, offset) for offset, value in log.order):
                yield "duplicate", f"{self._sent(value)} is at offsets {offsets}"

    def _sources(self) -> Iterator[Found]:
        log = self._log
        for value in self._by_offset(log.offset_of.keys() - log.writer.keys()):
            who = self._named(log.early[value][0])
            yield "unexpected", f"{who} has {value!r} in log {log.key}, which was never sent"
        committed = self._orders.committed
        failed = [value for value, number in log.writer.items() if number not in committed]
        for value in self._by_offset(log.read.intersection(failed)):
            yield "G1a", f"{self._sent(value)} was read, although the send had failed"
        for value in log.precommitted:
            yield "precommitted-read", f"{self._sent(value)} was polled by the same transaction"
        for value, (number, time) in log.early.items():
            if value in log.writer and time < self._orders.invoked[log.writer[value]][2]:
                said = f"was polled before, by {self._named(number)}"
                yield "future-read", f"{self._sent(value)} {said}"

    def _lost(self) -> Iterator[Found]:
        log = self._log
        unread = log.offset_of.keys() - log.read
        if unread:
            reached = max(map(log.offset_of.__getitem__, log.read), default=-1)
            for value in self._by_offset(unread):
                committed = log.writer.get(value) in self._orders.committed
                if committed and log.start <= log.offset_of[value] <= reached:
                    said = f"was never read, although offset {reached} was"
                    if log.writer[value] not in self._orders.acknowledged:
                        said += ". Its transaction was never acknowledged, but partly read"
                    yield "lost-write", f"{self._lose(value)} {said}"

    def _torn(self) -> Iterator[Found]:
        if not self.unread:
            return
        log, orders = self._log, self._orders
        sends = (orders.invoked[log.writer[value]] for value in log.read & log.writer.keys())
        latest = max((time for _, _, time in sends), default=0)
        for value in self.unread:
            if self._final.is_idle or orders.doubtful[log.writer[value]] < latest:
                said = "was never read, although another record of the transaction was"
                yield "lost-write", f"{self._sent(value)} {said}"

    def _unseen(self) -> Iterator[Found]:
        """Yield acknowledged records that were never polled, or are missing in the final read."""
        log, reached = self._log, self._final.reached(self._log.key)
        gone = {value for _, value in log.order[bisect(log.order, reached, key=itemgetter(0)) :]}
        if self._final.complete and log.jumps:  # Records may also be gone from the middle.
            gone |= log.read - self._final.values(log.key)
        for value in self._by_offset(gone | (log.writer.keys() - log.read)):
            trimmed = log.offset_of.get(value, log.start) < log.start
            if log.writer.get(value) in self._orders.acknowledged and not trimmed:
                said = "was read, and is missing now" if value in log.read else "was never read"
                yield "unseen", f"{self._lose(value)} {said}"

    def _poll_order(self) -> Iterator[Found]:
        bounds = self._log.bounds()
        kept = bounds[0] if bounds and self._log.start else self._log.start
        """The first offset whose record was not deleted on purpose. It may be above the log start
        offset, where a transaction marker may lie."""
        position_of = self._log.position_of
        for number, inside, start, end in self._log.jumps:
            if position_of[end] != position_of[start] + 1 and not start < end <= kept:
                yield self._step(POLL, number, inside, start, end)

    def _send_order(self) -> Iterator[Found]:
        log = self._log
        offset_of, position_of, writer = log.offset_of.get, log.position_of, log.writer
        for before, value in log.sends:
            start, end = offset_of(before), offset_of(value)
            if start is not None and end is not None and end != start + 1:
                inside = writer[before] == writer[value]
                if end <= start or (inside and position_of[end] != position_of[start] + 1):
                    yield self._step(SEND, writer[value], inside, start, end)

    def _step(self, what: str, number: int, inside: bool, start: int, end: int) -> Found:
        """Describe a poll or send that skipped records or went backwards."""
        log, where = self._log, "int-" if inside else ""
        skipped = log.position_of[end] - log.position_of[start] - 1
        said = f"{self._named(number)} went from offset {start} of log {log.key} to {end}"
        if skipped < 0:
            return f"{where}nonmonotonic-{what}", said
        return f"{where}{what}-skip", f"{said}, skipping {skipped} records"

    def _by_offset(self, values: Iterable[Any]) -> list[Any]:
        """Sort values by offset, so that the result does not depend on hashes."""
        return sorted(values, key=lambda value: (self._log.offset_of.get(value, -1), str(value)))

    def _lose(self, value: Any) -> str:
        """Note that the record with this value is lost, and return a phrase that says which
        operation sent or polled it, for the anomaly's text."""
        log, orders = self._log, self._orders
        if log.writer.get(value) in orders.acknowledged:
            poll = self._final.passing(log.key, log.offset_of.get(value, 0))
            read = None if poll is None else orders.invoked[poll]
            self.losses[value] = orders.invoked[log.writer[value]], read
        return self._sent(value)

    def _sent(self, value: Any) -> str:
        log = self._log
        if value in log.writer:
            return f"{value!r}, sent to log {log.key} by {self._named(log.writer[value])},"
        return f"{value!r}, polled from log {log.key} by {self._named(log.early[value][0])},"

    def _named(self, number: int) -> str:
        """Describe the operation with this invocation number, including its time."""
        return mentioned(self._orders.invoked[number])


def _several(pairs: Iterable[tuple[Any, Any]]) -> Iterator[tuple[Any, list[Any]]]:
    """Yield each key that is paired with several values, and those values."""
    found: defaultdict[Any, list[Any]] = defaultdict(list)
    for one, other in pairs:
        found[one].append(other)
    return ((one, others) for one, others in found.items() if len(others) > 1)


class _FinalReader:
    """A consumer of the final read: after the last send, it assigns and polls all partitions."""

    def __init__(self, number: int) -> None:
        self.number = number
        """The invocation number of its `assign`."""
        self.began: dict[str, int] = {}
        """The first offset that it polled from each partition."""
        self.reached: dict[str, int] = {}
        """The last offset that it polled from each partition."""
        self.idle_polls = 0
        """Its empty polls in a row."""
        self.polls: defaultdict[str, list[tuple[int, int]]] = defaultdict(list)
        """By partition, its polls that returned records, as (last offset, invocation number)."""
        self.records: defaultdict[str, list[Record]] = defaultdict(list)
        self.last_poll: int | None = None

    def poll(self, number: int, value: Any) -> None:
        """Track a consumer's progress through one more successful poll, given that poll's
        invocation number and result."""
        self.last_poll = number
        self.idle_polls += 1
        for key, records in polled(value):
            self.began.setdefault(str(key), records[0][0])
            self.reached[str(key)] = records[-1][0]
            self.polls[str(key)].append((records[-1][0], number))
            self.records[str(key)] += records
            self.idle_polls = 0


class _FinalRead:
    """Combines the final readers, to decide whether an unpolled record is lost or just unread."""

    def __init__(self, orders: VersionOrders) -> None:
        bounds = {log.key: log.bounds() for log in orders.logs}
        self._bounds = {key: found for key, found in bounds.items() if found is not None}
        self._readers: dict[int | str, _FinalReader] = {}
        sends = chain.from_iterable(log.writer.values() for log in orders.logs)
        last_send = max(sends, default=-1)
        for number, call in orders.since:
            if number > last_send:
                self._follow(number, call)
        self._first = {line[0]: number for number, line in reversed(orders.invoked.items())}
        """The invocation number of each process's first operation."""
        readers = self._readers.values()
        there = any(log.order for log in orders.logs)
        done = [each for each in readers if there and self._is_done(each)]
        self.reached_all = bool(done)
        """Whether a reader got to the last known offset of every partition. Records that nobody
        polled were then skipped, and count as lost."""
        self.complete = any(map(self._is_complete, done))
        """Whether one reader read every log from its first record to its last."""
        self.is_idle = any(reader.idle_polls >= IDLE_POLLS for reader in readers)
        """Whether a reader ended with at least IDLE_POLLS empty polls in a row, so that no more
        records are expected."""
        self.ended = self.complete or self.is_idle
        """Whether the readers have finished. Any record that they did not poll is then missing, and
        not just unread."""

    def reached(self, key: str) -> int:
        """Return the offset up to which the test's final read has covered this partition.

        That is the highest offset that any consumer polled. But if some consumers gave up after
        IDLE_POLLS_MAX empty polls, it is the lowest offset at which one of them stopped.
        """
        readers = self._readers.values()
        gave_up = [
            reader.reached.get(key, -1) for reader in readers if reader.idle_polls >= IDLE_POLLS_MAX
        ]
        return min(gave_up or [max(reader.reached.get(key, -1) for reader in readers)])

    def has_read_everything(self) -> bool:
        """Return whether some reader began at the start of the logs, and came to their end."""
        return self.complete or any(
            self._first[process] == reader.number
            and (reader.idle_polls >= IDLE_POLLS or self._is_done(reader))
            for process, reader in self._readers.items()
        )

    def offsets(self, key: str) -> set[int]:
        """Return the offsets that any final reader has polled from this partition."""
        return {offset for each in self._readers.values() for offset, _ in each.records[key]}

    def values(self, key: str) -> set[Any]:
        """Return the values that any final reader has polled from this partition."""
        return {value for each in self._readers.values() for _, value in each.records[key]}

    def passing(self, key: str, offset: int) -> int | None:
        """Return the invocation number of the poll that should have returned this offset in the
        test's final read: the first poll that reached it or went beyond it.

        If no poll got that far, return the consumer's last poll, or None if there was none.
        """
        readers = self._readers.values()
        if (reader := max(readers, key=lambda r: r.reached.get(key, -1), default=None)) is None:
            return None
        polls = reader.polls[key]
        position = bisect_left(polls, offset, key=itemgetter(0))
        return polls[position][1] if position < len(polls) else reader.last_poll

    def late_starts(self, key: str) -> Iterator[tuple[int, int, int]]:
        """Yield the newly started consumers of the test's final read that skipped the first records
        of this partition, although another consumer read them.

        Each item has the invocation number of the consumer's `assign`, the partition's first
        offset, and the first offset that the consumer polled.
        """
        if self.complete and key in self._bounds:
            first = self._bounds[key][0]
            for process, reader in self._readers.items():
                if self._first[process] == reader.number and reader.began.get(key, first) > first:
                    yield reader.number, first, reader.began[key]

    def _follow(self, number: int, call: HistoryCall) -> None:
        invoke, end = call
        if end is None or end.type != OK:
            self._readers.pop(invoke.process, None)
        elif invoke.f == POLL and invoke.process in self._readers:
            self._readers[invoke.process].poll(number, end.value)
        elif invoke.f == ASSIGN and self._bounds.keys() <= set(map(str, invoke.value)):
            self._readers[invoke.process] = _FinalReader(number)

    def _is_done(self, reader: _FinalReader) -> bool:
        return all(reader.reached.get(key, -1) >= last for key, (_, last) in self._bounds.items())

    def _is_complete(self, reader: _FinalReader) -> bool:
        return all(reader.began[key] <= first for key, (first, _) in self._bounds.items())
