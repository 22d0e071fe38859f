"""Checks a share group (KIP-932): every record is accepted once, or becomes a dead letter.

The operations are described in `deliveries`.

**What proves an acquisition lock.** A deposed leader that has not noticed yet may deliver records
that other consumers have or had. Nobody can prevent that, but these deliveries cannot be
acknowledged. So a delivery only counts in one of these cases:

- It was acknowledged, and not only renewed. Then the lock was valid from the response to the poll
  until the acknowledgement.
- It came from the node that had answered the earlier acknowledgement. A node knows what it has
  answered itself.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from itertools import pairwise
from math import inf
from typing import Any, Final

from jepsen.checkers.deliveries import (
    ACCEPT,
    FINAL,
    REJECT,
    RELEASE,
    REPLACED,
    DeliveryHistory,
    OffsetFacts,
    PolledLog,
    PolledRecord,
)
from jepsen.checkers.logs import SEND
from jepsen.checkers.verdict import Found, Loss, Verdict, collected
from jepsen.histories.garbage_collection import gc_disabled
from jepsen.histories.operation import FAIL, Op

NAMES: Final = {ACCEPT: "accepted", REJECT: "rejected", RELEASE: "released"}


@gc_disabled()
def judge(history: Iterable[Op], limit: int) -> Verdict:
    """Check a share group's history, in which a record may be delivered at most `limit` times.

    Before the final polls, records may simply not have been delivered yet. The verdict is then
    unknown, and no record counts as lost.
    """
    group = _Group(DeliveryHistory(history), limit)
    anomalies, counts = collected(group.anomalies())
    verdict = Verdict(not anomalies, anomalies, {**group.figures(), "anomalies": counts})
    verdict.lose(group.losses)
    if verdict.valid and not group.is_complete():
        verdict.doubt("it is not known what became of every record")
    return verdict


class _Group:
    def __init__(self, deliveries: DeliveryHistory, limit: int) -> None:
        self._deliveries = deliveries
        self._logs = deliveries.logs.values()
        self._limit = limit
        self.losses: list[Loss] = []

    def figures(self) -> dict[str, int]:
        """Count the records that were sent, delivered, and acknowledged with each type."""
        records = [record for log in self._logs for record in log.records.values()]
        return {
            "sent": sum(record.sent for record in records),
            "delivered": sum(len(record.deliveries) for record in records),
            **{name: self._deliveries.acknowledged[kind] for kind, name in NAMES.items()},
        }

    def is_complete(self) -> bool:
        """Return whether share consumers have acknowledged anything at all, and every successfully
        sent record was accepted or moved to the dead-letter topic."""
        known = not any(log.missing() for log in self._logs)
        return known and any(self._deliveries.acknowledged.values())

    def anomalies(self) -> Iterator[Found]:
        for log in self._logs:
            yield from self._sources(log)
            yield from self._responses(log)
            for offset, record in log.records.items():
                for name, sentence in self._of_record(log, offset, record):
                    yield name, f"offset {offset} of key {log.key} {sentence}"
            if self._deliveries.has_all_dead_letters():
                for offset in log.missing():
                    if log.is_drained() or self._has_failed(log.records[offset]):
                        yield "lost-write", self._lost(log, offset)

    def _sources(self, log: PolledLog) -> Iterator[Found]:
        """Yield an anomaly for each record that was never sent, whose send failed, that was seen
        before it was sent, or that is at two offsets. Producers attempt each send only once, so
        retries explain no duplicate."""
        offsets: dict[Any, int] = {}
        for offset, record in log.records.items():
            seen = log.dead_letters.get(offset, inf)
            if record.deliveries:
                seen = min(seen, record.deliveries[0].ended)
            for value, position in record.values.items():
                begun, outcome = log.sends.get(value, (0, None))
                if value == REPLACED:
                    continue
                if outcome is None:
                    name, said = "unexpected", "was never sent"
                elif outcome == FAIL:
                    name, said = "G1a", "was delivered, although its send had failed"
                elif seen < begun:
                    name, said = "future-read", "was seen before it was sent"
                elif offsets.setdefault(value, offset) != offset:
                    name, said = "duplicate", f"is also at offset {offsets[value]}"
                else:
                    continue
                has = f"{self._deliveries.named(position)} has {value!r} at offset {offset}"
                yield name, f"{has} of key {log.key}, which {said}"

    def _responses(self, log: PolledLog) -> Iterator[Found]:
        for poll in log.polls:
            for one, other in pairwise(poll):
                if other.offset <= one.offset:
                    said = f"had offset {other.offset} of key {log.key} after {one.offset}"
                    yield "int-nonmonotonic-poll", f"{self._named(one)} {said}"
        for offset, ended in log.unheld:
            said = f"acknowledged offset {offset} of key {log.key}, which this process never got"
            yield "unexpected", f"{self._deliveries.named(ended)} {said}"

    def _has_failed(self, record: OffsetFacts) -> bool:
        """Return whether the record was rejected, or released at the limit of its deliveries."""
        return any(
            each.kind == REJECT or (each.kind == RELEASE and each.count >= self._limit)
            for each in record.deliveries
        )

    def _lost(self, log: PolledLog, offset: int) -> str:
        record = log.records[offset]
        first = min(record.values.values())
        if self._deliveries.lines[first][1] == SEND:
            self.losses.append((self._deliveries.lines[first], None))
        seen, sent = record.deliveries, self._deliveries.named(first)
        last = (
            f"the last delivery was {self._told(seen[-1])}" if seen else "no poll ever returned it"
        )
        where = f"offset {offset} of key {log.key}, known from {sent},"
        return f"{where} was not accepted, has no dead letter, and is not delivered: {last}"

    def _of_record(self, log: PolledLog, offset: int, record: OffsetFacts) -> Iterator[Found]:
        if len(record.values) > 1:
            held = (f"{x!r} in {self._deliveries.named(at)}" for x, at in record.values.items())
            yield "inconsistent-offsets", f"holds {', and '.join(held)}"
        if record.has_dead_letter:
            dead_letter = f"has a dead letter in {self._deliveries.named(log.dead_letters[offset])}"
            if any(each.kind == ACCEPT for each in record.deliveries):
                yield "unexpected", f"was accepted, but {dead_letter}"
            if not record.deliveries and len(log.unknown) < self._limit:
                yield "unexpected", f"{dead_letter}, but was never delivered"
        several = len(record.deliveries) > 1
        for each in record.deliveries:
            if not 0 < each.count <= self._limit:
                said = f"had delivery {each.count} of {self._limit}"
                yield "too-many-deliveries", f"{said}: {self._named(each)}"
            if several and each.kind:
                yield from self._again(record, each)
            if each.kind == RELEASE and each.count < self._limit and REPLACED not in record.values:
                yield from self._overtaken(log, record, each)

    def _again(self, record: OffsetFacts, before: PolledRecord) -> Iterator[Found]:
        """Compare the acknowledged delivery `before` with every other delivery of the same record,
        and yield the anomalies, such as a redelivery after an accept."""
        for after in record.deliveries:
            if after is before or not (after.kind or after.node == before.node):
                continue
            name = _compared(before, after)
            if name is not None:
                yield name, f"had {self._told(before)}, and {self._told(after)}"

    def _overtaken(
        self, log: PolledLog, record: OffsetFacts, released: PolledRecord
    ) -> Iterator[Found]:
        """Yield an anomaly if a later offset was delivered while this released record was
        available.

        Available records must be delivered in the order of their offsets.
        """
        others = [each.begun for each in record.deliveries if each.ended > released.asked]
        until = min(others, default=len(self._deliveries.lines))
        first = bisect_right(log.polls, released.answered, key=lambda poll: poll[0].begun)
        for position in range(first, len(log.polls)):
            poll = log.polls[position]
            last = poll[-1]
            if last.begun > until:
                return
            if (
                last.offset > released.offset
                and last.ended < until
                and any(each.kind for each in poll)
                and not any(a < last.ended and b > released.asked for a, b in log.unknown)
            ):
                said = (
                    f"was released by {self._named(released)}, but offset {last.offset} was first"
                )
                yield "overtaken", f"{said}: {self._named(last)}"
                return

    def _told(self, delivery: PolledRecord) -> str:
        end = f", {NAMES[delivery.kind]}" if delivery.kind else ""
        return f"{self._named(delivery)}, number {delivery.count}{end}"

    def _named(self, delivery: PolledRecord) -> str:
        at_s = self._deliveries.lines[delivery.ended][2] / 1e9
        return f"process {delivery.process}'s poll of node {delivery.node} at {at_s:.6f} s"


def _compared(before: PolledRecord, after: PolledRecord) -> str | None:
    """Return the anomaly that two deliveries of a record form, or None. `before` was acknowledged.

    redelivered            `after` was polled or acknowledged after an accept or a reject
    forgotten-deliveries   `after` follows a release, but its delivery count is no higher
    two-holders            `after` arrived while `before` still held the lock
    """
    is_later = after.begun > before.answered
    if before.kind in FINAL and (is_later or after.asked > before.answered):
        return "redelivered"
    if is_later:
        return "forgotten-deliveries" if after.count <= before.count else None
    is_inside = before.ended < after.ended < before.asked
    return "two-holders" if is_inside and (after.kind or after.begun > before.ended) else None
