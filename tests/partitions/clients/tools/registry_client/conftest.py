import pytest

from tests.partitions.clients.tools.registry_client.kit import prepared


@pytest.fixture
def registry(monkeypatch):
    """The commands of the test find it in the environment."""
    with prepared() as server:
        monkeypatch.setenv("QUORATE_SCHEMA_REGISTRY", server.url)
        yield server
