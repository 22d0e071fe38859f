"""Checks the leaders that clients see during a network partition, and the recovery after it."""

from partitions.clients.kafka import NO_RETRY, Client, ClientError
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import Violation
from partitions.testing.network import address_of
from partitions.testing.world import node_of

HEALED_US = 5_000_000
"""A cluster must recover within this time after a network partition heals, however long that
lasted."""
_POLL_US = 20_000


async def check_leaders(cluster: SimCluster, topic: str, partitions: int) -> None:
    """Raise Violation unless every running broker's Metadata response names the actual leaders,
    with their addresses."""
    client = cluster.client()
    client.retry = NO_RETRY
    for broker in cluster.running():
        told = await _leaders(client, broker.node, topic)
        for partition in range(partitions):
            leader = cluster.leader(topic, partition)
            if leader is None or told.get(partition) != leader.node:
                wanted = None if leader is None else leader.node
                raise Violation(
                    "hidden-leader",
                    f"{topic}-{partition}: broker {broker.node} names {told.get(partition)}, "
                    f"and {wanted} serves",
                )


async def _leaders(client: Client, node: int, topic: str) -> dict[int, int]:
    """Request metadata from `node`, and return for each partition the broker at its leader's
    address. Return nothing if the request fails."""
    try:
        metadata = await client.metadata([topic], address_of(node))
    except ClientError:
        return {}
    nodes = {broker.node_id: node_of(broker.host) for broker in metadata.brokers}
    parts = [part for found in metadata.topics for part in found.partitions]
    return {part.partition_index: nodes[part.leader_id] for part in parts if not part.error_code}


async def check_healed(cluster: SimCluster, topic: str, partitions: int) -> None:
    """Wait until all brokers agree on the controller, the live brokers and the leaders. Raise
    Violation if that takes longer than HEALED_US."""
    give_up = cluster.reactor.now_us() + HEALED_US
    while (missed := await _missed(cluster, topic, partitions)) is not None:
        if cluster.reactor.now_us() > give_up:
            raise Violation(
                "slow-recovery",
                f"the brokers still disagree about the cluster {HEALED_US / 1e6:g} s after the "
                f"network partition ended: {missed}",
            )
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
