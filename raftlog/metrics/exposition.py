"""Rows as text: Prometheus' exposition format 0.0.4, and OpenMetrics 1.0.

For these metrics the two differ only in the header of counters and in the last line.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from raftlog.histogram import HistogramCounts
from raftlog.metrics.metric import Metric, MetricKind, Section

TEXT = "text/plain; version=0.0.4; charset=utf-8"
OPENMETRICS = "application/openmetrics-text; version=1.0.0; charset=utf-8"
PIECE_LINES = 200
FIRST_BUCKET, LAST_BUCKET = 6, 25
"""Histograms count microseconds and are written in seconds, from 64 us to 34 s."""

Value = int | float | HistogramCounts
Row = tuple[tuple[str, ...], Value]
"""Label values, in the order of the metric's labels, and the value."""


class MetricRows(NamedTuple):
    """A metric's rows; `make` may be called more than once, for the aliases."""

    name: str
    make: Callable[[], Iterable[Row]]


class MetricTable:
    """All metrics that a page may have."""

    def __init__(self, *sections: Section) -> None:
        self.names: dict[str, list[Metric]] = {}
        """For each name of rows, its metric and then the aliases."""
        metrics = [metric for section in sections for metric in section.metrics]
        for metric in sorted(metrics, key=lambda each: bool(each.alias_of)):
            self.names.setdefault(metric.alias_of or metric.name, []).append(metric)


def one(name: str, value: Value) -> MetricRows:
    """A metric that has no labels."""
    return MetricRows(name, lambda: (((), value),))


def pieces(
    table: MetricTable, families: Iterable[MetricRows | None], *, openmetrics: bool
) -> Iterator[bytes]:
    """The whole text, at most PIECE_LINES lines at a time; what lies between two pieces is short.

    None among the families marks a pause for other tasks; it becomes an empty piece.
    KeyError for a metric that is not in the table, ValueError for a row with other labels.
    """
    lines: list[str] = []
    for rows in families:
        if rows is None:
            yield b""
            continue
        for metric in table.names[rows.name]:
            lines += _head(metric, openmetrics=openmetrics)
            for row in rows.make():
                lines += _lines(metric, row)
                if len(lines) >= PIECE_LINES:
                    yield _joined(lines)
                    lines = []
    if openmetrics:
        lines.append("# EOF")
    yield _joined(lines)


def family(metric: Metric, rows: Iterable[Row], *, openmetrics: bool) -> list[str]:
    """The lines of one metric."""
    lines = _head(metric, openmetrics=openmetrics)
    for row in rows:
        lines += _lines(metric, row)
    return lines


def _joined(lines: list[str]) -> bytes:
    return "".join(f"{line}\n" for line in lines).encode()


def _head(metric: Metric, *, openmetrics: bool) -> list[str]:
    name = metric.name
    if openmetrics and metric.kind is MetricKind.COUNTER:
        name = name.removesuffix("_total")
    meaning = metric.meaning.replace("\\", "\\\\").replace("\n", "\\n")
    return [f"# HELP {name} {meaning}", f"# TYPE {name} {metric.kind.value}"]


def _lines(metric: Metric, row: Row) -> list[str]:
    values, value = row
    pairs = [
        f'{label}="{_escaped(text)}"'
        for label, text in zip(metric.labels, values, strict=True)
        if text
    ]
    if isinstance(value, HistogramCounts):
        return _histogram(metric.name, pairs, value)
    return [f"{metric.name}{_braced(pairs)} {value}"]


def _histogram(name: str, pairs: list[str], counts: HistogramCounts) -> list[str]:
    lines = [
        f"{name}_bucket{_braced([*pairs, _at_most(bound / 1e6)])} {below}"
        for bound, below in counts.cumulative(FIRST_BUCKET, LAST_BUCKET)
    ]
    labels = _braced(pairs)
    return [
        *lines,
        f"{name}_bucket{_braced([*pairs, _at_most('+Inf')])} {counts.number}",
        f"{name}_sum{labels} {counts.total / 1e6}",
        f"{name}_count{labels} {counts.number}",
    ]


def _at_most(bound: float | str) -> str:
    return f'le="{bound}"'


def _braced(pairs: list[str]) -> str:
    return "{" + ",".join(pairs) + "}" if pairs else ""


def _escaped(text: str) -> str:
    return text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
