from __future__ import annotations

import pytest

from tests.cli.schemas.conftest import registry
from tests.cli.tables.memory import Topics

__all__ = ["registry"]


@pytest.fixture
def topics(monkeypatch, registry, quorate):
    return Topics(monkeypatch, registry, quorate)
