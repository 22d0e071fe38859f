"""Describe consumer groups as `quorate group describe` does, as many as the time limit allows."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from partitions.client import Client, ClientError
from partitions.tools.admin import groups
from partitions.tools.admin.connecting import failure
from partitions.tools.errors import Failed

GROUPS_MAX = 500
NAME = "cluster/groups.json"
"""The groups are stored under this name in the archive."""


async def collect(
    client: Client, miss: Callable[[str, str], None], limit_s: float
) -> list[dict[str, Any]]:
    """Return a document for each group, and call `miss(what, why)` for whatever is missing.

    Groups that are not described within `limit_s` have only their name and state.
    """
    deadline_s = client.network.now_s() + limit_s
    try:
        listed, failures = await groups.listing(client)
    except ClientError as error:
        miss(NAME, failure(error).message)
        return []
    rows = [each._asdict() for each in listed]
    for cause in failures:
        miss(NAME, f"groups of a broker are missing: {cause}")
    documents, undescribed = [], 0
    for number, row in enumerate(rows):
        if number >= GROUPS_MAX or client.network.now_s() > deadline_s:
            undescribed += 1
            documents.append(row)
            continue
        try:
            documents.append({**row, **await groups.describe(client, row["group"])})
        except Failed as error:
            documents.append({**row, "failures": [error.message]})
    if undescribed:
        miss(NAME, f"{undescribed} of {len(rows)} groups have only their name and state")
    return documents
