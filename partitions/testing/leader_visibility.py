"""Checks the leaders that clients see during a network partition, and the recovery after it."""

from __future__ import annotations

from partitions.testing.cluster import SimCluster
from partitions.testing.copies import Violation

HEALED_US = 5_000_000
"""Time limit of the recovery after a network partition of any length."""
_POLL_US = 20_000


async def check_leaders(cluster: SimCluster, topic: str, partitions: int) -> None:
    """Check that every running broker returns the actual leaders, with an address. Raises
    Violation."""
    client = cluster.client()
    for broker in cluster.running():
        told = await client.leaders(broker.node, topic)
        for partition in range(partitions):
            leader = cluster.leader(topic, partition)
            if leader is None or told.get(partition) != leader.node:
                wanted = None if leader is None else leader.node
                raise Violation(
                    f"{topic}-{partition}: broker {broker.node} names {told.get(partition)}, "
                    f"and {wanted} serves"
                )


async def check_healed(cluster: SimCluster, topic: str, partitions: int) -> None:
    """Check that the cluster has recovered HEALED_US after the heal. Raises Violation."""
    give_up = cluster.reactor.now_us() + HEALED_US
    while (missed := await _missed(cluster, topic, partitions)) is not None:
        if cluster.reactor.now_us() > give_up:
            raise Violation(f"{HEALED_US / 1e6:g} s after the cut: {missed}")
        await cluster.sleep(_POLL_US)


async def _missed(cluster: SimCluster, topic: str, partitions: int) -> str | None:
    controllers = {broker.broker.control.access.node() for broker in cluster.running()}
    if len(controllers) != 1 or None in controllers:
        return f"controllers are {controllers}"
    for broker in cluster.running():
        unfenced = len(broker.broker.metadata.image.unfenced())
        if unfenced < len(cluster.brokers):
            return f"broker {broker.node} lists {unfenced} brokers"
    try:
        await check_leaders(cluster, topic, partitions)
    except Violation as error:
        return str(error)
    return None
