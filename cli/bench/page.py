"""Render a benchmark's result as one HTML file with plots, which needs no scripts or network."""

from collections.abc import Callable, Iterator, Sequence
from math import ceil, floor, log10
from typing import Final
from xml.etree.ElementTree import Element

from cli.bench import report
from cli.bench.report import LATENCIES, Figures, Side
from cli.bench.statistics import LatencyHistogram
from jepsen.reports.charts import LEFT, RIGHT, WIDTH, Scale, TimeChart, dots, line, outline, ticks
from jepsen.reports.markup import element, page, table

COLOURS: Final = ("#0969da", "#bc4c00")
HEIGHT: Final = 200
TOP: Final = 8
NINES_MAX: Final = 6
POINTS_A_NINE: Final = 30

Course = tuple[float, Sequence[float]]
"""One trial's time series: the length of an interval in seconds, and a value for each interval."""
Axis = tuple[Callable[[float], float], list[tuple[float, str]]]
"""An axis is a function from values to positions, and the positions and labels of its grid
lines."""


def render(found: Figures, sides: Sequence[Side], when: str) -> bytes:
    """Render the benchmark's results as an HTML page with a table and plots.

    `sides` has the measurements of each cluster, and `found` must be the summary that
    `report.document` computed from them. `when` is the date to print.
    """
    title = f"quorate bench: {' and '.join(side.name for side in sides)}"
    return page(
        title,
        element("h1", title),
        element("p", f"{when}. {report.conditions(found)}", class_="meaning"),
        table(*report.table(found)),
        element("ul", *(element("li", text) for text in report.remarks(found))),
        *_throughput(found, sides),
        *_latencies(sides),
    )


def _heading(title: str, meaning: str, sides: Sequence[Side]) -> Iterator[Element]:
    yield element("h2", title)
    yield element("p", meaning, class_="meaning")
    keys = (
        element("span", element("i", style=f"background: {colour}"), side.name, class_="key")
        for side, colour in zip(sides, COLOURS, strict=False)
    )
    yield element("p", *keys)


def _throughput(found: Figures, sides: Sequence[Side]) -> Iterator[Element]:
    if not sides[0].consumed:
        return
    meaning = "Records a second at full speed. A bar is the median, and a dot is a trial."
    yield from _heading("Throughput", meaning, sides)
    for kind in ("produce", "consume"):
        if found["clusters"][0][kind]:
            yield element("h3", kind.capitalize())
            yield _bars([each[kind] for each in found["clusters"]])
    courses = [
        [(each.timeline.interval_s, each.timeline.rates()) for each in side.produced]
        for side in sides
    ]
    if rates := [rate for some in courses for _, rates in some for rate in rates]:
        yield element("h3", "Produce over time, trial after trial")
        yield _over_time(courses, _linear(max(rates)))


def _latencies(sides: Sequence[Side]) -> Iterator[Element]:
    if not sides[0].paced:
        return
    for kind, title in LATENCIES.items():
        histograms = [side.latencies(kind) for side in sides]
        if not all(each.count for each in histograms):
            continue
        until = "its acknowledgement" if kind == "acknowledgement" else "a consumer has it"
        meaning = f"From the time at which a record was due until {until}."
        yield from _heading(f"Latency: {title}", meaning, sides)
        axis = _logarithmic(min(x.at(0) for x in histograms), max(x.longest_s for x in histograms))
        yield element("h3", "By percentile")
        yield _by_percentile(histograms, axis)
        timelines = [[getattr(each, kind).timeline for each in side.paced] for side in sides]
        courses = [[(each.interval_s, each.peaks) for each in some] for some in timelines]
        yield element("h3", "The slowest record of each interval, trial after trial")
        yield _over_time(courses, axis, without_zeros=True)


def _linear(most: float) -> Axis:
    most = max(most, 5) * 1.05
    up = Scale(0, most, TOP + HEIGHT, TOP)
    return up.__call__, [(up(level), f"{level:,.0f}") for level in ticks(most, 5)]


