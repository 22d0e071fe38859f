"""A schema registry for the tests of its clients."""

import pytest

from tests.kits.clients.registry_client import prepared


@pytest.fixture
def registry(monkeypatch):
    """The commands of the test find it in the environment."""
    with prepared() as server:
        monkeypatch.setenv("QUORATE_SCHEMA_REGISTRY", server.url)
        yield server
