"""Decides whether a measurement grows in the second half of a run.

That half is cut into three windows. A measurement grows if its median rises from each window to the
next, in all by more than its tolerance. So neither a sawtooth nor a burst counts, and a single step
only if it ends far above the whole first half.

The files that retention keeps follow the pace of the workloads, which wait for their responses. The
end of a dip is no growth, so their rise is also measured from the two windows before the half.
"""

from fnmatch import fnmatchcase
from statistics import median
from typing import Literal, NamedTuple

Points = list[tuple[float, float]]
"""Seconds since the start of the load, and values."""
Status = Literal["steady", "has a cause", "grows", "too few samples", "inconclusive"]

WINDOWS, SAMPLES_MIN = 3, 3
STEP_FACTOR = 1.5
LATENCY, CORES, HEAP = "latency (ms)", "processor (cores)", "heap (MiB)"
DESCRIPTORS, THREADS, BYTES, FILES = "descriptors", "threads", "disk (MiB)", "files"
CACHED_FILES = "open files of replicas"
TOLERANCES = {
    CORES: (0.5, 0.1),
    HEAP: (0.03, 4.0),
    DESCRIPTORS: (0.1, 30.0),
    CACHED_FILES: (1.0, 100.0),  # Each checkpoint closes most of them.
    THREADS: (0.0, 16.0),
    BYTES: (0.1, 1.0),
    FILES: (0.1, 50.0),
}
"""A rise is tolerated up to this share of the first window, or up to this amount."""
WAL_SEGMENT_MIB, WAL_MIB = 16, 128
LIMITS = {
    # A sample may see one segment twice.
    f"{BYTES}: brokers, write-ahead log": 3 * WAL_MIB + WAL_SEGMENT_MIB,
    f"{BYTES}: brokers, store": 3 * 64,
}
"""Limits for data that comes and goes in large files. Any growth below the limit is allowed."""
CAUSES = {
    "*: broker [23]": "it warms up after each restart",
    "*: object store, checked topics": "the checkers read these topics whole at the end",
    "*: backup, checked topics": "the checkers read these topics whole at the end",
    "*, dead letters": "the checkers read this topic whole at the end",
    "*: backup, compacted topics": "a backup keeps their history until `--full`",
    "*, delay topic with records for the next hour": "retention stops at a record that waits",
}
"""Growth that is as it should be, by patterns of names."""


class Series(NamedTuple):
    """What is measured, and of what."""

    measure: str
    subject: str

    def __str__(self) -> str:
        return f"{self.measure}: {self.subject}"


class Trend(NamedTuple):
    """The judgement of one series."""

    status: Status
    medians: tuple[float, ...] = ()
    reason: str = ""

    def __str__(self) -> str:
        return "; ".join(filter(None, [self.course, self.reason]))

    @property
    def fails(self) -> bool:
        return self.status in ("grows", "too few samples")

    @property
    def course(self) -> str:
        return course(self.medians)


def course(medians: tuple[float, ...]) -> str:
    """Write the medians of successive periods as text."""
    return " → ".join(f"{each:,.{0 if each >= 100 else 2}f}" for each in medians)


def judge(series: Series, points: Points, seconds: float) -> Trend:
    """Judge a series of a run whose load has lasted so long."""
    half = seconds / 2

    def window(number: int) -> list[float]:
        return [value for at, value in points if (at - half) * WINDOWS // half == number]

    windows = [window(number) for number in range(WINDOWS)]
    if min(map(len, windows)) < SAMPLES_MIN:
        return Trend("too few samples")
    first, middle, last = medians = tuple(map(median, windows))
    if limit := LIMITS.get(str(series)):
        most = max(value for _, value in points)
        reason = f"its peak is {most:,.0f}, and its limit {limit:,}"
        return Trend("grows" if most > limit else "steady", medians, reason)
    share, amount = TOLERANCES[series.measure]
    tolerance = max(share * first, amount)
    level = first
    if series.measure in (BYTES, FILES):
        level = max(median(values) for number in (-2, -1, 0) if (values := window(number)))
    rises = last - level > tolerance and min(middle - first, last - middle) > tolerance / 4
    peak = max((value for at, value in points if at < half), default=0)
    if not rises and last <= STEP_FACTOR * peak + amount:
        return Trend("steady", medians)
    for names, cause in CAUSES.items():
        if fnmatchcase(str(series), names):
            return Trend("has a cause", medians, cause)
    return Trend("grows", medians)
