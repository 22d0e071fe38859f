"""Tells linear from quadratic work where no steps can be counted, as in a regular expression."""

from __future__ import annotations

from time import thread_time
from timeit import repeat

PARTS = 100


def grows_linearly(work, size: int) -> bool:
    """Compare `work(size)` with the same amount in a hundred parts, which quadratic work does a
    hundred times as fast. Neither the machine's speed nor other threads change that ratio."""
    parts = min(repeat(lambda: work(size // PARTS), timer=thread_time, number=PARTS, repeat=3))
    whole = min(repeat(lambda: work(size), timer=thread_time, number=1, repeat=3))
    return whole <= 10 * parts
