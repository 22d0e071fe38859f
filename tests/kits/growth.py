"""Tells how work grows: by the lines that it runs, or by a ratio of times where no steps can be
counted, as in a regular expression."""

import sys
from contextlib import contextmanager
from time import thread_time
from timeit import repeat

PARTS = 100


def lines_run(work, folder: str = "", *, without: str | None = None) -> int:
    """The lines of Python that `work()` runs. Unlike a count of calls, it has every iteration of a
    loop or a comprehension. It lacks what one call does in C, such as the copy of a dictionary.

    With `folder`, only files count whose path contains it; with `without`, only those whose path
    does not.
    """
    count = 0

    def counted(frame, event, argument):
        nonlocal count
        count += event == "line"
        return counted

    def called(frame, event, argument):
        path = frame.f_code.co_filename
        return counted if folder in path and not (without and without in path) else None

    before = sys.gettrace()
    sys.settrace(called)
    try:
        work()
    finally:
        sys.settrace(before)
    return count


@contextmanager
def uncounted():
    """Leave the lines of a block out of `lines_run`."""
    before = sys.gettrace()
    sys.settrace(None)
    try:
        yield
    finally:
        sys.settrace(before)


def longest_step(steps) -> int:
    """The most lines that an iterator runs for one item, or to find its end."""
    end, last, most = object(), [None], 0
    while last[-1] is not end:
        most = max(most, lines_run(lambda: last.append(next(steps, end))))
    return most


def assert_flat(count, size: int, *, factor: float = 1.2) -> None:
    """`count(size)` does not grow by more than `factor` at ten times the size."""
    count(size)  # fills caches
    usual, large = count(size), count(10 * size)
    assert 0 < large <= factor * usual, f"{usual} at size {size}, {large} at {10 * size}"


def grows_linearly(work, size: int) -> bool:
    """Compare `work(size)` with the same amount in a hundred parts, which quadratic work does a
    hundred times as fast. Neither the machine's speed nor other threads change that ratio."""
    parts = min(repeat(lambda: work(size // PARTS), timer=thread_time, number=PARTS, repeat=3))
    whole = min(repeat(lambda: work(size), timer=thread_time, number=1, repeat=3))
    return whole <= 10 * parts


class StepMeter:
    """Counts the lines that callbacks run, in all and in the longest. Simulators do not count."""

    def __init__(self) -> None:
        self.total = 0
        self.longest = 0

    def run(self, callback) -> int:
        """Run one step, and return its lines."""
        lines = lines_run(callback, without="/testing/")
        self.total += lines
        self.longest = max(self.longest, lines)
        return lines
