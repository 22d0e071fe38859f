"""The sequences, by subject."""

from tests.interop.comparison.families import (
    admin,
    broker_down,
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

_ONE_BROKER = ("cluster", "topics", "rights", "broker_settings")
"""Their sequences name brokers, or let the cluster choose them."""
WITH_A_BROKER_DOWN = (
    broker_down.FAMILY,
    *[each for each in FAMILIES if each.name not in _ONE_BROKER],
)
