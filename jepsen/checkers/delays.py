"""Checks delayed delivery. A delay topic holds each record until it is due, and then delivers it to
a target topic. Every record must arrive there once, in order, and not early.

Each operation has these arguments, and its completion appends the results:

    write   [key, producer, [[value, timing, ms], ...]]   results: offset, now, stamp
    cancel  [key, offsets]                                results: the cancelled offsets
    read    [key, offset]                                 results: now, records

A key is a partition number of both topics. A record that was read is
`[offset, value, timestamp, is intact]`. `now` is the client's wall clock, which is always correct.
`stamp` is the time at which the delay topic's leader appended the batch. A record is due `ms` after
`now` if its timing is AT, and otherwise `ms` after `stamp`. A write or a cancel with an unknown
outcome may have happened or not.

Leaders' clocks may be wrong, so a record counts as early in two cases:

- Its timestamp in the target topic is before its due time, if only by a millisecond.
- A client read it before any node's clock can have shown its due time. This test relies on nothing
  that brokers report.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import chain
from math import inf
from typing import Any, Final, NamedTuple

from jepsen.checkers.verdict import Found, Verdict, collected
from jepsen.checkers.wall_clocks import MS, WallClocks
from jepsen.histories.operation import FAIL, INFO, NEMESIS, OK, Mention, Op, mention, named, spans

AT, AFTER, DEFAULT = "at", "after", "default"
"""What sets a record's due time: the header `deliver-at`, the header `deliver-after`, or the
topic's default delay."""
PLAIN, IDEMPOTENT, COMMIT, ABORT = "plain", "idempotent", "commit", "abort"
"""Kinds of producer. The last two write in a transaction, and commit or abort it."""
ON_PURPOSE: Final = "on purpose"
"""A write has this error if it reached the delay topic and was then aborted deliberately."""
PARTITIONS: Final = 3
DEFAULT_MS: Final = 300
"""The workload sets the delay topic's `delay.default.ms` to this."""
PATIENCE_MS: Final = 20_000
"""A delayed record counts as lost if it has not been delivered this long after it was due, while
there is no fault."""
SLACK_MS: Final = 50
"""The clocks of the clients and of nodes without a fault may differ by this much."""


def due_ms(timing: str, ms: int, now: int, stamp: int) -> int:
    """Return when an acknowledged delayed record is due, in milliseconds since 1970.

    With the timing AT, that is `ms` after `now`, the client's clock at the write. Otherwise it is
    `ms` after `stamp`, the time at which the broker appended the record.
    """
    return ms + (now if timing == AT else stamp)


@dataclass(slots=True)
class _Written:
    """A record that a client tried to write to the delay topic.

    `offset` and `due` are -1 unless the write was acknowledged.
    """

    key: int
    value: int
    timing: str
    ms: int
    invoke: Op
    end: Op | None
    offset: int = -1
    due: int = -1

    @property
    def outcome(self) -> str:
        return FAIL if self.invoke.value[1] == ABORT else self.end.type if self.end else INFO

    def __str__(self) -> str:
        return f"{self.value}, from {named(self.invoke)},"


class _Arrival(NamedTuple):
    """A record in the target topic, with the first read that returned it."""

    key: int
    offset: int
    value: int
    timestamp: int
    is_intact: bool
    begun: int
    read: Op

    @property
    def place(self) -> str:
        return f"offset {self.offset} of the target's partition {self.key}"


def judge(history: Iterable[Op]) -> Verdict:
    """Check that every delayed record arrives in its target topic once, in order and not early,
    unless it was cancelled or aborted."""
    seen = _Seen(history)
    missing = [each for each in seen.written.values() if seen.is_missing(each)]
    lost = [each for each in missing if seen.is_lost(each)]
    said = "was acknowledged and not cancelled, but has not arrived"
    anomalies, counts = collected(
        chain(
            seen.found,
            *(_arrivals(seen, key) for key in sorted(seen.target)),
            *(_order(seen, key) for key in sorted(seen.target)),
            (("lost-write", f"{each} {said}") for each in lost),
        )
    )
    arrived = [seen.written[value] for value in seen.arrived if value in seen.written]
    figures = {
        "delivered": len(arrived),
        "cancelled": len(seen.cancelled),
        "aborted": sum(each.end.error == ON_PURPOSE for each in seen.written.values() if each.end),
        "anomalies": counts,
    }
    verdict = Verdict(not anomalies, anomalies, figures)
    verdict.lose((mention(each.invoke), seen.last_reads.get(each.key)) for each in lost)
    if len(missing) > len(lost):
        verdict.doubt(f"the reads end while {len(missing) - len(lost)} records may still arrive")
    if not any(each.ms > 0 for each in arrived):
        verdict.doubt("no record has waited and then arrived")
    return verdict


