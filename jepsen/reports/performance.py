"""Plots and summarizes the latency and the rate of a history's operations."""

from array import array
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from math import ceil, floor, log10
from typing import Final, NamedTuple
from xml.etree.ElementTree import Element

from jepsen.histories.operation import FAIL, INFO, OK, Op, ended
from jepsen.reports.charts import Scale, TimeChart, crosses, dots, outline, ticks
from jepsen.reports.fault_windows import FaultWindow
from jepsen.reports.markup import brief, table
from jepsen.reports.outcomes import COLOURS

OUTCOMES: Final = (OK, FAIL, INFO)
"""The latency chart draws the operations in this order of their outcomes, so that the rarest ones
are on top."""
QUANTILES: Final = (0.5, 0.95, 0.99, 1.0)
HEIGHT: Final = 220
BINS: Final = 60
"""The run is divided into this many intervals to plot rates and quantiles."""
LINE: Final = "#24292f"
LOST: Final = "#cf222e"
LEAST_NS: Final = 1000
ROWS_MAX: Final = 20


class OperationTimes(NamedTuple):
    """The start times and durations of operations, in nanoseconds. Arrays need only 8 bytes per
    value."""

    begun: array[int]
    took: array[int]


class Performance:
    """Collects the times of a history's operations by name and outcome, and draws charts of
    them."""

    def __init__(
        self,
        history: Iterable[Op],
        windows: Sequence[FaultWindow],
        lost: Sequence[tuple[int, int]] = (),
    ) -> None:
        """Collect the latencies of the operations in `history`. `windows` are the periods in which
        faults were in force. `lost` has the times of the invocation and the acknowledgement of each
        lost write."""
        self._windows, self._lost = windows, lost
        self._times: defaultdict[tuple[str, str], OperationTimes] = defaultdict(
            lambda: OperationTimes(array("q"), array("q"))
        )
        self._last = 1
        for _, (invoke, end) in ended(history):
            self._last = max(self._last, end.time if end else invoke.time)
            times = self._times[invoke.f, end.type if end else INFO]
            times.begun.append(invoke.time)
            times.took.append(max((end.time if end else self._last) - invoke.time, LEAST_NS))

    def _of(self, outcome: str) -> Iterator[tuple[int, int]]:
        for (_, each), times in self._times.items():
            if each == outcome:
                yield from zip(*times, strict=True)

    def summary(self) -> Element:
        """Render a table with the count and latency quantiles for each operation name and
        outcome."""
        titles = ("operation", "ended", "count", "median", "95 %", "99 %", "longest")
        rows = []
        for (f, outcome), (_, took) in sorted(self._times.items())[:ROWS_MAX]:
            ordered = sorted(took)
            quantiles = (quantile(ordered, part) for part in QUANTILES)
            rows.append([brief(f, 40), outcome, f"{len(took):,}", *map(duration, quantiles)])
        return table(titles, rows)

    def latency(self) -> Element:
        """Plot the latency of each operation at the time of its invocation."""
        chart = TimeChart(self._windows, self._last, HEIGHT)
        took = [times.took for times in self._times.values()]
        low = floor(log10(min(map(min, took), default=LEAST_NS)))
        high = ceil(log10(max(map(max, took), default=LEAST_NS) + 1))
        up = Scale(low, high, chart.bottom, chart.top)
        levels = ((up(power), duration(10**power)) for power in range(low, high + 1))
        marks = (
            dots(
                ((chart.across(begun), up(log10(took))) for begun, took in self._of(outcome)),
                COLOURS[outcome],
            )
            for outcome in OUTCOMES
        )
        lines = (self._quantile(chart, up, part) for part in (0.5, 0.99))
        lost = (
            (chart.across(begun), up(log10(max(end - begun, LEAST_NS))))
            for begun, end in self._lost
        )
        return chart.draw(levels, *marks, *lines, crosses(lost, LOST))

    def _quantile(self, chart: TimeChart, up: Scale, part: float) -> Element:
        """Draw the latency quantile `part` (such as 0.99) of the successful operations over time,
        as a line. It has gaps where none succeeded. In long histories, the single points overlap
        too much to show this."""
        took = defaultdict[int, list[int]](list)
        for begun, each in self._of(OK):
            took[self._bin(begun)].append(each)
        path = ""
        for number, found in sorted(took.items()):
            x = chart.across((number + 0.5) * self._last / BINS)
            y = up(log10(quantile(sorted(found), part)))
            path += f"{'L' if number - 1 in took else 'M'}{x:.1f} {y:.1f}"
        return outline(path, LINE)

    def rate(self) -> Element:
        """Plot the number of completions per second, by outcome."""
        chart = TimeChart(self._windows, self._last, HEIGHT // 2)
        counts = {
            outcome: Counter(self._bin(begun + took) for begun, took in self._of(outcome))
            for outcome in OUTCOMES
        }
        width = self._last / BINS
        most = max((max(each.values()) for each in counts.values() if each), default=1)
        up = Scale(0, most / width * 1e9, chart.bottom, chart.top)
        marks = []
        for outcome, count in counts.items():
            path = f"M{chart.across.start} {up.start}"
            for number in range(BINS if count else 0):
                y, x = up(count[number] / width * 1e9), chart.across((number + 1) * width)
                path += f"V{y:.1f}H{x:.1f}"
            marks.append(outline(path, COLOURS[outcome]))
        marks.append(crosses(((chart.across(end), up.start) for _, end in self._lost), LOST))
        return chart.draw(((up(level), f"{level:g}/s") for level in ticks(up.last, 4)), *marks)

    def _bin(self, time: int) -> int:
        return min(time * BINS // self._last, BINS - 1)


def quantile(ordered: Sequence[int], part: float) -> int:
    """Return the smallest of the sorted values that at least this fraction of them do not
    exceed."""
    return ordered[ceil(part * len(ordered)) - 1]


def duration(nanoseconds: float) -> str:
    """Format a duration with three significant digits."""
    units = ((1e9, "s"), (1e6, "ms"), (1e3, "µs"), (1, "ns"))
    size, unit = next((each for each in units if nanoseconds >= each[0]), units[-1])
    return f"{nanoseconds / size:.3g} {unit}"
