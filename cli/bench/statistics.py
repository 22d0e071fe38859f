"""Summarize any number of measurements in constant memory."""

from collections import Counter
from collections.abc import Iterable
from math import ceil, log
from typing import Final

LEAST_S: Final = 1e-6
STEP: Final = 1.01
"""Each bucket ends 1% above its start, so 2,600 buckets span a microsecond to two days."""
_PER_STEP: Final = 1 / log(STEP)
INTERVALS_MAX: Final = 240


class LatencyHistogram:
    """Durations in logarithmic buckets. A percentile is never too low, nor over 1% high."""

    def __init__(self, parts: Iterable[LatencyHistogram] = ()) -> None:
        """Create a histogram that merges the histograms in `parts`, or an empty one."""
        self.count = 0
        self.longest_s = 0.0
        self._buckets = Counter[int]()
        for part in parts:
            self.count += part.count
            self.longest_s = max(self.longest_s, part.longest_s)
            self._buckets.update(part._buckets)

    def add(self, seconds: float, count: int = 1) -> None:
        """Add `count` occurrences of a duration to the histogram."""
        self._buckets[ceil(log(seconds / LEAST_S) * _PER_STEP) if seconds > LEAST_S else 0] += count
        self.count += count
        if seconds > self.longest_s:
            self.longest_s = seconds

    def at(self, share: float) -> float:
        """Return the quantile `share` (from 0 to 1) in seconds, or 0 for an empty histogram."""
        left = ceil(round(share * self.count, 6))
        for bucket, count in sorted(self._buckets.items()):
            left -= count
            if left <= 0:
                return min(LEAST_S * STEP**bucket, self.longest_s)
        return self.longest_s


class Timeline:
    """The sum and the maximum of values for each interval of time.

    Whenever there would be more than `INTERVALS_MAX` intervals, their length doubles.
    """

    def __init__(self) -> None:
        self.interval_s = 0.25
        self.sums: list[float] = []
        self.peaks: list[float] = []

    def add(self, at_s: float, value: float) -> None:
        """Add a value to the interval that contains `at_s`, in seconds since the start."""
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
        """Return a rate for each time interval of the benchmark: the sum of the values added in it
        (such as records), divided by its length in seconds. The last interval is left out, because
        it is incomplete."""
        return [each / self.interval_s for each in self.sums[:-1]]
