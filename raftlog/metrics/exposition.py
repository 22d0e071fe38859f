"""Writes metrics as text, in Prometheus' exposition format 0.0.4 or in OpenMetrics 1.0.

For our metrics the two formats differ only in the header of counters and in the last line.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import cache
from typing import NamedTuple

from raftlog.histogram import HistogramCounts
from raftlog.metrics.metric import Metric, MetricKind, Section

TEXT = "text/plain; version=0.0.4; charset=utf-8"
OPENMETRICS = "application/openmetrics-text; version=1.0.0; charset=utf-8"
PIECE_LINES = 200
FIRST_BUCKET, LAST_BUCKET = 6, 25
"""Histograms export the buckets from 2**6 microseconds (64 us) to 2**25 (34 s), written in
seconds."""

Value = int | float | HistogramCounts
Row = tuple[tuple[str, ...], Value]
"""A row is one time series: its label values, in the order of the metric's labels, and its
value."""


class MetricRows(NamedTuple):
    """A metric's name, and a function that returns its current time series. The function is called
    again for each other name under which the metric is exported."""

    name: str
    make: Callable[[], Iterable[Row]]


class MetricTable:
    """The definitions of all metrics that a service may export, indexed by name."""

    def __init__(self, *sections: Section) -> None:
        self.names: dict[str, list[Metric]] = {}
        """By name, each metric's definition, followed by those of its aliases."""
        metrics = [metric for section in sections for metric in section.metrics]
        for metric in sorted(metrics, key=lambda each: bool(each.alias_of)):
            self.names.setdefault(metric.alias_of or metric.name, []).append(metric)


def one(name: str, value: Value) -> MetricRows:
    """Return a metric that has no labels, and so a single time series with `value`, ready to be
    exported."""
    return MetricRows(name, lambda: (((), value),))


def pieces(
    table: MetricTable, families: Iterable[MetricRows | None], *, openmetrics: bool
) -> Iterator[bytes]:
    """Yield the response to a Prometheus scrape in pieces of about PIECE_LINES lines, each quick to
    produce.

    A None among `families` yields an empty piece, at which the caller can let other tasks run.
    Raises KeyError for a metric that is not in `table`, and ValueError for a time series with the
    wrong number of labels.
    """
    lines: list[str] = []
    escaped = cache(_escaped)
    for rows in families:
        if rows is None:
            yield b""
            continue
        for metric in table.names[rows.name]:
            lines += _head(metric, openmetrics=openmetrics)
            template = _template(metric)
            for values, value in rows.make():
                if type(value) is int and len(values) == len(metric.labels) and all(values):
                    lines.append(template % (*map(escaped, values), value))
                else:
                    lines += _lines(metric, (values, value))
                if len(lines) >= PIECE_LINES:
                    yield _joined(lines)
                    lines = []
    if openmetrics:
        lines.append("# EOF")
    yield _joined(lines)


def family(metric: Metric, rows: Iterable[Row], *, openmetrics: bool) -> list[str]:
    """Return the exposition lines of one metric: HELP, TYPE, and the samples of each time series in
    `rows`."""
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


def _template(metric: Metric) -> str:
    """Return the format of the usual line, which has all labels and a whole number."""
    pairs = [f'{label}="%s"' for label in metric.labels]
    return f"{metric.name}{_braced(pairs)} %d"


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
