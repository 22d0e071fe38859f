"""Draws SVG charts that have a time axis, and show the faults in the background."""

from collections.abc import Iterable, Iterator, Sequence
from math import floor, log10
from typing import Final, NamedTuple
from xml.etree.ElementTree import Element

from jepsen.histories.fault_words import described
from jepsen.reports.fault_windows import FaultWindow
from jepsen.reports.markup import brief, element

WIDTH: Final = 1100
LEFT: Final = 70
RIGHT: Final = WIDTH - 20
BAND: Final = 16
"""Each kind of fault has a row of this height, in pixels, above the chart."""
LETTER: Final = 6.5
"""A character of a label is about this many pixels wide."""
DOT: Final = 2
"""A chart is divided into squares of this many pixels a side, and the points that fall into one
square are drawn as a single dot."""
FAULT_COLOURS: Final = ("#cf222e", "#8250df", "#0a7d91", "#9a6700", "#57606a")
GRID: Final = "#eaeef2"


class Scale(NamedTuple):
    """Maps the values from `first` to `last` linearly to the coordinates from `start` to `end`."""

    first: float
    last: float
    start: float
    end: float

    def __call__(self, value: float) -> float:
        share = (value - self.first) / ((self.last - self.first) or 1)
        return self.start + share * (self.end - self.start)


def ticks(last: float, count: int) -> Iterator[float]:
    """Yield an axis's ticks from 0 to `last`: at most `count` steps of 1, 2 or 5 times a power of
    ten."""
    least = max(last, 1e-9) / count
    power = 10.0 ** floor(log10(least))
    step = next(factor * power for factor in (1, 2, 5, 10) if factor * power >= least * 0.999)
    return (step * number for number in range(int(last / step * 1.001) + 1))


def dots(points: Iterable[tuple[float, float]], colour: str) -> Element:
    """Draw a dot at each of the `points`. All dots form a single SVG path, which keeps the report
    small."""
    positions = dict.fromkeys((round(x / DOT), round(y / DOT)) for x, y in points)
    path = "".join(f"M{x * DOT} {y * DOT}h0" for x, y in positions)
    return element(
        "path", d=path, stroke=colour, stroke_width=3, stroke_linecap="round", fill="none"
    )


def crosses(points: Iterable[tuple[float, float]], colour: str) -> Element:
    """Draw a cross at each of the `points`, so that they stand out from a chart's dots by shape as
    well as by colour."""
    positions = dict.fromkeys((round(x), round(y)) for x, y in points)
    return outline("".join(f"M{x - 4} {y - 4}l8 8m0 -8l-8 8" for x, y in positions), colour)


def outline(path: str, colour: str) -> Element:
    """Draw a thin line along a path."""
    return element("path", d=path, stroke=colour, stroke_width="1.5", fill="none")


def line(x1: float, y1: float, x2: float, y2: float, colour: str = GRID) -> Element:
    """Draw a straight line."""
    return element("line", x1=x1, y1=y1, x2=x2, y2=y2, stroke=colour)


class TimeChart:
    """An SVG chart whose time axis runs from 0 to `last` nanoseconds. Bars at its top show when
    each kind of fault was in force."""

    def __init__(self, windows: Sequence[FaultWindow], last: int, height: int) -> None:
        self.across = Scale(0, last, LEFT, RIGHT)
        self._windows = windows
        self._kinds = list(dict.fromkeys(window.fault for window in windows))
        self.top = BAND * len(self._kinds) + 8
        self.bottom = self.top + height

    def draw(self, levels: Iterable[tuple[float, str]], *marks: Element) -> Element:
        """Draw the chart. `levels` are the positions and labels of horizontal lines."""
        height = self.bottom + 32
        return element(
            "svg",
            *self._faults(),
            *self._levels(levels),
            *self._seconds(),
            *marks,
            viewBox=f"0 0 {WIDTH} {height}",
            width="100%",
        )

    def _faults(self) -> Iterator[Element]:
        for number, kind in enumerate(self._kinds):
            yield element("text", brief(kind, 10), x=LEFT - 6, y=BAND * number + 12, **_END)
        for window in self._windows:
            number = self._kinds.index(window.fault)
            colour = FAULT_COLOURS[number % len(FAULT_COLOURS)]
            x = self.across(window.begun)
            width = max(self.across(window.ended) - x, 1.0)
            said = brief(described(window.fault, window.whom), 100)
            seconds = f"{window.begun / 1e9:.3f} s to {window.ended / 1e9:.3f} s"
            shade = {"x": x, "width": width, "fill": colour}
            yield element(
                "g",
                element("title", f"{said}, {seconds}"),
                element("rect", y=BAND * number + 1, height=BAND - 2, rx=2, **shade),
                element("rect", y=self.top, height=self.bottom - self.top, opacity="0.05", **shade),
            )
            if len(said) * LETTER < width:
                yield element("text", said, x=x + 4, y=BAND * number + 12, style="fill: #fff")

    def _levels(self, levels: Iterable[tuple[float, str]]) -> Iterator[Element]:
        for y, name in levels:
            yield line(LEFT, y, RIGHT, y)
            yield element("text", name, x=LEFT - 6, y=y + 4, **_END)

    def _seconds(self) -> Iterator[Element]:
        for second in ticks(self.across.last / 1e9, 12):
            x = self.across(second * 1e9)
            yield line(x, self.bottom, x, self.bottom + 4, "#8c959f")
            yield element("text", f"{second:g} s", x=x, y=self.bottom + 17, text_anchor="middle")


_END: Final = {"text_anchor": "end"}