class _Seen:
    """What a history shows about each delayed record."""

    def __init__(self, history: Iterable[Op]) -> None:
        self.clocks = WallClocks()
        self.written: dict[int, _Written] = {}
        """By the record's unique value."""
        self.target = defaultdict[int, dict[int, _Arrival]](dict)
        """The records read from the target topic, by partition and offset."""
        self.cancelled: dict[tuple[int, int], Op] = {}
        """The successful cancellations, by the record's partition and offset."""
        self.first_transaction: dict[int, int] = {}
        """When the first transactional write to each partition began."""
        self.found: list[Found] = []
        """Anomalies that show within a single operation."""
        self.last_reads: dict[int, Mention] = {}
        """The last successful read of each partition."""
        self._maybe_cancelled: set[tuple[int, int]] = set()
        self._too_late: dict[tuple[int, int], int] = {}
        """When a cancellation was told that the record was no longer waiting, by partition and
        offset of the delay topic."""
        self._taken: dict[tuple[int, int], _Written] = {}
        self._idle: dict[int, tuple[int, int, int]] = {}
        """The last empty read of each partition of the target: when it began, the client's wall
        clock, and the requested offset."""
        for _, _, _, invoke, end in spans(self._noting_faults(history)):
            if invoke.f == "read" and end is not None and end.type == OK:
                self.last_reads[invoke.value[0]] = mention(invoke)
            if invoke.f == "write":
                self._write(invoke, end)
            elif invoke.f == "cancel":
                self._cancel(invoke, end)
            elif invoke.f == "read" and end is not None and end.type == OK:
                self._read(invoke, end)
        self.arrived = {each.value for log in self.target.values() for each in log.values()}

    def _noting_faults(self, history: Iterable[Op]) -> Iterator[Op]:
        for op in history:
            if op.process == NEMESIS:
                self.clocks.note(op)
            yield op

    def _write(self, invoke: Op, end: Op | None) -> None:
        key, producer, records = invoke.value
        if producer in (COMMIT, ABORT):
            self.first_transaction[key] = min(
                invoke.time, self.first_transaction.get(key, invoke.time)
            )
        for number, (value, timing, ms) in enumerate(records):
            if value in self.written:
                raise ValueError(f"{value!r} was written twice")
            record = self.written[value] = _Written(key, value, timing, ms, invoke, end)
            if end is not None and record.outcome == OK:
                offset, now, stamp = end.value[3:]
                record.offset, record.due = offset + number, due_ms(timing, ms, now, stamp)
                other = self._taken.setdefault((key, record.offset), record)
                if other is not record:
                    said = f"got offset {record.offset} of the delay topic, like {other.value}"
                    self.found.append(("inconsistent-offsets", f"{record} {said}"))

    def _cancel(self, invoke: Op, end: Op | None) -> None:
        key, offsets = invoke.value
        for offset in offsets:
            if end is None or end.type == INFO:
                self._maybe_cancelled.add((key, offset))
            elif end.type == OK and offset in end.value[2]:
                self.cancelled[key, offset] = end
            elif end.type == OK:
                self._too_late[key, offset] = end.time

    def _read(self, invoke: Op, end: Op) -> None:
        key, first, now, records = end.value
        if not records and invoke.time >= self._idle.get(key, (-inf,))[0]:
            self._idle[key] = invoke.time, now, first
        for expected, record in enumerate(records, first):
            offset, value, timestamp, is_intact = record
            arrival = _Arrival(key, offset, value, timestamp, is_intact, invoke.time, end)
            known = self.target[key].setdefault(offset, arrival)
            if offset != expected:
                name = "poll-skip" if offset > expected else "nonmonotonic-poll"
                self.found.append((name, f"{named(end)} has {arrival.place}, not {expected}"))
            if (known.value, known.timestamp, known.is_intact) != (value, timestamp, is_intact):
                said = f"has {record} at {arrival.place}, unlike {named(known.read)}"
                self.found.append(("inconsistent-offsets", f"{named(end)} {said}"))

    def is_missing(self, record: _Written) -> bool:
        """Return whether the record was acknowledged, certainly not cancelled, and never read."""
        place = record.key, record.offset
        is_excused = place in self.cancelled or place in self._maybe_cancelled
        return record.outcome == OK and record.value not in self.arrived and not is_excused

    def is_lost(self, record: _Written) -> bool:
        """Return whether a delayed record that has not arrived counts as lost: a client read its
        target partition to the end, long after the record was due and the faults were healed."""
        assert record.end is not None
        if record.key not in self._idle:
            return False
        begun, now, end = self._idle[record.key]
        refused = self._too_late.get((record.key, record.offset))
        since = max(self.clocks.healed, record.end.time, refused or 0)
        is_overdue = refused is not None or now >= record.due + PATIENCE_MS
        is_all = len(self.target[record.key]) == end
        return is_overdue and is_all and begun >= since + PATIENCE_MS * MS


