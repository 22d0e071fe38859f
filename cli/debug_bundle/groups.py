"""Describe consumer groups as `quorate group describe` does."""

from collections.abc import Callable
from typing import Any

from partitions.clients.kafka import Client, ClientError
from partitions.clients.tools.admin import groups
from partitions.clients.tools.admin.connecting import failure
from partitions.clients.tools.errors import Failed

GROUPS_MAX = 500
NAME = "cluster/groups.json"
"""The groups are stored under this name in the archive."""


async def collect(client: Client, miss: Callable[[str, str], None]) -> list[dict[str, Any]]:
    """Return a document for each group, and call `miss(what, why)` for whatever is missing.

    The groups after the first GROUPS_MAX have only their name and state.
    """
    try:
        listed, failures = await groups.listing(client)
    except ClientError as error:
        miss(NAME, failure(error).message)
        return []
    rows = [each._asdict() for each in listed]
    for cause in failures:
        miss(NAME, f"groups of a broker are missing: {cause}")
    described = await groups.describe_all(client, [each.group for each in listed[:GROUPS_MAX]])
    documents = [
        {**row, "failures": [found.message]} if isinstance(found, Failed) else {**row, **found}
        for row, found in zip(rows[:GROUPS_MAX], described.values(), strict=True)
    ]
    if rest := rows[GROUPS_MAX:]:
        miss(NAME, f"{len(rest)} of {len(rows)} groups have only their name and state")
    return documents + rest
