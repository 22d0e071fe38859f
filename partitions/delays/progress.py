"""Which records of a delay topic are done, in a few numbers however many there are.

Records are delivered in the order of their keys, (due time, offset). One cursor in that order is
not enough, because a record may arrive with a time that the cursor has passed. So a cursor only
applies below its *horizon*, the offset up to which the log was known when it moved. The steps form
a staircase: horizons rise, and cursors fall. Usually there is one step.
"""

from __future__ import annotations

from struct import Struct
from typing import Final, NamedTuple

Key = tuple[int, int]
"""A record's due time and offset."""

UNBOUNDED: Final = 2**63 - 1
FIRST_KEY: Final[Key] = (-1, -1)
LAST_KEY: Final[Key] = (UNBOUNDED, UNBOUNDED)
STEPS_MAX: Final = 16
"""With so many steps, the records below the last horizon are delivered before any newer one."""
STORED_STEPS_MAX: Final = 2 * STEPS_MAX
"""The copy of a delay topic also has a step for the start of the original's log."""
_VERSION: Final = b"\x01"
_STEP: Final = Struct(">qqq")


class ProgressStep(NamedTuple):
    """The records below the offset `horizon` are done up to the key `cursor`, inclusive."""

    horizon: int
    cursor: Key


class DeliveryProgress(NamedTuple):
    """The records that one of the steps covers are done."""

    steps: tuple[ProgressStep, ...] = ()

    @property
    def horizon(self) -> int:
        """No record from this offset on is done."""
        return self.steps[-1].horizon if self.steps else 0

    def done_below(self, key: Key) -> int:
        """The offset below which records with this key, or an earlier one, are done."""
        below = 0
        for horizon, cursor in self.steps:
            if cursor < key:
                break
            below = horizon
        return below

    def is_done(self, due_ms: int, offset: int) -> bool:
        """Has this record left the delay topic?"""
        return offset < self.done_below((due_ms, offset))

    def with_step(self, horizon: int, cursor: Key) -> DeliveryProgress:
        """With these records done too, and without steps that others cover."""
        if horizon <= self.done_below(cursor):
            return self
        kept = [step for step in self.steps if step.horizon > horizon or step.cursor > cursor]
        return DeliveryProgress(tuple(sorted([*kept, ProgressStep(horizon, cursor)])))

    def union(self, other: DeliveryProgress) -> DeliveryProgress:
        """The records that are done in either."""
        united = self
        for horizon, cursor in other.steps:
            united = united.with_step(horizon, cursor)
        return united

    def joined(self, first_waiting: Key) -> DeliveryProgress:
        """The same records in fewer steps, given the first key below the horizon that waits."""
        passed = [step.cursor for step in self.steps if step.cursor < first_waiting]
        return self.with_step(self.horizon, passed[0]) if passed else self


NO_PROGRESS: Final = DeliveryProgress()


def encode_progress(progress: DeliveryProgress) -> bytes:
    """A version byte, and 24 bytes for each step."""
    return _VERSION + b"".join([_STEP.pack(horizon, *cursor) for horizon, cursor in progress.steps])


def decode_progress(data: bytes) -> DeliveryProgress:
    """Raises ValueError for anything that `encode_progress` does not write."""
    count, rest = divmod(len(data) - 1, _STEP.size)
    if data[:1] != _VERSION or rest or count > STORED_STEPS_MAX:
        raise ValueError(f"these {len(data)} bytes are not the progress of a delay topic")
    steps = [
        ProgressStep(horizon, (due, offset)) for horizon, due, offset in _STEP.iter_unpack(data[1:])
    ]
    progress = DeliveryProgress(tuple(steps))
    if NO_PROGRESS.union(progress) != progress:
        raise ValueError("the steps of a delay topic's progress are out of order")
    return progress
