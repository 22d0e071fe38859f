"""The keys that some ranges cover together."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable


class Ranges:
    """A union of ranges, each a key and an end as in `operations`."""

    __slots__ = ("_ends", "_starts")

    def __init__(self, ranges: Iterable[tuple[bytes, bytes | None]]) -> None:
        self._starts: list[bytes] = []
        self._ends: list[bytes] = []
        for key, end in sorted([(key, key + b"\0" if end is None else end) for key, end in ranges]):
            if self._ends and not self._ends[-1]:
                break
            if not self._ends or self._ends[-1] < key:
                self._starts.append(key)
                self._ends.append(end)
            else:
                self._ends[-1] = end and max(end, self._ends[-1])

    def covers(self, key: bytes, end: bytes | None = None) -> bool:
        """Whether every possible key of a range is in the union."""
        at = bisect_right(self._starts, key) - 1
        if at < 0:
            return False
        limit = self._ends[at]
        return not limit or (key < limit and (end is None or b"" < end <= limit))
