"""docs/reference/metrics.md is the table."""

from pathlib import Path

from docs.generators.metrics import document
from partitions.broker.ops.exported_metrics import METRICS, SECTIONS

PAGE = Path(__file__).resolve().parents[4] / "docs/reference/metrics.md"


def test_the_page_is_what_the_table_makes() -> None:
    again = "make generate"
    assert PAGE.read_text(encoding="utf-8") == document(), f"run {again}"


def test_no_name_comes_twice() -> None:
    assert len(METRICS) == sum(len(section.metrics) for section in SECTIONS)
