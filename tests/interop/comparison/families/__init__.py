"""The sequences, by subject."""

from __future__ import annotations

from tests.interop.comparison.families import fetch, idempotence, offsets, produce, transactions

FAMILIES = (produce.FAMILY, fetch.FAMILY, offsets.FAMILY, idempotence.FAMILY, transactions.FAMILY)
