"""Decides whether the brokers have become slower, and whether the run can show that at all.

The run is cut into six periods. The last one is compared with as many samples as a period has, from
the time when the disks have filled. Samples near a restart are left out, because a restart raises
latency and moves work between the brokers.

A saturated machine also raises latency, without any fault of the brokers. It hides a rise of their
processor time too, since there is none left to take. Such a run is inconclusive.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from statistics import median

from bench.endurance.growth import CORES, LATENCY, SAMPLES_MIN, Points, Series, Trend
from bench.endurance.plan import Plan
from jepsen.reports.fault_windows import FaultWindow
from partitions.replicas.preferred_leaders import CLIENTS_BACK_US

PERIODS = 6
MACHINE = "machine (% of all cores)"
IDLE, STOLEN = Series(MACHINE, "idle"), Series(MACHINE, "stolen by the hypervisor")
IDLE_MIN, STOLEN_MAX = 15.0, 10.0
P99 = Series(LATENCY, "p99")
RISE_MAX, P99_RISE_MAX = 0.25, 1.0
"""A sample's p99 rests on its dozen slowest records, so it varies far more than its p50."""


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
    allowed = P99_RISE_MAX if series == P99 else RISE_MAX
    reason = f"it may rise by {allowed:.0%}"
    return Trend("grows" if last > (1 + allowed) * first else "steady", medians, reason)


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
