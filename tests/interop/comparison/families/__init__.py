"""The sequences, by subject."""

from __future__ import annotations

from tests.interop.comparison.families import (
    admin,
    fetch,
    groups,
    idempotence,
    offsets,
    produce,
    transactions,
)

FAMILIES = (
    *(produce.FAMILY, fetch.FAMILY, offsets.FAMILY, idempotence.FAMILY, transactions.FAMILY),
    *admin.FAMILIES,
    *groups.FAMILIES,
)
