"""A queue's topics, and sending to it."""

from __future__ import annotations

from typing import Any

from cli.commands.produce import BUFFER_KIB, GUARANTEES, require_topic
from cli.exits import CommandFailed
from cli.kafka import clients, configs
from cli.shared_options import Target
from metadata.input.text import hint
from partitions.client import Client

PREFIX = "dlq."
"""Of the topic for a queue's dead letters."""
SENT_S = 60.0


async def require_queue(client: Client, *names: str) -> set[str]:
    """The names of all topics. CommandFailed if one of `names` is not among them."""
    topics = {topic.name for topic in (await client.metadata()).topics if topic.name}
    for name in names:
        if name not in topics:
            raise CommandFailed(
                f"no such queue: {name}; create it with {hint('quorate queue create', name)}"
            )
    return topics


async def settings_of(client: Client, name: str) -> dict[str, dict[str, Any]]:
    """The settings of a queue's workers, by name."""
    rows = await configs.describe(client, configs.Owner(configs.GROUP, name))
    return {row["name"]: row for row in rows}


def sender(name: str, target: Target) -> Any:
    """A producer for this queue. Client settings cannot make it lose messages."""
    settings = {
        "enable.idempotence": True,
        "enable.sparse.connections": False,
        "message.timeout.ms": int(SENT_S * 1000),
        "delivery.report.only.error": True,
        "queue.buffering.max.kbytes": BUFFER_KIB,
        # Workers read the whole batch to get one message of it.
        "batch.num.messages": 50,
    }
    client = clients.producer(target.without(*GUARANTEES), **settings)
    require_topic(client, name, -1, target)
    return client
