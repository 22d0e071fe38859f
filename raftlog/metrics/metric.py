"""Defines metrics by name, type, labels and help text."""

from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

PARTITION = ("topic", "partition")


class MetricKind(Enum):
    """The type of a metric, as it appears in Prometheus' TYPE line."""

    COUNTER = "counter"
    GAUGE = "gauge"
    HISTOGRAM = "histogram"


class Metric(NamedTuple):
    """The definition of a Prometheus metric family. `meaning` is its help text."""

    name: str
    kind: MetricKind
    labels: tuple[str, ...]
    """The label names, in the order in which each time series gives its values. A label with an
    empty value is omitted."""
    meaning: str
    alias_of: str = ""
    """The name of the metric for which this is only another name; otherwise ""."""


@dataclass
class Section:
    """A group of related metrics, which share one table in the documentation."""

    title: str
    metrics: tuple[Metric, ...]
