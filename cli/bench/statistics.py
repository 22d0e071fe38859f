"""Summaries of any number of measurements, in constant memory."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from math import ceil, log
from typing import Final

LEAST_S: Final = 1e-6
STEP: Final = 1.01
"""The ratio of a bucket's bounds. There are 2,600 buckets between a microsecond and two days."""
_PER_STEP: Final = 1 / log(STEP)
INTERVALS_MAX: Final = 240


class LatencyHistogram:
    """Durations. A percentile is never too low, and at most 1% too high."""

    def __init__(self, parts: Iterable[LatencyHistogram] = ()) -> None:
        """It begins with all that `parts` have."""
        self.count = 0
        self.longest_s = 0.0
        self._buckets = Counter[int]()
        for part in parts:
            self.count += part.count
            self.longest_s = max(self.longest_s, part.longest_s)
            self._buckets.update(part._buckets)

    def add(self, seconds: float, count: int = 1) -> None:
        """Count a duration."""
        self._buckets[ceil(log(seconds / LEAST_S) * _PER_STEP) if seconds > LEAST_S else 0] += count
        self.count += count
        if seconds > self.longest_s:
            self.longest_s = seconds

    def at(self, share: float) -> float:
        """The duration that this share of all did not exceed; 0 if there are none."""
        left = ceil(round(share * self.count, 6))
        for bucket, count in sorted(self._buckets.items()):
            left -= count
            if left <= 0:
                return min(LEAST_S * STEP**bucket, self.longest_s)
        return self.longest_s


class Timeline:
    """The sum and the greatest of the values in each interval. Intervals grow with the time."""

    def __init__(self) -> None:
        self.interval_s = 0.25
        self.sums: list[float] = []
        self.peaks: list[float] = []

    def add(self, at_s: float, value: float) -> None:
        """Count a value, at a time from 0 on."""
        while (position := int(at_s / self.interval_s)) >= INTERVALS_MAX:
            pairs = range(0, len(self.sums), 2)
            self.sums = [sum(self.sums[first : first + 2]) for first in pairs]
            self.peaks = [max(self.peaks[first : first + 2]) for first in pairs]
            self.interval_s *= 2
        while len(self.sums) <= position:
            self.sums.append(0)
            self.peaks.append(0)
        self.sums[position] += value
        if value > self.peaks[position]:
            self.peaks[position] = value

    def rates(self) -> list[float]:
        """The sums per second, without the last interval, which is not complete."""
        return [each / self.interval_s for each in self.sums[:-1]]
