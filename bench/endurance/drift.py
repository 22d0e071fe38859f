"""Decides whether the brokers have become slower, and whether the run can show that at all.

The run is cut into six periods. The last one is compared with as many samples as a period has, from
the time when the disks have filled. Samples near a restart are left out, because a restart raises
latency and moves work between the brokers.

A saturated machine also raises latency, without any fault of the brokers. It hides a rise of their
processor time too, since there is none left to take. Such a run is inconclusive.

The speed of a virtual machine can also change by a third within a run, without any stolen time. So
the run times a fixed computation throughout. It is inconclusive too if a verdict would be the
opposite one after a correction for that change.
"""

from collections.abc import Mapping, Sequence
from statistics import median

from bench.endurance.growth import CORES, LATENCY, SAMPLES_MIN, Points, Series, Trend
from bench.endurance.plan import Plan
from jepsen.reports.fault_windows import FaultWindow
from partitions.broker.replicas.preferred_leaders import CLIENTS_BACK_US

PERIODS = 6
MACHINE = "machine (% of all cores)"
IDLE, STOLEN = Series(MACHINE, "idle"), Series(MACHINE, "stolen by the hypervisor")
SPEED = "machine's speed (ms)"
COMPUTATION = Series(SPEED, "processor time of a fixed computation")
IDLE_MIN, STOLEN_MAX = 15.0, 10.0
P99 = Series(LATENCY, "p99")
RISE_MAX, P99_RISE_MAX = 0.25, 1.0
"""A sample's p99 rests on its dozen slowest records, so it varies far more than its p50."""


def is_of_the_machine(series: Series) -> bool:
    """Return whether the series only tells if the others can be judged."""
    return series.measure in (MACHINE, SPEED)


def applies_to(series: Series) -> bool:
    """Latency and the brokers' processor time are judged here, and the rest by `growth`."""
    is_broker = series.subject.startswith("broker")
    return series.measure == LATENCY or (series.measure == CORES and is_broker)


def judge(series: Series, points: Points, plan: Plan, restarts: Sequence[FaultWindow]) -> Trend:
    """Compare the end of the run with the time at which it had just reached its steady state."""
    # A sample covers the time up to its neighbour. A broker gets its leaderships back when clients
    # have had the time to reconnect to it, or else at the next imbalance check.
    before_s = plan.sample_s
    after_s = plan.sample_s + CLIENTS_BACK_US / 1e6 + plan.imbalance_check_s
    calm = [
        (at, value)
        for at, value in points
        if not any(it.begun / 1e9 - before_s < at < it.ended / 1e9 + after_s for it in restarts)
    ]
    length_s = plan.seconds / PERIODS
    last_s = plan.seconds - length_s
    steady = _within(calm, plan.filling_s, last_s - plan.filling_s)
    periods = steady[: round(length_s / plan.sample_s)], _within(calm, last_s, length_s)
    if min(map(len, periods)) < SAMPLES_MIN:
        return Trend("too few samples")
    first, last = medians = tuple(map(median, periods))
    reason = f"it may rise by {_rise_max(series):.0%}"
    return Trend("grows" if _is_too_slow(series, first, last) else "steady", medians, reason)


def unless_due_to_the_machine(series: Series, trend: Trend, computation: Trend) -> Trend:
    """Return `trend`, or an inconclusive one if its verdict does not hold after a correction for
    the machine's speed. `computation` is the trend of the series COMPUTATION."""
    if not trend.medians:
        return trend
    if not computation.medians:
        return Trend("inconclusive", trend.medians, "the machine's speed was not measured")
    (first, last), (before, after) = trend.medians, computation.medians
    if _is_too_slow(series, first, last * before / after) == _is_too_slow(series, first, last):
        return trend
    change = f"a fixed computation took {after / before:.2f} times as long at the end"
    return Trend("inconclusive", trend.medians, f"{change}: use a machine of constant speed")


def _rise_max(series: Series) -> float:
    return P99_RISE_MAX if series == P99 else RISE_MAX


def _is_too_slow(series: Series, first: float, last: float) -> bool:
    return last > (1 + _rise_max(series)) * first


def medians_of_periods(points: Points, seconds: float) -> tuple[float, ...]:
    """Return the median of each period, or nothing if a period has no sample."""
    length_s = seconds / PERIODS
    periods = [_within(points, number * length_s, length_s) for number in range(PERIODS)]
    return tuple(map(median, periods)) if all(periods) else ()


def why_inconclusive(series: Mapping[Series, Points], seconds: float) -> str:
    """Say why latency and processor time prove nothing in this run; empty if they do."""
    idle, stolen = (medians_of_periods(series.get(it, []), seconds) for it in (IDLE, STOLEN))
    if not idle or not stolen:
        return "the machine's idle time was not measured throughout the run"
    if max(stolen) > STOLEN_MAX:
        return (
            f"the hypervisor took {max(stolen):.0f}% of the cores in a sixth of the run, and at "
            f"most {STOLEN_MAX:.0f}% are allowed: use a quieter machine"
        )
    if min(idle) < IDLE_MIN:
        return (
            f"only {min(idle):.0f}% of the cores were idle in a sixth of the run, and at least "
            f"{IDLE_MIN:.0f}% are needed: stop other programs, or lower RATE and PARTITIONS"
        )
    return ""


def _within(points: Points, begin_s: float, length_s: float) -> list[float]:
    return [value for at, value in points if begin_s <= at < begin_s + length_s]
