"""Records are written to a delay topic, some are cancelled, and its target is read."""

from __future__ import annotations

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
"""The keys are the partitions of the delay topic.

The first gets no transactions, so that more is known of its order. Only the last gets records that
are due in an hour, which hold up its retention.
"""
DELAY_MS_MAX: Final = 1500
HOUR_MS: Final = 3_600_000
BURST_MAX: Final = 4
"""A write has at most this many records, which form one batch."""
WRITE, CANCEL, TRIM = 0.45, 0.53, 0.58
"""These are the cumulative probabilities of a write, a cancel and a trim. All other operations are
reads."""
NEAR_MS: Final = 2 * DELAY_MS_MAX
"""At the end of a run, records that are due more than this far ahead are cancelled, which proves
that they were still waiting."""
CANCELS_MAX: Final = 100


class DelayWorkload:
    """A workload that writes delayed records, cancels some, and reads the delay topic's target.

    `jepsen.checkers.delays` describes the operations. The values are 1, 2, 3 and so on.

    `trim` deletes what has been read of the target. Retention would exercise the brokers in the
    same way, but might delete a duplicate that nobody has seen.
    """

    client: ClassVar[str] = "delay"
    checks: ClassVar[str] = "delayed records arrive once, in order and not early, unless cancelled"
    expects = Expects(writes=["write"], reads=["read"], keys=KEYS, keys_of=first_item)

    def __init__(self) -> None:
        self._written = 0
        self._awaited: dict[int, dict[int, tuple[int, int]]] = {key: {} for key in KEYS}
        """The offset and the due time of each record that still has to arrive, by key and value."""
        self._arrived: set[int] = set()
        self._asked: set[tuple[int, int]] = set()
        """The keys and offsets of the cancels that have not failed."""
        self._positions = dict.fromkeys(KEYS, 0)
        self._idle_ms = dict.fromkeys(KEYS, 0)
        """When a read of each key last found nothing."""
        self._ending_ms = inf
        """When the first of the last reads was answered."""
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
        """Read until every awaited record has arrived, and those that must not arrive are well past
        due."""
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
