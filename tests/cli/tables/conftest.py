from __future__ import annotations

from tests.cli.schemas.conftest import registry

__all__ = ["registry"]
