"""A new cluster elects its controller before any election timeout, and no other cluster does."""

import pytest

from partitions.broker.assembly.first_election import campaign_if_new
from partitions.testing import SimCluster

pytestmark = pytest.mark.sim

TIMEOUT_US = 5_000_000
SETTINGS = {"raft.election.timeout.min.ms": "5000", "raft.election.timeout.max.ms": "10000"}


def start(cluster, nodes):
    for node in nodes:
        cluster.brokers[node].start()
        campaign_if_new(cluster.brokers[node].broker.engine)

    async def wait():
        await cluster.sleep(TIMEOUT_US // 2)

    cluster.run(wait())


@pytest.mark.parametrize(("nodes", "voters"), [(1, ()), (3, ()), (4, (1, 2, 3))])
def test_the_first_voter_of_a_new_cluster_leads_at_once(nodes, voters):
    cluster = SimCluster(1, nodes, voters=voters, settings=SETTINGS)
    start(cluster, cluster.brokers)
    assert cluster.controller() is cluster.brokers[1]


def test_nobody_hurries_while_a_voter_is_absent():
    cluster = SimCluster(1, 3, settings=SETTINGS)
    start(cluster, (1, 2))
    assert cluster.controller() is None


def test_nobody_hurries_after_the_first_election():
    cluster = SimCluster(1, 3, settings=SETTINGS)
    start(cluster, cluster.brokers)
    for broker in cluster.running():
        broker.kill()
    start(cluster, cluster.brokers)
    assert cluster.controller() is None
