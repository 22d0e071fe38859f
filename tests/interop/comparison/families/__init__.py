"""The sequences, by subject."""

from __future__ import annotations

from tests.interop.comparison.families import idempotence

FAMILIES = (idempotence.FAMILY,)
