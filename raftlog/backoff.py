"""Computes exponential backoff: the pause before a retry doubles with each failure."""


def pause_after[N: (int, float)](failures: int, first: N, longest: N) -> N:
    """Return the pause after `failures` consecutive failures: 0 for none, then `first`, doubling up
    to `longest`."""
    return min(first * (1 << min(failures - 1, 62)), longest) if failures else 0


class Backoff[N: (int, float)]:
    """Counts the consecutive failures of one operation, and doubles the pause before each retry."""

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
        """Forget the failures, so that the next pause is the shortest again."""
        self.failures = 0
