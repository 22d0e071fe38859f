"""A queue's topics, and sending to it."""

from __future__ import annotations

from typing import Any

from cli.commands.produce import BUFFER_KIB, GUARANTEES, require_topic
from cli.exits import CommandFailed
from cli.kafka import clients, configs
from cli.shared_options import Target
from metadata.input.text import hint

PREFIX = "dlq."
"""Of the topic for a queue's dead letters."""
SENT_S = 60.0


def require_queue(name: str, target: Target) -> None:
    """CommandFailed if there is no such topic."""
    if name not in clients.metadata(clients.admin(target), target).topics:
        raise CommandFailed(
            f"no such queue: {name}; create it with {hint('quorate queue create', name)}"
        )


def require_settings(name: str, target: Target) -> None:
    """CommandFailed if the workers' group has no settings of its own: a new one would begin at the
    topic's end, and have no dead letters."""
    rows = configs.describe(configs.Owner(configs.GROUP, name), target)
    if all(row["source"] != "group" for row in rows):
        raise CommandFailed(
            f"{name} is a topic, but not a queue; "
            f"{hint('quorate queue create', name, options='--if-not-exists')} makes it one"
        )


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
