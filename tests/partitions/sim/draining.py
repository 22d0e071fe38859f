"""Drains brokers, and looks at what they lead."""

from typing import Any

from metadata.cluster.quorum.controller_operations import ALTER_CONFIGS
from partitions.broker.api import ControllerReply
from partitions.protocol.errors import ErrorCode
from partitions.testing import SimCluster
from raftlog.types import Role

PARTITIONS = 12
SETTING = "broker.drain.enable"


def leaders(cluster: SimCluster, topic: str = "t", count: int = PARTITIONS) -> list[int | None]:
    found = [cluster.leader(topic, partition) for partition in range(count)]
    return [None if leader is None else leader.node for leader in found]


def leads(cluster: SimCluster, node: int) -> int:
    """Groups led, the metadata quorum's among them."""
    groups = cluster.brokers[node].broker.engine.groups.values()
    return sum(group.node.role is Role.LEADER for group in groups)


async def drain(cluster: SimCluster, node: int, on: bool = True) -> None:
    """Set it by way of another broker."""
    replies: list[ControllerReply] = []
    change = ["set", SETTING, "true"] if on else ["delete", SETTING, None]
    item = {"type": 4, "name": str(node), "changes": [change], "replace": False}
    arguments: dict[str, Any] = {"items": [item], "validate_only": False}
    asked = next(each for each in cluster.running() if each.node != node)
    asked.broker.control.access.call(ALTER_CONFIGS, arguments, replies.append)
    while not replies:
        await cluster.sleep(10_000)
    assert replies[0].error is ErrorCode.NONE, replies
    assert all(item.error is ErrorCode.NONE for item in replies[0].items), replies


async def led(cluster: SimCluster, topic: str = "t", count: int = PARTITIONS) -> None:
    while None in leaders(cluster, topic, count):
        await cluster.sleep(20_000)


async def emptied(cluster: SimCluster, node: int) -> None:
    while leads(cluster, node) or None in leaders(cluster):
        await cluster.sleep(20_000)


def started(seed: int, nodes: int = 3, partitions: int = PARTITIONS, **settings: str) -> SimCluster:
    names = {name.replace("_", "."): value for name, value in settings.items()}
    cluster = SimCluster(seed, nodes, settings=names)
    cluster.start()

    async def work() -> None:
        if partitions:
            await cluster.client().create_topic("t", partitions, 3)
        await led(cluster, count=partitions)
        while cluster.controller() is None:
            await cluster.sleep(20_000)

    cluster.run(work())
    return cluster
