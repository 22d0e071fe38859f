"""Defines a metric together with the function that reads its value."""

from collections.abc import Callable, Iterable, Mapping
from functools import partial

from raftlog.metrics.exposition import MetricRows, Row, Value, one
from raftlog.metrics.metric import Metric, MetricKind, Section

Labels = tuple[str, ...]
type ReadValue[S] = Callable[[S], Value]
type ReadRows[S] = Callable[[S], Iterable[Row]]


class MetricSection[S](Section):
    """A section whose metrics are read from an `S`, such as a component or its statistics.

    `counter` and `gauge` add a metric with a single value. The methods in the plural add one with
    labels, whose function returns a row for each time series.
    """

    def __init__(self, title: str) -> None:
        super().__init__(title, ())
        self._readers: list[Callable[[S], MetricRows]] = []

    def counter(self, name: str, meaning: str, value: ReadValue[S]) -> None:
        self._add_value(Metric(name, MetricKind.COUNTER, (), meaning), value)

    def gauge(self, name: str, meaning: str, value: ReadValue[S]) -> None:
        self._add_value(Metric(name, MetricKind.GAUGE, (), meaning), value)

    def histogram(self, name: str, meaning: str, value: ReadValue[S]) -> None:
        self._add_value(Metric(name, MetricKind.HISTOGRAM, (), meaning), value)

    def counters(self, name: str, labels: Labels, meaning: str, rows: ReadRows[S]) -> None:
        self._add_rows(Metric(name, MetricKind.COUNTER, labels, meaning), rows)

    def gauges(self, name: str, labels: Labels, meaning: str, rows: ReadRows[S]) -> None:
        self._add_rows(Metric(name, MetricKind.GAUGE, labels, meaning), rows)

    def histograms(self, name: str, labels: Labels, meaning: str, rows: ReadRows[S]) -> None:
        self._add_rows(Metric(name, MetricKind.HISTOGRAM, labels, meaning), rows)

    def alias(self, name: str, of: str, labels: Labels | None = None) -> None:
        """Export an earlier metric under another name too, optionally with other label names."""
        (original,) = [metric for metric in self.metrics if metric.name == of]
        labels = original.labels if labels is None else labels
        self.metrics += (Metric(name, original.kind, labels, original.meaning, of),)

    def read(self, source: S) -> list[MetricRows]:
        """Read the single values at once, so that they agree with each other.

        Rows can be many, so they are made only when their metric is written. Other tasks may have
        run by then.
        """
        return [reader(source) for reader in self._readers]

    def _add_value(self, metric: Metric, value: ReadValue[S]) -> None:
        self.metrics += (metric,)
        self._readers.append(lambda source: one(metric.name, value(source)))

    def _add_rows(self, metric: Metric, rows: ReadRows[S]) -> None:
        self.metrics += (metric,)
        self._readers.append(lambda source: MetricRows(metric.name, partial(rows, source)))


def by_label(values: Mapping[str, Value]) -> list[Row]:
    """Return the rows of a metric with one label, from the metric's value for each label value."""
    return [((label,), value) for label, value in values.items()]
