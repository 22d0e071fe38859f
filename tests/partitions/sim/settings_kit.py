"""Change the settings of a simulated cluster while it runs."""

from typing import Any

from metadata.cluster.quorum.controller_operations import ALTER_CONFIGS
from partitions.broker.api import ControllerReply
from partitions.protocol.errors import ErrorCode
from partitions.testing import SimCluster

TOPIC, BROKER = 2, 4
SETTLE_US = 1_000_000


def change(
    cluster: SimCluster, kind: int, name: str, *changes: tuple[str, str, str | None]
) -> ControllerReply:
    """Ask broker 3 to have it changed; returns when every broker's image had time to follow."""
    replies: list[ControllerReply] = []
    item = {"type": kind, "name": name, "changes": [list(c) for c in changes], "replace": False}

    async def work() -> ControllerReply:
        controller = cluster.brokers[3].broker.control.access
        arguments: dict[str, Any] = {"items": [item], "validate_only": False}
        controller.call(ALTER_CONFIGS, arguments, replies.append)
        while not replies:
            await cluster.sleep(10_000)
        await cluster.sleep(SETTLE_US)
        return replies[0]

    reply = cluster.run(work())
    assert reply.error is ErrorCode.NONE, reply
    return reply


def succeed(
    cluster: SimCluster, kind: int, name: str, *changes: tuple[str, str, str | None]
) -> None:
    (outcome,) = change(cluster, kind, name, *changes).items
    assert outcome.error is ErrorCode.NONE, outcome
