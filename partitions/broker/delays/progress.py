"""Describes which records of a delay topic are done, in a few numbers however many there are.

A record is *done* when delivery has gone past it, whether it was delivered, cancelled or refused.
Records are delivered in the order of their keys, (due time, offset). One cursor in that order is
not enough, because a record may arrive with a time that the cursor has passed. So a cursor only
applies below its *horizon*, the offset up to which the log was known when it moved.

For example, offsets 0 to 9 are delivered up to time 500. Then offset 10 arrives, due at 300:

    event                               steps as (horizon, cursor)
    offset 7, due at 500, is delivered  (10, (500, 7))
    offset 10 is delivered              (10, (500, 7)), (11, (300, 10))
    offset 8, due at 600, is delivered  (11, (600, 8)), which covers both earlier steps

The steps form a staircase: horizons rise, and cursors fall. Usually there is one step.
"""

from struct import Struct
from typing import Final, NamedTuple

Key = tuple[int, int]
"""A key is a record's due time in ms and its offset. Records are delivered in this order."""

UNBOUNDED: Final = 2**63 - 1
FIRST_KEY: Final[Key] = (-1, -1)
LAST_KEY: Final[Key] = (UNBOUNDED, UNBOUNDED)
STEPS_MAX: Final = 16
"""The most `ProgressStep`s of a partition; records that arrive out of due order add them. At the
limit, due records at the offsets already covered are delivered before any newer one."""
STORED_STEPS_MAX: Final = 2 * STEPS_MAX
"""Stored delivery progress may have up to this many `ProgressStep`s. That exceeds STEPS_MAX because
a restored or mirrored delay topic has an extra step for the original's log start offset."""
_VERSION: Final = b"\x01"
_STEP: Final = Struct(">qqq")


class ProgressStep(NamedTuple):
    """States that delivery has gone past every record whose offset is below `horizon`, and whose
    (due time, offset) is at most `cursor`."""

    horizon: int
    cursor: Key


class DeliveryProgress(NamedTuple):
    """Describes which records of a delay topic's partition delivery has gone past (delivered,
    cancelled or refused). A record is among them if any of the `ProgressStep`s in `steps` covers
    it."""

    steps: tuple[ProgressStep, ...] = ()

    @property
    def horizon(self) -> int:
        """Return an offset at and above which no delayed record has been delivered or skipped
        yet."""
        return self.steps[-1].horizon if self.steps else 0

    def done_below(self, key: Key) -> int:
        """Return the offset below which every record whose (due time, offset) is at most `key` has
        been delivered or skipped."""
        below = 0
        for horizon, cursor in self.steps:
            if cursor < key:
                break
            below = horizon
        return below

    def is_done(self, due_ms: int, offset: int) -> bool:
        """Return whether delivery has gone past the record with this due time and offset."""
        return offset < self.done_below((due_ms, offset))

    def with_step(self, horizon: int, cursor: Key) -> DeliveryProgress:
        """Return this delivery progress extended to all records with an offset below `horizon` and
        a (due time, offset) of at most `cursor`.

        Existing `ProgressStep`s that this makes redundant are dropped.
        """
        if horizon <= self.done_below(cursor):
            return self
        kept = [step for step in self.steps if step.horizon > horizon or step.cursor > cursor]
        return DeliveryProgress(tuple(sorted([*kept, ProgressStep(horizon, cursor)])))

    def union(self, other: DeliveryProgress) -> DeliveryProgress:
        """Return the delivery progress in which a record counts as delivered or skipped if it does
        so in this progress or in `other`."""
        united = self
        for horizon, cursor in other.steps:
            united = united.with_step(horizon, cursor)
        return united

    def joined(self, first_waiting: Key) -> DeliveryProgress:
        """Return delivery progress that covers the same records with fewer `ProgressStep`s, if
        possible.

        `first_waiting` is the smallest (due time, offset) among the undelivered records whose
        offsets are below `self.horizon`.
        """
        passed = [step.cursor for step in self.steps if step.cursor < first_waiting]
        return self.with_step(self.horizon, passed[0]) if passed else self


NO_PROGRESS: Final = DeliveryProgress()


def encode_progress(progress: DeliveryProgress) -> bytes:
    """Serialize which records of a delay topic are delivered, as a version byte and 24 bytes for
    each `ProgressStep`."""
    return _VERSION + b"".join([_STEP.pack(horizon, *cursor) for horizon, cursor in progress.steps])


def decode_progress(data: bytes) -> DeliveryProgress:
    """Decode delivery progress. Raise ValueError for anything that `encode_progress` does not
    write."""
    count, rest = divmod(len(data) - 1, _STEP.size)
    if data[:1] != _VERSION or rest or count > STORED_STEPS_MAX:
        raise ValueError(f"these {len(data)} bytes are not the progress of a delay topic")
    steps = [
        ProgressStep(horizon, (due, offset)) for horizon, due, offset in _STEP.iter_unpack(data[1:])
    ]
    progress = DeliveryProgress(tuple(steps))
    if NO_PROGRESS.union(progress) != progress:
        raise ValueError(
            "the stored delivery progress of a delay topic is invalid: its steps are out of order"
        )
    return progress
