"""Cheap hashes."""

import pytest


@pytest.fixture(autouse=True)
def _cheap_hashes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("metadata.store.auth.passwords.COST", 4)
