"""Topics in memory, for tables to read."""

import pytest

from tests.kits.clients.table_memory import Topics


@pytest.fixture
def topics(monkeypatch, registry, quorate):
    return Topics(monkeypatch, registry, quorate)
