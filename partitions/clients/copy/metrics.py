"""Defines the Prometheus metrics of a mirror or a continuous backup."""

from collections.abc import Callable
from typing import Final

from partitions.clients.copy.copier import CopyProgress
from raftlog.metrics.exposition import Row, family
from raftlog.metrics.metric import Metric, MetricKind, Section

SECTION: Final = Section(
    "Metrics",
    (
        Metric(
            "quorate_copy_lag_seconds",
            MetricKind.GAUGE,
            (),
            "The age of the last state of the source that is copied completely. Before the first "
            "one, the time since the start.",
        ),
        Metric(
            "quorate_copy_offsets_left",
            MetricKind.GAUGE,
            ("topic",),
            "Offsets that the present cycle has not copied yet.",
        ),
        Metric(
            "quorate_copy_bytes_total", MetricKind.COUNTER, (), "Bytes of batches that were copied."
        ),
        Metric("quorate_copy_rounds_total", MetricKind.COUNTER, (), "Cycles that have ended."),
        Metric(
            "quorate_copy_failed_rounds_total",
            MetricKind.COUNTER,
            (),
            "Cycles that an error of the source or the target has cut short.",
        ),
        Metric(
            "quorate_copy_faults_total",
            MetricKind.COUNTER,
            (),
            "Times that a partition could not be continued. The log names the offsets.",
        ),
        Metric(
            "quorate_copy_stopped_topics",
            MetricKind.GAUGE,
            (),
            "Topics that a mirror does not continue.",
        ),
        Metric(
            "quorate_copy_refused_changes",
            MetricKind.GAUGE,
            (),
            "Changes of topics, groups, settings, ACLs, quotas or users that a mirror's target "
            "refuses.",
        ),
    ),
)


def exposition(
    progress: CopyProgress, now_ms: int, hide: Callable[[str], str] | None = None
) -> bytes:
    """Render a copier's progress in Prometheus's text format. If the source has ACLs, `hide`
    replaces the names of topics."""
    left: dict[str, int] = {}
    for (name, _), count in progress.left.items():
        topic = hide(name) if hide and progress.has_acls else name
        left[topic] = left.get(topic, 0) + count
    rows: dict[str, list[Row]] = {
        "lag_seconds": [((), progress.lag_s(now_ms))],
        "offsets_left": [((topic,), count) for topic, count in sorted(left.items())],
        "bytes_total": [((), progress.bytes)],
        "rounds_total": [((), progress.cycles)],
        "failed_rounds_total": [((), progress.failed_cycles)],
        "faults_total": [((), progress.faults)],
        "stopped_topics": [((), progress.stopped_topics)],
        "refused_changes": [((), progress.refused_changes)],
    }
    return "".join(
        f"{line}\n"
        for metric in SECTION.metrics
        for line in family(
            metric, rows[metric.name.removeprefix("quorate_copy_")], openmetrics=False
        )
    ).encode()
