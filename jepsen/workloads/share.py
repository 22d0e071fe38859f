"""Consumers of a share group accept, reject and release records, or keep them until the lock
expires."""

from collections import Counter, defaultdict
from collections.abc import Iterable
from random import Random
from typing import Any, ClassVar, Final

from jepsen.checkers import share_groups
from jepsen.checkers.deliveries import ACCEPT, IDLE_POLLS, IDLE_READS, REJECT, RELEASE, RENEW
from jepsen.checkers.expectations import Expects, keys_of_parts
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import FAIL, OK, Op
from jepsen.workloads.workload import Invocation

KEYS: Final = (0, 1, 2)
DELIVERIES_MAX: Final = 10
SETTINGS: Final = {
    "group.share.delivery.count.limit": str(DELIVERIES_MAX),
    "group.share.record.lock.duration.ms": "1000",
    "errors.deadletterqueue.auto.create.topics.enable": "true",
}
"""The brokers need these settings for this workload: short acquisition locks, and dead letters."""
BURST_MAX: Final = 4
"""A send has at most this many records, which form one batch."""
POLLED_MAX: Final = 10
BAD: Final = 20
"""One in this many records is released by its consumer on every delivery, and another one is always
rejected, so that both end in the dead-letter topic."""
KEPT, RENEWED, PARTLY = 0.05, 0.15, 0.3
"""Thresholds on a random number from 0 to 1 that decide what a consumer does with polled records.
Below KEPT, it sets them aside unacknowledged; below RENEWED, it renews their locks; below PARTLY,
it acknowledges some of them; otherwise, all."""
LATE: Final = 0.05
"""The probability that a consumer's next operation acknowledges the records that it had set aside
earlier. Some of their acquisition locks have expired by then."""
READS_PER_POLL: Final = 10
"""In the final reads, after this many empty reads of the dead-letter topic, a process polls the
partitions whose failed records have not appeared there yet.

A partition's new leader loads the share group's state, and writes the pending dead letters, only
when it is polled.
"""

_RecordId = tuple[int, int]
"""A record is identified by its key (the partition) and its offset."""
_Held = tuple[int, dict[int, int]]
"""The records that a process has acquired: their key (the partition), and their values by
offset."""


