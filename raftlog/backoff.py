"""Pauses that double with each failure."""

from __future__ import annotations

from typing import Generic, TypeVar

N = TypeVar("N", int, float)


def pause_after(failures: int, first: N, longest: N) -> N:
    """Return the pause after so many failures in a row, in the unit of the arguments."""
    return min(first * (1 << min(failures - 1, 62)), longest) if failures else 0


class Backoff(Generic[N]):
    """Counts the failures of one piece of work."""

    __slots__ = ("_first", "_longest", "failures")

    def __init__(self, first: N, longest: N) -> None:
        self.failures = 0
        self._first: N = first
        self._longest: N = longest

    def next(self) -> N:
        """Count a failure, and return the pause that follows it."""
        self.failures += 1
        return pause_after(self.failures, self._first, self._longest)

    def reset(self) -> None:
        """Begin with the first pause again."""
        self.failures = 0
