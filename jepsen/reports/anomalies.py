"""Formats the anomalies of a verdict, as lines for a terminal and as a section of the report."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final
from xml.etree.ElementTree import Element

from jepsen.histories.operation import NEMESIS
from jepsen.reports import cycles, moments
from jepsen.reports.glossary import MEANINGS, explained
from jepsen.reports.markup import brief, element
from jepsen.reports.moments import HistoryLine, HistoryMoment

LINE_MAX: Final = 1000
LINES_MAX: Final = 60
"""An example of an anomaly is shortened to this many lines, of at most LINE_MAX characters each."""
OPEN: Final = 3
"""A terminal shows this many examples of each anomaly. The HTML report shows as many, and hides
further ones behind a click."""
SHOWN: Final = 10
"""The number of examples of each anomaly in a report."""

Anomalies = Mapping[str, Sequence[Any]]


def sentences(example: Any) -> list[str]:
    """Return an anomaly's example as shortened lines of text. A user's checker may give any JSON
    value."""
    if isinstance(example, Mapping) and "text" in example:
        example = example["text"]
    lines = example.split("\n") if isinstance(example, str) else [example]
    if len(lines) > LINES_MAX:
        lines[LINES_MAX // 2 : -LINES_MAX // 2] = [f"… {len(lines) - LINES_MAX} more lines"]
    return [brief(line, LINE_MAX) for line in lines]


def told(anomalies: Anomalies, examples_max: int = OPEN) -> Iterator[str]:
    """Yield lines for a terminal: each anomaly's name and meaning, followed by its first
    examples."""
    for name, examples in anomalies.items():
        yield f"{explained(name)}:"
        for example in examples[:examples_max]:
            first, *others = sentences(example)
            yield f"  - {first}"
            yield from (f"    {line}" for line in others)


def mentioned(anomalies: Anomalies) -> list[HistoryMoment]:
    """List the times and client processes that the examples of `anomalies` mention, so that the
    report can link them to its timeline of operations."""
    shown = (example for examples in anomalies.values() for example in examples[:SHOWN])
    return [moment for example in shown for moment in moments.of(example)]


def section(
    anomalies: Anomalies, counts: Mapping[str, int], lines: Mapping[HistoryMoment, HistoryLine]
) -> Iterator[Element]:
    """Render the report's section on anomalies, with links to their `lines` in the timeline."""
    if anomalies:
        yield element("h2", "Anomalies")
    for name, examples in anomalies.items():
        count = counts.get(name, len(examples))
        yield element("h3", name if count == 1 else f"{name}, {count:,} times")
        if name in MEANINGS:
            said = MEANINGS[name]
            yield element("p", f"{said[0].upper()}{said[1:]}.", class_="meaning")
        shown = [_example(example, lines) for example in examples[:SHOWN]]
        yield from shown[:OPEN]
        if len(shown) > OPEN:
            yield element("details", element("summary", f"{len(shown) - OPEN} more"), *shown[OPEN:])


def _example(example: Any, lines: Mapping[HistoryMoment, HistoryLine]) -> Element:
    is_drawn = isinstance(example, Mapping) and "transactions" in example
    drawn = [cycles.draw(example)] if is_drawn else []
    told_ = element("div", *drawn, element("pre", "\n".join(sentences(example))), class_="beside")
    links = [_link(lines[moment]) for moment in moments.of(example) if moment in lines]
    where = [element("p", "In the timeline: ", *links, class_="moments")] if links else []
    return element("div", *where, told_, class_="example")


def _link(line: HistoryLine) -> Element:
    who = "the nemesis" if line.op.process == NEMESIS else f"process {line.op.process}"
    return element(
        "a", f"{who} at {moments.seconds(line.op.time)} s", href=f"#line-{line.position}"
    )
