"""Renders metrics for the pages that list them."""

from raftlog.metrics.metric import Metric, Section


def markdown(section: Section) -> str:
    """Render a section's metrics as a Markdown heading and table for the documentation."""
    head = [f"## {section.title}\n", "| name | type | labels | meaning |", "|---|---|---|---|"]
    return "\n".join([*head, *map(_row, section.metrics), ""])


def _row(metric: Metric) -> str:
    labels = ", ".join(f"`{label}`" for label in metric.labels)
    meaning = f"the same as `{metric.alias_of}`" if metric.alias_of else metric.meaning
    return f"| `{metric.name}` | {metric.kind.value} | {labels} | {meaning} |"
