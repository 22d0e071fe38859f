"""The expiry of idempotent producers, by the clock of the partition's leader.

Timestamps of batches are the clients' choice, and say nothing about when they were written. So the
leader puts its own time into the log now and then, as a CONTROL entry: all batches before it were
written by then. When such a sample is older than `producer.id.expiration.ms`, the next entry says
so, and every replica forgets the producers whose last batch is before the sample. No replica looks
at its own clock, and producing costs nothing.
"""

from collections.abc import Iterable
from typing import NamedTuple

from partitions.broker.storage.states.controls import CLOCK_SAMPLES_MAX, LeaderClock

SAMPLES_PER_EXPIRATION = 8
"""The leader's clock is sampled this often in `producer.id.expiration.ms`. So a producer may be
forgotten up to an eighth of that time late."""


class ClockSample(NamedTuple):
    """One reading of the leader's clock, by which idle producers expire: the batches below `offset`
    were written at or before `time_ms`."""

    offset: int
    time_ms: int


class ProducerExpiry:
    """Decides when a log's idle producers expire. It keeps the samples of the leader's clock that
    were committed to the log, each until it is older than `producer.id.expiration.ms`."""

    __slots__ = ("samples",)

    def __init__(self, samples: Iterable[ClockSample] = ()) -> None:
        self.samples = list(samples)
        """Committed and not yet expired, in the order of their offsets."""

    def wanted(self, now_ms: int, end_offset: int, expiration_ms: int) -> LeaderClock | None:
        """Return the control entry that the leader should append now to record its time, in a log
        that has idempotent producers; None if none is due. One is due when the last recorded time
        is too long ago. One is also due when a recorded time is older than `expiration_ms`, so that
        the producers that have not written since then expire."""
        expired = [
            sample.offset for sample in self.samples if now_ms - sample.time_ms >= expiration_ms
        ]
        if expired or not self.samples:
            return LeaderClock(now_ms, max(expired, default=0))
        last = self.samples[-1]
        is_due = abs(now_ms - last.time_ms) >= expiration_ms // SAMPLES_PER_EXPIRATION
        return LeaderClock(now_ms, 0) if is_due and end_offset > last.offset else None

    def committed(self, clock: LeaderClock, offset: int) -> None:
        """Apply a committed control entry at `offset` that records the leader's time: remember that
        time, and forget the earlier ones that the entry declares expired. Applying it again after a
        restart does no harm."""
        samples = [sample for sample in self.samples if sample.offset > clock.expired_below]
        if offset > (samples[-1].offset if samples else clock.expired_below):
            samples.append(ClockSample(offset, clock.time_ms))
        self.samples = samples[-CLOCK_SAMPLES_MAX:]
