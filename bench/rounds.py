"""Measures several systems in turn, once each is warm.

A JVM doubles its throughput in its first minutes. So every system first repeats the measurement
until its figures stop improving, and those rounds are not counted.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import count
from statistics import median

from bench.table import say

ROUNDS = 3
FLAT_ROUNDS = 2
"""A system is warm after so many rounds without a gain."""
GAIN = 1.05
WARMING_ROUNDS_MAX = 15

Figures = dict[str, float]
CPU_PER_MIB = "cpu_per_mib_us"
"""The figure with the brokers' CPU time for a MiB of values."""


def is_rate(figure: str) -> bool:
    """Is more better? All other figures are times or sizes."""
    return "per_second" in figure


def is_warm(rounds: Sequence[Figures]) -> bool:
    """Did no rate, median latency or processor time of the last rounds beat all earlier ones?"""
    earlier, last = rounds[:-FLAT_ROUNDS], rounds[-FLAT_ROUNDS:]

    def best(some: Sequence[Figures], figure: str) -> float:
        return max(each[figure] if is_rate(figure) else 1 / each[figure] for each in some)

    return bool(earlier) and all(
        best(last, figure) <= GAIN * best(earlier, figure)
        for figure in last[0]
        if is_rate(figure) or "p50" in figure or figure in ("cpu_us", CPU_PER_MIB)
    )


def warm_up(measure: Callable[[], Figures], rounds_max: int) -> list[Figures]:
    """Repeat a measurement until the system is warm, at most so often."""
    rounds: list[Figures] = []
    while not is_warm(rounds) and len(rounds) < rounds_max:
        rounds.append(measure())
    return rounds


def medians(rounds: Sequence[Figures]) -> Figures:
    """Of each figure, over the rounds that have it."""
    figures = dict.fromkeys(figure for each in rounds for figure in each)
    return {name: median(each[name] for each in rounds if name in each) for name in figures}


def in_turn(
    sides: Iterable[str],
    measure: Callable[[str, int], Figures],
    rounds: int = ROUNDS,
    warming_rounds_max: int = WARMING_ROUNDS_MAX,
) -> dict[str, Figures]:
    """For each figure, the median of each side. `measure(side, number)` is one round; no number is
    used twice."""
    numbers = count()
    found: dict[str, list[Figures]] = {side: [] for side in sides}

    def once(side: str) -> Figures:
        return measure(side, next(numbers))

    for side in found:
        warming = warm_up(partial(once, side), warming_rounds_max)
        say(f"  warming up {side}", rounds=len(warming), still_rising=not is_warm(warming))
    for _ in range(rounds):
        for side, measured in found.items():
            measured.append(once(side))
    return {
        figure: {side: medians(found[side])[figure] for side in found}
        for figure in next(iter(found.values()))[0]
    }
