"""What `exposition` writes, `parsing` reads."""

import pytest

from partitions.broker.ops.collector import TABLE
from raftlog.metrics import exposition
from raftlog.metrics.parsing import MetricSample, families

NAME = "quorate_requests_total"


@pytest.mark.parametrize("openmetrics", [False, True])
@pytest.mark.parametrize("label", ['a"} 1\n# HELP b c', "\\n\\", "a\rb\u2028c", "password=x"])
@pytest.mark.parametrize("value", [0, -3, 2**40, 1.5e-07, 1e22, float("inf")])
def test_labels_and_values_come_back(label: str, value: float, openmetrics: bool) -> None:
    rows = [
        exposition.MetricRows(NAME, lambda: [((label,), value)]),
        exposition.one("quorate_connections", 7),
    ]
    page = b"".join(exposition.pieces(TABLE, rows, openmetrics=openmetrics))
    found = {each.metric: each for family in families(page) for each in family.samples()}
    assert found[NAME] == MetricSample(NAME, {"api": label}, value)
    assert found["quorate_connections"] == MetricSample("quorate_connections", {}, 7)


def test_other_text_is_skipped() -> None:
    (family,) = families(b"\xff<html>\n# HELP a b\n# TYPE a gauge\na one\na{ 1\na 2\n")
    assert list(family.samples()) == [MetricSample("a", {}, 2)]
