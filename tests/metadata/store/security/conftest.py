"""Cheap hashes."""

from __future__ import annotations

import pytest


@pytest.fixture(autouse=True)
def _cheap_hashes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("metadata.store.auth.passwords.COST", 4)
