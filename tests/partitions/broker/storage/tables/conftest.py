"""Pages of a few records, so that small logs have many."""

import pytest

from partitions.broker.storage.log import partition_log
from partitions.broker.storage.tables import catalog, segment_tables


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    monkeypatch.setattr(partition_log, "POINTS_PER_RECORD", 2)
    monkeypatch.setattr(segment_tables, "FRESH_BYTES", 90)
    monkeypatch.setattr(segment_tables, "PAGE_BYTES", 300)
    monkeypatch.setattr(catalog, "UNDESCRIBED_BYTES", 100)
    monkeypatch.setattr(catalog, "SLACK_BYTES", 2000)