def _arrivals(seen: _Seen, key: int) -> Iterator[Found]:
    first: dict[int, _Arrival] = {}
    for _, arrival in sorted(seen.target[key].items()):
        record, place = seen.written.get(arrival.value), arrival.place
        if record is None:
            said = f"has {arrival.value} at {place}, which nobody wrote"
            yield "unexpected", f"{named(arrival.read)} {said}"
            continue
        if (before := first.setdefault(record.value, arrival)) is not arrival:
            yield "duplicate", f"{record} is at {place}, and also at offset {before.offset}"
        if record.key != key:
            yield "wrong-partition", f"{record} waited in partition {record.key}, and is at {place}"
        if not arrival.is_intact:
            yield "changed-record", f"{record} has another key, value or headers at {place}"
        if record.outcome == FAIL:
            yield "G1a", f"{record} was aborted or refused, but is at {place}"
        if cancel := seen.cancelled.get((record.key, record.offset)):
            yield "cancelled-delivery", f"{record} is at {place}, despite {named(cancel)}"
        if arrival.read.time < record.invoke.time:
            yield "future-read", f"{record} was in {named(arrival.read)} before it was written"
        elif how := _how_early(seen.clocks, record, arrival):
            yield "early-delivery", f"{record} {how}"


def _how_early(clocks: WallClocks, record: _Written, arrival: _Arrival) -> str:
    read, begun = arrival.read, record.invoke.time
    now: int = read.value[2]
    # This is the soonest that the record can be due: the wall clock when its write began, plus the
    # delay. A relative delay starts at the leader's clock, which may have been behind.
    earliest = now - (read.time - begun) / MS + record.ms - SLACK_MS
    if record.timing != AT:
        is_known = record.end is not None and record.outcome == OK
        earliest -= clocks.behind_ms(
            begun, record.end.time if record.end and is_known else read.time
        )
    earliest = max(earliest, record.due)
    if arrival.timestamp < earliest:
        early_ms = earliest - arrival.timestamp
        return f"was delivered {early_ms:.0f} ms before its time, by the leader's own clock"
    early_ms = earliest - now - clocks.ahead_ms(arrival.begun, read.time)
    if early_ms > SLACK_MS:
        return f"was in {named(read)}, {early_ms:.0f} ms before any clock can have shown its time"
    return ""


def _order(seen: _Seen, key: int) -> Iterator[Found]:
    """Yield an anomaly for each delayed record that was delivered after another record with a later
    due time, although it was already waiting in the delay topic when the other was delivered.

    The record is known to have been waiting by then in two cases:

    - A record with a higher offset in the delay topic had been delivered.
    - It was acknowledged before any clock showed the other record's due time, and no open
      transaction can have held it back.
    """
    values = dict.fromkeys(each.value for _, each in sorted(seen.target[key].items()))
    known = (seen.written.get(value) for value in values)
    ahead: list[tuple[_Written, int]] = []
    """A stack of the delivered records that are due later than all records delivered after them.
    Each comes with the highest delay-topic offset delivered up to then. It is used to find the most
    recently delivered record that is due later than a given one."""
    highest, latest = -1, None
    for record in (each for each in known if each and each.outcome == OK and each.key == key):
        while ahead and _rank(ahead[-1][0]) < _rank(record):
            ahead.pop()
        other = None
        if ahead and ahead[-1][1] > record.offset:
            other = ahead[-1][0]
        elif latest and _rank(latest) > _rank(record) and _waits_by(seen, record) < latest.due:
            other = latest
        if other is not None:
            said = f"arrived after {other.value}, which was due {other.due - record.due} ms later"
            yield "delivery-order", f"{record} {said}, although they waited together"
        highest, latest = max(highest, record.offset), max(latest or record, record, key=_rank)
        ahead.append((record, highest))


def _rank(record: _Written) -> tuple[int, int]:
    return record.due, record.offset


def _waits_by(seen: _Seen, record: _Written) -> float:
    """Return a time, in ms since 1970, by which this acknowledged record was certainly waiting for
    delivery in the delay topic, even by the fastest clock of any node.

    The result is infinite if an earlier open transaction may have kept the record from being
    scheduled.
    """
    begun, end = record.invoke.time, record.end
    assert end is not None
    if seen.first_transaction.get(record.key, inf) <= end.time:
        return inf
    now: Any = end.value[4]
    return float(now + (end.time - begun) / MS + seen.clocks.ahead_ms(begun, end.time) + SLACK_MS)
