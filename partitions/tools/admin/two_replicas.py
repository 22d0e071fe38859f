"""Warns about topics with two replicas: a usual choice in Kafka, but no majority survives one
loss."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from partitions.client import Client, ClientError
from partitions.health_causes import two_replicas_text
from partitions.tools.admin.cluster_description import levels
from partitions.tools.notices import note


async def warning(client: Client, names: Sequence[str], factor: int = -1) -> str | None:
    """Return a warning if any of the topics has two replicas, or else None.

    With the `factor` -1, the actual factor is requested from a broker. A failure of that request is
    ignored, because the topics have already been created.
    """
    with suppress(ClientError):
        found = list(names) if factor == 2 else []
        if names and factor == -1:
            topics = (await client.metadata(names)).topics
            found = [
                topic.name or ""
                for topic in topics
                if any(len(part.replica_nodes) == 2 for part in topic.partitions)
            ]
        if found and await levels(client) is not None:
            return two_replicas_text(found)
    return None


async def warn(client: Client, names: Sequence[str], factor: int = -1) -> None:
    """Send a warning to `notices` if any of the topics has two replicas."""
    if text := await warning(client, names, factor):
        note(f"quorate: warning: {text}")
