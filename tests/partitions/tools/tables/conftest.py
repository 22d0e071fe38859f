from __future__ import annotations

import pytest

from tests.partitions.tools.registry_client.conftest import registry
from tests.partitions.tools.tables.memory import Topics

__all__ = ["registry"]


@pytest.fixture
def topics(monkeypatch, registry, quorate):
    return Topics(monkeypatch, registry, quorate)