class ShareWorkload:
    """A workload that produces records and consumes them in a share group. The values sent to each
    partition are 1, 2, 3 and so on."""

    client: ClassVar[str] = "share"
    checks: ClassVar[str] = "every record is accepted once, or has a dead letter"
    expects = Expects(
        writes=["send"],
        reads=["poll"],
        keys=KEYS,
        keys_of=keys_of_parts,
        needs={"no worker got a record": lambda op: op.f == "poll" and op.value["records"]},
    )

    def __init__(self) -> None:
        self._sent = Counter[int]()
        self._members: set[int | str] = set()
        self._held: dict[int | str, _Held] = {}
        """The records that each process has acquired, and is about to acknowledge."""
        self._kept: dict[int | str, _Held] = {}
        """The records that each process has acquired and then deliberately left unacknowledged. It
        may acknowledge them later, after their acquisition locks have expired."""
        self._open: set[_RecordId] = set()
        """The records whose send was acknowledged, and that have been neither accepted by a
        consumer nor seen in the dead-letter topic yet."""
        self._closed: set[_RecordId] = set()
        """The records that a consumer has accepted, or that have been seen in the dead-letter
        topic."""
        self._last: set[_RecordId] = set()
        """The records that have reached the delivery count limit."""
        self._failed: set[_RecordId] = set()
        """The records that were rejected, or released after their last delivery, and so need a dead
        letter."""
        self._idle_polls = Counter[tuple[int | str, int]]()
        """The number of consecutive polls that returned no record, by process and partition."""
        self._idle_reads = Counter[int | str]()
        """The number of consecutive reads that found no dead letter, by process."""
        self._due = defaultdict[int | str, set[int]](set)
        """For each process, the partitions that it has to poll before it reads the dead-letter
        topic again. The poll makes a new leader write its pending dead letters."""

    def next(self, process: int, random: Random) -> Invocation:
        if process not in self._members:
            return "subscribe", list(KEYS)
        draw = random.random()
        if process in self._held:
            if draw > KEPT:
                return self._finish(process, draw, random)
            self._kept[process] = self._held.pop(process)
        elif process in self._kept and draw < LATE:
            key, values = self._kept.pop(process)
            return "acknowledge", {"key": key, "done": [[offset, ACCEPT] for offset in values]}
        key = random.choice(KEYS)
        if random.random() < 0.5:
            return self._poll(key, random.randint(1, POLLED_MAX))
        return "send", [
            ["send", key, self._new_value(key)] for _ in range(random.randint(1, BURST_MAX))
        ]

    def _new_value(self, key: int) -> int:
        self._sent[key] += 1
        return self._sent[key]

    def _poll(self, key: int, count: int, done: list[list[int]] | None = None) -> Invocation:
        return "poll", {"key": key, "count": count, "done": done or []}

    def _finish(self, process: int, draw: float, random: Random) -> Invocation:
        """Return an operation that acknowledges some or all of the records that the process holds,
        or renews their locks. Half of the acknowledgements are sent as part of the next poll."""
        key, values = self._held[process]
        if draw < RENEWED:
            return "acknowledge", {"key": key, "done": [[offset, RENEW] for offset in values]}
        chosen = [n for n in values if draw > PARTLY or random.random() < 0.5] or list(values)
        done = [[offset, _fate(values.pop(offset), random)] for offset in chosen]
        if not values:
            del self._held[process]
            if random.random() < 0.5:
                return self._poll(key, random.randint(1, POLLED_MAX), done)
        return "acknowledge", {"key": key, "done": done}

    def last(self, process: int) -> Invocation | None:
        """Return the next operation of the final phase, or None when it is over: the process polls
        and accepts all remaining records, and then reads the dead-letter topic."""
        if process not in self._members:
            return "subscribe", list(KEYS)
        keys = {key for key, _ in self._open - self._failed}
        left = [key for key in sorted(keys) if self._idle_polls[process, key] < IDLE_POLLS]
        left = left or sorted(self._due[process])
        if process not in self._held:
            if left:
                return self._poll(left[0], POLLED_MAX)
            is_over = not self._open or self._idle_reads[process] >= IDLE_READS
            return None if is_over else ("letters", None)
        key, values = self._held.pop(process)
        done = [[offset, ACCEPT] for offset in values]
        if key in left:
            return self._poll(key, POLLED_MAX, done)
        return "acknowledge", {"key": key, "done": done}

    def ended(self, op: Op) -> None:
        if op.f == "subscribe" and op.type == OK:
            self._members.add(op.process)
        elif op.f == "send" and op.type == OK:
            self._open |= {(key, offset) for _, key, (offset, _) in op.value} - self._closed
        elif op.f == "letters" and op.type == OK:
            self._idle_reads[op.process] += 1
            if op.value:
                self._idle_reads[op.process] = 0
            self._close({(key, offset) for key, offset in op.value})
            if self._idle_reads[op.process] % READS_PER_POLL == READS_PER_POLL - 1:
                self._due[op.process] = {key for key, _ in self._open}
        elif op.f in ("poll", "acknowledge"):
            self._acknowledged(op)
            if op.f == "poll" and op.type == OK:
                self._polled(op.process, op.value)

    def _acknowledged(self, op: Op) -> None:
        if op.type == FAIL:
            self._held.pop(op.process, None)  # the locks are lost
        elif not op.value.get("refused"):
            done = [((op.value["key"], offset), kind) for offset, kind in op.value["done"]]
            self._close({record_id for record_id, kind in done if kind == ACCEPT})
            if op.type == OK:
                last = {record_id for record_id, kind in done if kind == RELEASE} & self._last
                self._failed |= last | {record_id for record_id, kind in done if kind == REJECT}

    def _polled(self, process: int | str, value: Any) -> None:
        key, records = value["key"], value["records"]
        record_id = process, key
        self._due[process].discard(key)
        self._idle_polls[record_id] = 0 if records else self._idle_polls[record_id] + 1
        if records:
            self._held[process] = key, {offset: value for offset, value, _ in records}
        self._last |= {(key, offset) for offset, _, count in records if count >= DELIVERIES_MAX}

    def _close(self, record_ids: set[_RecordId]) -> None:
        self._closed |= record_ids
        self._open -= record_ids

    def judge(self, history: Iterable[Op]) -> Verdict:
        return share_groups.judge(history, DELIVERIES_MAX)


def _fate(value: int, random: Random) -> int:
    """Choose the type of acknowledgement for a record: accept, release or reject."""
    if value % BAD < 2:
        return REJECT if value % BAD else RELEASE
    return RELEASE if random.random() < 0.1 else ACCEPT
