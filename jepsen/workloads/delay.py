"""The workload `delay`: clients write records to a delay topic, which holds them until they are
due, cancel some of them, and read the target topic to which the rest are delivered."""

from collections.abc import Iterable
from math import inf
from random import Random
from typing import Any, ClassVar, Final

from jepsen.checkers import delays
from jepsen.checkers.delays import ABORT, AFTER, AT, COMMIT, DEFAULT, IDEMPOTENT, PLAIN
from jepsen.checkers.expectations import Expects, first_item
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import FAIL, INFO, OK, Op
from jepsen.workloads.workload import Invocation

KEYS: Final = tuple(range(delays.PARTITIONS))
"""The workload's keys are the partition numbers of the delay topic (which holds records until they
are due).

The first partition gets no transactions, so that its order of delivery can be checked more
strictly. Only the last gets records that are due in an hour, which keep retention from deleting its
log.
"""
DELAY_MS_MAX: Final = 1500
HOUR_MS: Final = 3_600_000
BURST_MAX: Final = 4
"""A write has at most this many records, which form one batch."""
WRITE, CANCEL, TRIM = 0.45, 0.53, 0.58
"""Thresholds on a random number from 0 to 1 that choose the next operation. Below WRITE, it writes
delayed records; below CANCEL, it cancels some; below TRIM, it deletes the delivered records that
have been read; otherwise, it reads."""
NEAR_MS: Final = 2 * DELAY_MS_MAX
"""At the end of a run, the workload cancels the records that are due more than this many
milliseconds ahead, instead of waiting for them. A successful cancellation proves that the broker
had not lost them."""
CANCELS_MAX: Final = 100


class DelayWorkload:
    """A workload that writes records to a delay topic, which holds them until they are due, cancels
    some, and reads the target topic to which the rest are delivered.

    `jepsen.checkers.delays` describes the operations. The records' values are 1, 2, 3 and so on.

    The operation `trim` deletes the target topic's records that have been read. Retention would
    exercise the brokers in the same way, but might delete a duplicate that nobody has seen.
    """

    client: ClassVar[str] = "delay"
    checks: ClassVar[str] = "delayed records arrive once, in order and not early, unless cancelled"
    expects = Expects(writes=["write"], reads=["read"], keys=KEYS, keys_of=first_item)

    def __init__(self) -> None:
        self._written = 0
        self._awaited: dict[int, dict[int, tuple[int, int]]] = {key: {} for key in KEYS}
        """The written records that still have to be delivered: (offset, due time in ms) by
        partition and value."""
        self._arrived: set[int] = set()
        self._asked: set[tuple[int, int]] = set()
        """The partition and offset of each delayed record whose cancellation has been requested,
        unless that request has failed."""
        self._positions = dict.fromkeys(KEYS, 0)
        self._idle_ms = dict.fromkeys(KEYS, 0)
        """For each partition of the target topic, the time in milliseconds at which a read last
        found no new record."""
        self._ending_ms = inf
        """The time in milliseconds at which the first of the final reads (after the last heal) was
        answered. It is infinite until then."""
        self._is_ending = False

    def next(self, process: int, random: Random) -> Invocation:
        key, draw = random.choice(KEYS), random.random()
        if draw < WRITE:
            producers = (PLAIN, IDEMPOTENT, COMMIT, ABORT)[: 4 if key else 2]
            records = [self._record(key, random) for _ in range(random.randint(1, BURST_MAX))]
            return "write", [key, random.choice(producers), records]
        if draw < CANCEL and (offsets := self._uncancelled(key, -inf)):
            return self._cancel(key, random.sample(offsets, min(2, len(offsets))))
        return "trim" if CANCEL <= draw < TRIM else "read", [key, self._positions[key]]

    def _record(self, key: int, random: Random) -> list[Any]:
        self._written += 1
        timing = random.choice((AT, AT, AFTER, AFTER, DEFAULT))
        if timing == DEFAULT:
            return [self._written, timing, delays.DEFAULT_MS]
        if key == KEYS[-1] and random.random() < 0.02:
            return [self._written, timing, HOUR_MS]
        least_ms = -DELAY_MS_MAX // 2 if timing == AT else 0
        return [self._written, timing, random.randint(least_ms, DELAY_MS_MAX)]

    def _uncancelled(self, key: int, after_ms: float) -> list[int]:
        later = (offset for offset, due in self._awaited[key].values() if due > after_ms)
        return [offset for offset in later if (key, offset) not in self._asked]

    def _cancel(self, key: int, offsets: list[int]) -> Invocation:
        self._asked.update((key, offset) for offset in offsets)
        return "cancel", [key, sorted(offsets)]

    def last(self, process: int) -> Invocation | None:
        """Return the next operation of the final phase, or None when it is over.

        Records that are due far in the future are cancelled. Reading goes on until all other
        records have been delivered, and until those that must not be delivered are well past their
        due time.
        """
        self._is_ending = True
        for key in KEYS:
            if offsets := self._uncancelled(key, self._ending_ms + NEAR_MS):
                return self._cancel(key, offsets[:CANCELS_MAX])
        left = [key for key in KEYS if self._idle_ms[key] <= self._ending_ms + self._wait_ms(key)]
        if not left:
            return None
        key = min(left, key=self._idle_ms.__getitem__)
        return "read", [key, self._positions[key]]

    def _wait_ms(self, key: int) -> int:
        return 2 * NEAR_MS + delays.PATIENCE_MS if self._awaited[key] else DELAY_MS_MAX

    def ended(self, op: Op) -> None:
        if op.f == "cancel":
            self._cancelled(op)
        elif op.f == "write" and op.type == OK:
            key, _, records, first, now, stamp = op.value
            for offset, (value, timing, ms) in enumerate(records, first):
                if value not in self._arrived:
                    self._awaited[key][value] = offset, delays.due_ms(timing, ms, now, stamp)
        elif op.f == "read" and op.type == OK:
            self._read(*op.value)

    def _cancelled(self, op: Op) -> None:
        key, offsets = op.value[:2]
        if op.type == FAIL:
            self._asked -= {(key, offset) for offset in offsets}
            return
        gone = set(offsets if op.type == INFO else op.value[2])
        awaited = self._awaited[key].items()
        self._awaited[key] = {value: each for value, each in awaited if each[0] not in gone}

    def _read(self, key: int, first: int, now: int, records: list[Any]) -> None:
        if self._is_ending:
            self._ending_ms = min(self._ending_ms, now)
        if not records:
            self._idle_ms[key] = now
        for offset, value, _, _ in records:
            self._positions[key] = max(self._positions[key], offset + 1)
            self._arrived.add(value)
            self._awaited[key].pop(value, None)

    def judge(self, history: Iterable[Op]) -> Verdict:
        return delays.judge(history)
