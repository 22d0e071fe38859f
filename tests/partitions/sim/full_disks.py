"""Fills the disks of simulated brokers, and frees them."""

from collections.abc import Callable
from unittest.mock import patch

from metadata.cluster.quorum.disk_reports import KnownDisks
from partitions.testing import SimCluster
from partitions.testing.broker import SimBroker
from partitions.testing.client import SimClient

MIB = 1024 * 1024
SECOND_US = 1_000_000
SETTINGS = {"log.dirs.free.bytes.min": str(4 * MIB)}
unknown_disks = patch.object(KnownDisks, "update", lambda self, disks: None)
"""The controller has not heard of a full disk yet, so it still places partitions there."""


def started(seed: int, nodes: int = 3) -> tuple[SimCluster, SimClient]:
    cluster = SimCluster(seed, nodes, settings=SETTINGS)
    for broker in cluster.brokers.values():
        broker.disk.capacity_bytes = 64 * MIB
    cluster.start()
    client = cluster.client()

    async def story() -> None:
        await client.create_topic("old", 3, nodes)
        # What the write-ahead log takes ahead of time is taken from then on.
        while not all(b.broker.engine.wal.statistics().spares for b in cluster.running()):
            await cluster.sleep(SECOND_US // 10)

    cluster.run(story())
    return cluster, client


def leave(broker: SimBroker, free: int) -> None:
    broker.disk.capacity_bytes = broker.disk.root.used_bytes() + free


def make_space(cluster: SimCluster) -> None:
    for broker in cluster.brokers.values():
        broker.disk.capacity_bytes = 64 * MIB
        if not broker.running:  # its service manager has tried it all the time
            broker.start()


def refuse(broker: SimBroker, code: int) -> Callable[[], None]:
    """New files cannot be opened, until the function returned is called."""
    really = broker.disk.open

    def refused(path: str, *, create: bool = False) -> object:
        if create and not broker.disk.exists(path):
            raise OSError(code, "test")
        return really(path, create=create)

    broker.disk.open = refused  # type: ignore[assignment, method-assign]
    return lambda: setattr(broker.disk, "open", really)
