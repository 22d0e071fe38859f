"""Keeps statistics on an event loop's pauses, the times in which it does not poll for input."""

from collections import deque
from typing import Final, NamedTuple

from raftlog.histogram import Histogram, HistogramCounts

WINDOWS_US: Final = {"5s": 5_000_000, "1m": 60_000_000}
_KEPT_US: Final = max(WINDOWS_US.values())
LONG_US: Final = 500_000


class LongPauses(NamedTuple):
    """The part of the last minute that pauses of more than LONG_US have filled, and the CPU time
    that the event loop used in it."""

    total_us: int = 0
    processor_us: int = 0
    stops: int = 0
    """The number of these pauses in which the loop was mostly not running."""
    since_stop_us: int = 0
    """The time since the last of those has ended."""


class PauseStatistics(NamedTuple):
    """A snapshot of an event loop's pauses: a histogram of their lengths, and the recent maxima."""

    all_us: HistogramCounts = HistogramCounts()
    longest_us: tuple[tuple[str, int], ...] = tuple(dict.fromkeys(WINDOWS_US, 0).items())
    """For each recent period ("5s", "1m"), the longest pause that ended in it."""
    most_processor_us: tuple[tuple[str, int], ...] = tuple(dict.fromkeys(WINDOWS_US, 0).items())
    """For each recent period, the most CPU time that the event loop's thread used between two polls
    for input."""


class _Maxima:
    """Tracks the maximum of a series of values over each sliding window in WINDOWS_US."""

    def __init__(self) -> None:
        self._unsurpassed: deque[tuple[int, int]] = deque()
        """The candidates for the window's maximum, as (time, value): the values that are larger
        than all later ones."""

    def add(self, now_us: int, value: int) -> None:
        kept = self._unsurpassed
        while kept and kept[-1][1] <= value:
            kept.pop()
        kept.append((now_us, value))
        while kept[0][0] < now_us - _KEPT_US:
            kept.popleft()

    def as_of(self, now_us: int) -> tuple[tuple[str, int], ...]:
        largest = [
            (window, next((value for at, value in self._unsurpassed if at >= now_us - span), 0))
            for window, span in WINDOWS_US.items()
        ]
        return tuple(largest)


class Pauses:
    """Collects the lengths of an event loop's pauses, as a histogram and as recent maxima."""

    def __init__(self) -> None:
        self._all_us = Histogram()
        self._longest, self._processor = _Maxima(), _Maxima()
        self._long: deque[tuple[int, int, int]] = deque(maxlen=_KEPT_US // LONG_US + 1)

    def add(self, end_us: int, length_us: int, processor_us: int = 0) -> None:
        """Record that the event loop did not poll for input for `length_us`, until `end_us`, and
        used `processor_us` of CPU time meanwhile."""
        self._all_us.add(length_us)
        self._longest.add(end_us, length_us)
        self._processor.add(end_us, processor_us)
        if length_us > LONG_US:
            self._long.append((end_us, length_us, processor_us))

    def long(self, now_us: int) -> LongPauses:
        """Sum up the long pauses of the minute that ends at `now_us`."""
        total_us = processor_us = stops = since_stop_us = 0
        for end_us, length_us, used_us in self._long:
            within_us = max(0, min(length_us, end_us + _KEPT_US - now_us))
            total_us += within_us
            processor_us += used_us * within_us // length_us
            if within_us and 2 * used_us < length_us:
                stops, since_stop_us = stops + 1, now_us - end_us
        return LongPauses(total_us, processor_us, stops, since_stop_us)

    def statistics(self, now_us: int) -> PauseStatistics:
        """Return a histogram of the times for which the event loop did not poll for input, and
        their maxima over the recent periods that end at `now_us`."""
        recent = self._longest.as_of(now_us), self._processor.as_of(now_us)
        return PauseStatistics(self._all_us.statistics(), *recent)
