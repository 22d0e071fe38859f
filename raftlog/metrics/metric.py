"""The definition of a metric."""

from __future__ import annotations

from enum import Enum
from typing import NamedTuple

PARTITION = ("topic", "partition")


class MetricKind(Enum):
    """Prometheus' types."""

    COUNTER = "counter"
    GAUGE = "gauge"
    HISTOGRAM = "histogram"


class Metric(NamedTuple):
    """One metric family."""

    name: str
    kind: MetricKind
    labels: tuple[str, ...]
    """In the order of a row's label values. A label with an empty value is omitted."""
    meaning: str
    alias_of: str = ""
    """The metric whose rows it repeats; "" if it has its own."""


class Section(NamedTuple):
    """Metrics that belong together."""

    title: str
    metrics: tuple[Metric, ...]


def alias(name: str, original: Metric, labels: tuple[str, ...] | None = None) -> Metric:
    """The rows of `original` under another name, with other labels if given."""
    labels = original.labels if labels is None else labels
    return Metric(name, original.kind, labels, original.meaning, original.name)


def markdown(section: Section) -> str:
    """A section of the documentation."""
    head = [f"## {section.title}\n", "| name | type | labels | meaning |", "|---|---|---|---|"]
    return "\n".join([*head, *map(_row, section.metrics), ""])


def _row(metric: Metric) -> str:
    labels = ", ".join(f"`{label}`" for label in metric.labels)
    meaning = f"the same as `{metric.alias_of}`" if metric.alias_of else metric.meaning
    return f"| `{metric.name}` | {metric.kind.value} | {labels} | {meaning} |"
