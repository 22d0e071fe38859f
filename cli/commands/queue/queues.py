"""Creates the producer with which `quorate queue send` writes to a queue."""

from typing import Any

from cli.commands.produce import BUFFER_KIB, GUARANTEES, require_topic
from cli.shared_options import Target
from partitions.clients.tools.librdkafka import clients
from partitions.clients.tools.librdkafka.logins import FailedLogins

SENT_S = 60.0


def sender(name: str, target: Target, logins: FailedLogins) -> Any:
    """Create an idempotent producer for a queue, ignoring client settings that could lose
    messages."""
    settings = {
        "enable.idempotence": True,
        "enable.sparse.connections": False,
        "message.timeout.ms": int(SENT_S * 1000),
        "delivery.report.only.error": True,
        "queue.buffering.max.kbytes": BUFFER_KIB,
        # Workers read the whole batch to get one message of it.
        "batch.num.messages": 50,
        "error_cb": logins.on_error,
    }
    client = clients.producer(target.without(*GUARANTEES), **settings)
    require_topic(client, name, -1, target, logins)
    return client
