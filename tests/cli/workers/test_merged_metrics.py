"""The metrics of several brokers as one page."""

import pytest

from cli.workers.endpoints import LABEL, merged
from partitions.broker.ops.collector import TABLE
from partitions.broker.ops.exported_metrics import METRICS, WORKER_UP
from raftlog.histogram import Histogram
from raftlog.metrics import exposition
from tests.kits.strict_metrics import parse


def page(connections: int, *, openmetrics: bool) -> bytes:
    """A broker's page with a metric of each kind, and one that only some have."""
    waits = Histogram()
    waits.add(100)
    rows = [
        exposition.one("quorate_connections", connections),
        exposition.MetricRows("quorate_requests_total", lambda: [(('{"\n',), 5)]),
        exposition.MetricRows(
            "quorate_request_duration_seconds", lambda: [(("Fetch",), waits.statistics())]
        ),
        *([exposition.one("quorate_ready", 1)] if connections > 1 else []),
    ]
    return b"".join(exposition.pieces(TABLE, rows, openmetrics=openmetrics))


@pytest.mark.parametrize("openmetrics", [False, True])
def test_samples_are_grouped_by_metric_and_labelled(openmetrics: bool) -> None:
    own = exposition.family(WORKER_UP, [(("1",), 1)], openmetrics=openmetrics)
    pages = {number: page(number, openmetrics=openmetrics) for number in (1, 1001)}
    text = b"".join(merged(own, pages, openmetrics=openmetrics)).decode()
    families = parse(text, openmetrics=openmetrics)
    assert families["quorate_worker_up"].value(broker="1") == 1
    connections = families["quorate_connections"]
    assert [connections.value(broker=node) for node in ("1", "1001")] == [1, 1001]
    assert families["quorate_ready"].value(broker="1001") == 1
    requests = "quorate_requests" if openmetrics else "quorate_requests_total"
    assert len(families[requests].samples) == 2


def test_no_metric_has_the_label_already() -> None:
    assert [metric.name for metric in METRICS.values() if LABEL in metric.labels] == []
