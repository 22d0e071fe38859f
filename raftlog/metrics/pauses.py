"""The pauses of an event loop: how many there were of each length, and the longest recent ones."""

from __future__ import annotations

from collections import deque
from typing import Final, NamedTuple

from raftlog.histogram import Histogram, HistogramCounts

WINDOWS_US: Final = {"5s": 5_000_000, "1m": 60_000_000}
_KEPT_US: Final = max(WINDOWS_US.values())


class PauseStatistics(NamedTuple):
    """A copy of the counts."""

    all_us: HistogramCounts = HistogramCounts()
    longest_us: tuple[tuple[str, int], ...] = tuple(dict.fromkeys(WINDOWS_US, 0).items())
    """(window, the longest pause that ended in it)"""


class Pauses:
    """Counts pauses."""

    def __init__(self) -> None:
        self._all_us = Histogram()
        self._unsurpassed: deque[tuple[int, int]] = deque()
        """(end, length) of the recent pauses that are longer than all later ones."""

    def add(self, end_us: int, length_us: int) -> None:
        """Count a pause that has just ended."""
        self._all_us.add(length_us)
        kept = self._unsurpassed
        while kept and kept[-1][1] <= length_us:
            kept.pop()
        kept.append((end_us, length_us))
        while kept[0][0] < end_us - _KEPT_US:
            kept.popleft()

    def statistics(self, now_us: int) -> PauseStatistics:
        """The counts as of now."""
        longest = [
            (window, next((length for end, length in self._unsurpassed if end >= now_us - span), 0))
            for window, span in WINDOWS_US.items()
        ]
        return PauseStatistics(self._all_us.statistics(), tuple(longest))
