"""Warns about topics with two replicas. That is a usual choice in Kafka, but here a partition needs
a Raft majority, so it becomes unavailable when either replica is lost."""

from collections.abc import Sequence
from contextlib import suppress

from partitions.clients.kafka import Client, ClientError
from partitions.clients.tools.admin.cluster_description import levels
from partitions.clients.tools.notices import note
from partitions.protocol.health_causes import two_replicas_text


async def warning(client: Client, names: Sequence[str], factor: int = -1) -> str | None:
    """Return a warning if any of the newly created topics has two replicas, or else None. With two
    replicas, Raft cannot tolerate the loss of either.

    `factor` is the replication factor that was requested. For -1, the cluster's default, the actual
    one is requested from a broker. A failure of that request is ignored, because the topics have
    already been created.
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
    """Warn the user if any of the topics in `names` has two replicas, since Raft then cannot
    tolerate the loss of either."""
    if text := await warning(client, names, factor):
        note(f"quorate: warning: {text}")
