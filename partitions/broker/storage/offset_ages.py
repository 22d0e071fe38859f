"""Knows for how long a replica has had its records, by the monotonic clock.

Stored times may come from a wall clock that was ahead. But a record that this process has had for a
week is at least a week old, whatever they say. Only a leader also knows how old a record is at
most, because a follower may have got it late.
"""

from array import array
from bisect import bisect_right
from typing import Final

PRECISION: Final = 16
"""Old samples are thinned out, which makes an age at most 1/`PRECISION` too low."""
_SAMPLES_MIN: Final = 32
_NEVER: Final = -(2**63)


class OffsetAges:
    """Samples of one replica's high watermark. Their number grows with the logarithm of uptime."""

    __slots__ = ("_after_ms", "_ends", "_led_ms", "_thin_at", "_times_ms")

    def __init__(self) -> None:
        self._ends = array("q")
        self._times_ms = array("q")
        self._after_ms = array("q")
        """For each sample, a time at which none of its new records was committed yet."""
        self._led_ms = _NEVER
        """The same for the records after the last sample."""
        self._thin_at = _SAMPLES_MIN

    def __len__(self) -> int:
        return len(self._ends)

    def note(self, end: int, monotonic_ms: int, *, leads: bool = False) -> None:
        """Note that the records below the offset `end` are committed; with `leads`, no others."""
        if end > (self._ends[-1] if self._ends else 0):
            self._ends.append(end)
            self._times_ms.append(monotonic_ms)
            self._after_ms.append(self._led_ms)
            if len(self._ends) >= self._thin_at:
                self._thin_out(monotonic_ms)
        if leads:
            self._led_ms = monotonic_ms

    def age_of(self, offset: int, monotonic_ms: int) -> tuple[int | None, int]:
        """Return the most and the least age of a committed record. The most may be unknown."""
        number = bisect_right(self._ends, offset)
        if number < len(self._ends):
            after_ms, by_ms = self._after_ms[number], self._times_ms[number]
        else:
            after_ms, by_ms = self._led_ms, monotonic_ms
        return None if after_ms == _NEVER else monotonic_ms - after_ms, monotonic_ms - by_ms

    def end_at(self, monotonic_ms: int) -> int:
        """Return an offset below which the replica had all records at that time; 0 if unknown."""
        count = bisect_right(self._times_ms, monotonic_ms)
        return self._ends[count - 1] if count else 0

    def _thin_out(self, now_ms: int) -> None:
        times, kept = self._times_ms, [0]
        for number in range(1, len(times) - 1):
            next_ms = times[number + 1]
            if (next_ms - times[kept[-1]]) * PRECISION > now_ms - next_ms:
                kept.append(number)
        kept.append(len(times) - 1)
        firsts = [0, *[number + 1 for number in kept[:-1]]]
        self._after_ms = array("q", [self._after_ms[number] for number in firsts])
        self._ends = array("q", [self._ends[number] for number in kept])
        self._times_ms = array("q", [times[number] for number in kept])
        self._thin_at = len(kept) + _SAMPLES_MIN
