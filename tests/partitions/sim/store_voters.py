"""Moves the votes of the store inside simulated brokers."""

import pytest

from jepsen.simulated.store import SETTINGS, follows
from metadata.cluster.decisions import brokers as deciding
from partitions.broker.assembly import store_members
from partitions.testing import SimCluster
from tests.partitions.sim.voters import until_voters

NEVER = 1_000
"""A feature level."""


async def followed(cluster: SimCluster, *nodes: int) -> None:
    await until_voters(cluster, *nodes)
    while not follows(cluster):
        await cluster.sleep(10_000)


async def move_votes(cluster: SimCluster, *changes: int) -> None:
    """A negative number takes a vote."""
    await cluster.all_alive()
    for change in changes:
        await cluster.client().change_voter(cluster.brokers[abs(change)].replica, vote=change > 0)


def started(seed: int, listeners=(1, 2, 3, 4, 5), **settings: str) -> SimCluster:
    cluster = SimCluster(seed, 5, voters=(1, 2, 3), settings=settings)
    for node in listeners:
        cluster.brokers[node].settings |= SETTINGS
    cluster.start()
    return cluster


@pytest.fixture
def earlier_release(monkeypatch):
    """The cluster has no record of the store's initial voters, and the store does not follow."""
    monkeypatch.setattr(deciding, "STORE_MEMBERS", NEVER)
    monkeypatch.setattr(store_members, "STORE_MEMBERS", NEVER)
    return monkeypatch