def _logarithmic(least_s: float, most_s: float) -> Axis:
    low = floor(log10(max(least_s, 1e-6)))
    high = max(ceil(log10(max(most_s, 1e-6))), low + 1)
    up = Scale(low, high, TOP + HEIGHT, TOP)
    factors = (1, 2, 5) if high - low <= 3 else (1,)
    levels = [factor * 10.0**power for power in range(low, high) for factor in factors]
    return lambda seconds: up(log10(max(seconds, 10.0**low))), [
        (up(log10(each)), f"{each:g} s" if each >= 1 else f"{1000 * each:g} ms")
        for each in (*levels, 10.0**high)
    ]


def _curve(points: Sequence[tuple[float, float]], colour: str) -> Element:
    if len(points) < 2:
        return dots(points, colour)
    return outline("M" + "L".join(f"{x:.1f} {y:.1f}" for x, y in points), colour)


def _bars(rates: Sequence[Figures]) -> Element:
    most = max(rate for each in rates for rate in each["records_per_second_by_round"])
    across, marks = Scale(0, most, LEFT, RIGHT - 80), []
    for number, (each, colour) in enumerate(zip(rates, COLOURS, strict=False)):
        y, middle = 26 * number, each["records_per_second"]
        width = across(middle) - LEFT
        marks += [
            element("rect", x=LEFT, y=y, width=width, height=20, fill=colour, opacity="0.6"),
            dots([(across(x), y + 10) for x in each["records_per_second_by_round"]], "#24292f"),
            element("text", report.figure(middle), x=LEFT - 6, y=y + 14, text_anchor="end"),
        ]
    return element("svg", *marks, viewBox=f"0 0 {WIDTH} {26 * len(rates)}", width="100%")


def _over_time(
    sides: Sequence[Sequence[Course]], axis: Axis, *, without_zeros: bool = False
) -> Element:
    """Plot a measured value over time, in one colour for each cluster.

    `sides` has, for each cluster, one time series per repetition of the benchmark. The repetitions
    are drawn one after another, each with the same width.
    """
    up, levels = axis
    round_s = max(step_s * len(values) for side in sides for step_s, values in side)
    count = len(sides[0])
    chart = TimeChart([], round(count * round_s * 1e9), HEIGHT)
    borders = (chart.across(number * round_s * 1e9) for number in range(1, count))
    marks = [line(x, chart.top, x, chart.bottom, "#8c959f") for x in borders]
    for side, colour in zip(sides, COLOURS, strict=False):
        for number, (step_s, values) in enumerate(side):
            points = [
                (chart.across((number * round_s + (position + 0.5) * step_s) * 1e9), up(value))
                for position, value in enumerate(values)
                if value or not without_zeros
            ]
            marks.append(_curve(points, colour))
    return chart.draw(levels, *marks)


def _by_percentile(histograms: Sequence[LatencyHistogram], axis: Axis) -> Element:
    """Plot latency by percentile, where each further nine (99%, 99.9%) gets the same width."""
    up, levels = axis
    nines = min(max(ceil(log10(max(each.count for each in histograms))), 1), NINES_MAX)
    across, marks = Scale(0, nines, LEFT, RIGHT), []
    for y, name in levels:
        marks.append(line(LEFT, y, RIGHT, y))
        marks.append(element("text", name, x=LEFT - 6, y=y + 4, text_anchor="end"))
    for position in (0, log10(2), *range(1, nines + 1)):
        x, name = across(position), f"{100 - 100 / 10**position:.6g}%"
        marks.append(line(x, TOP, x, TOP + HEIGHT))
        marks.append(element("text", name, x=x, y=TOP + HEIGHT + 17, text_anchor="middle"))
    positions = [step / POINTS_A_NINE for step in range(nines * POINTS_A_NINE + 1)]
    for histogram, colour in zip(histograms, COLOURS, strict=False):
        marks.append(_curve([(across(x), up(histogram.at(1 - 10**-x))) for x in positions], colour))
    return element("svg", *marks, viewBox=f"0 0 {WIDTH} {TOP + HEIGHT + 32}", width="100%")
