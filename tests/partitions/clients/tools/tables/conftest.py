import pytest

from tests.partitions.clients.tools.registry_client.conftest import registry
from tests.partitions.clients.tools.tables.memory import Topics

__all__ = ["registry"]


@pytest.fixture
def topics(monkeypatch, registry, quorate):
    return Topics(monkeypatch, registry, quorate)
