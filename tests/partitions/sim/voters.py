"""Waits for the voters and observers of the metadata."""

from partitions.testing import SimCluster
from raftlog.types import METADATA_GROUP, Configuration


async def caught_up(cluster: SimCluster) -> None:
    """Until all running brokers have the same image and know one controller."""

    def agree() -> bool:
        running = [broker.broker for broker in cluster.running()]
        views = [(b.metadata.applied, b.control.access.node()) for b in running]
        alive = [broker.node for broker in cluster.running()]
        return views[0][1] in alive and all(view == views[0] for view in views)

    while not agree():
        await cluster.sleep(10_000)


def members(cluster: SimCluster) -> Configuration | None:
    """The configuration that all running brokers have; None while they differ."""
    found = {
        broker.broker.engine.groups[METADATA_GROUP].node.configuration
        for broker in cluster.running()
    }
    return found.pop() if len(found) == 1 else None


async def until_voters(cluster: SimCluster, *nodes: int) -> None:
    def reached() -> bool:
        present = members(cluster)
        return (
            present is not None
            and not present.outgoing
            and {voter.node for voter in present.voters} == {*nodes}
        )

    while not reached():
        await cluster.sleep(10_000)
