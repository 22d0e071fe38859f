"""Requests of share groups to simulated brokers."""

from typing import Any

from jepsen.clients.client import AsyncClient, Failed
from jepsen.clients.members import WorkloadGroup
from jepsen.simulated.client import PARTITION_OF_KEY
from partitions.testing import SimCluster


async def insist(cluster: SimCluster, client: AsyncClient, f: str, value: Any) -> Any:
    while True:
        try:
            return await client.invoke(f, value)
        except Failed:
            await cluster.sleep(50_000)


def group_in(cluster: SimCluster) -> WorkloadGroup:
    return WorkloadGroup("other", cluster.network(), cluster.bootstrap, PARTITION_OF_KEY)
