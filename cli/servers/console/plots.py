"""Define the data of time series plots, which is also sent as JSON, and convert it to SVG paths."""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from typing import Final, NamedTuple

from partitions.clients.tools import words

WIDTH, HEIGHT = 600, 100
"""In SVG units. The page stretches the plot to fit."""
POINTS_MAX: Final = 180
SPANS_MINUTES: Final = (2, 10, 30, 60)
"""A plot's time axis is the shortest of these spans that holds all its points."""
BYTES, BYTES_PER_SECOND, SECONDS = "bytes", "bytes/s", "seconds"


@dataclass(frozen=True)
class Plot:
    """The data of one plot. Each line has a value for each time, or None for a gap."""

    title: str
    unit: str
    times_ms: Sequence[int] = ()
    lines: Mapping[str, Sequence[float | None]] = field(default_factory=dict)
    note: str = ""
    """For the user: why the plot is empty or incomplete."""


class Line(NamedTuple):
    """One line of a plot, with SVG paths for its stroke and for the area below it."""

    name: str
    path: str
    area: str
    latest: str


class Drawing(NamedTuple):
    """What a template needs to draw a plot."""

    lines: list[Line]
    levels: list[str]
    """The labels of the vertical axis, from top to bottom."""
    minutes: int
    tips: list[tuple[float, int, str]]
    """Each tooltip has its position as a share of the width, its time in ms, and its text."""


def drawn(plot: Plot) -> Drawing | None:
    """Lay a plot out for the template, or return None if the plot has no values."""
    if all(value is None for values in plot.lines.values() for value in values):
        return None
    step = -(-len(plot.times_ms) // POINTS_MAX)
    lines = {name: _thinned(values, step) for name, values in plot.lines.items()}
    times = plot.times_ms[::-step][::-1]
    span_ms = times[-1] - times[0]
    minutes = next((m for m in SPANS_MINUTES if span_ms <= m * 60_000), SPANS_MINUTES[-1])
    shares = [1 - (times[-1] - each) / (minutes * 60_000) for each in times]
    top = _top(max(value or 0 for values in lines.values() for value in values), plot.unit)
    tips = [
        (
            round(share, 3),
            times[n],
            ", ".join(f"{name} {told(values[n], plot.unit)}" for name, values in lines.items()),
        )
        for n, share in enumerate(shares)
    ]
    return Drawing(
        [
            _line(name, shares, values, top, told(plot.lines[name][-1], plot.unit))
            for name, values in lines.items()
        ],
        [told(top * share, plot.unit) for share in (1, 0.5, 0)],
        minutes,
        tips,
    )


def told(value: float | None, unit: str) -> str:
    """Format a plot's value with its unit."""
    if value is None:
        return words.UNKNOWN
    if unit in (BYTES, BYTES_PER_SECOND):
        return words.size(value) + unit.removeprefix(BYTES)
    return words.duration(value * 1000) if unit == SECONDS else words.number(round(value))


def _thinned(values: Sequence[float | None], step: int) -> list[float | None]:
    """Downsample to the maximum of every `step` values, so that peaks stay visible."""
    parts = (values[max(0, end - step) : end] for end in range(len(values), 0, -step))
    return [max((v for v in part if v is not None), default=None) for part in parts][::-1]


def _top(largest: float, unit: str) -> float:
    """Return the maximum of a plot's vertical axis: a round number of at least `largest`. Half of
    it is a round number too, for the label in the middle."""
    if unit in (BYTES, BYTES_PER_SECOND):
        return float(2 ** math.ceil(math.log2(max(largest, 1024))))
    largest = max(largest, 0.001 if unit == SECONDS else 10)
    decade = 10.0 ** math.floor(math.log10(largest))
    return next(decade * n for n in (1, 2, 4, 6, 10, 20) if decade * n >= largest)


def _line(
    name: str, shares: Sequence[float], values: Sequence[float | None], top: float, latest: str
) -> Line:
    paths, areas = [], []
    for run in _runs(shares, values, top):
        points = "L".join(f"{x:.1f} {y:.1f}" for x, y in run)
        paths.append(f"M{points}h0")
        areas.append(f"M{points}V{HEIGHT}H{run[0][0]:.1f}Z")
    return Line(name, "".join(paths), "".join(areas), latest)


def _runs(
    shares: Sequence[float], values: Sequence[float | None], top: float
) -> Iterator[list[tuple[float, float]]]:
    """Yield the SVG coordinates of each unbroken stretch of a line."""
    for is_gap, run in groupby(zip(shares, values, strict=True), lambda each: each[1] is None):
        if not is_gap:
            yield [(WIDTH * share, HEIGHT * (1 - (value or 0) / top)) for share, value in run]
