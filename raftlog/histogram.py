"""Provides a histogram that costs only two integer additions per value.

Bucket bounds are powers of two, so a value's bucket follows from its number of bits, without a
search or an allocation. There is one writer at a time; readers take a copy.
"""

from collections.abc import Iterator
from typing import NamedTuple

BUCKETS = 64
"""Bucket n counts values above 2**(n-1) and up to 2**n, which covers every int64. Bucket 0 counts 0
and 1."""


class HistogramCounts(NamedTuple):
    """An immutable copy of a histogram's buckets."""

    buckets: tuple[int, ...] = (0,) * BUCKETS
    total: int = 0
    """The sum of all recorded values."""

    @property
    def number(self) -> int:
        """Return how many values were recorded."""
        return sum(self.buckets)

    def cumulative(self, first: int, last: int) -> Iterator[tuple[int, int]]:
        """Yield (2**n, number of values up to 2**n) for each bucket n from `first` to `last`,
        inclusive."""
        below = sum(self.buckets[:first])
        for n in range(first, last + 1):
            below += self.buckets[n]
            yield 1 << n, below


class Histogram:
    """Counts integers, of any unit, in buckets whose bounds are powers of two."""

    __slots__ = ("_buckets", "_total")

    def __init__(self) -> None:
        self._buckets = [0] * BUCKETS
        self._total = 0

    def add(self, value: int) -> None:
        """Record one value, which must not be negative."""
        self._buckets[(value - 1).bit_length() if value else 0] += 1
        self._total += value

    def statistics(self) -> HistogramCounts:
        """Return a copy of the current counts."""
        return HistogramCounts(tuple(self._buckets), self._total)
