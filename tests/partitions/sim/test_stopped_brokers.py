"""A broker that has shut down in order is unlisted at once, long before it is fenced."""

from __future__ import annotations

import pytest

from partitions import wire
from partitions.testing import SimCluster
from partitions.testing.copies import settle
from partitions.testing.network import US, address_of
from partitions.tools.admin.reassignments.moving import unregister

pytestmark = pytest.mark.sim


def wait(cluster, seconds):
    cluster.reactor.run_until(cluster.reactor.now_us() + int(seconds * US))


def started():
    cluster = SimCluster(1, settings={"broker.session.timeout.ms": "60000"})
    cluster.start()
    cluster.run(cluster.all_alive())
    cluster.run(cluster.client().create_topic("t", 1, 3))
    cluster.run(settle(cluster, "t", 1))
    return cluster


def shown(cluster, node):
    """Return the brokers that `node` lists, and the offline replicas."""

    def ask(request):
        return cluster.run(cluster.client().request(address_of(node), request))

    metadata = ask(wire.metadata.MetadataRequest(topics=None))
    described = ask(wire.describe_cluster.DescribeClusterRequest(include_fenced_brokers=True))
    listed, partition = [b.node_id for b in metadata.brokers], metadata.topics[0].partitions[0]
    assert listed == [each.broker_id for each in described.brokers if not each.is_fenced]
    assert sorted(partition.replica_nodes) == [1, 2, 3]
    assert not {*partition.isr_nodes} & {*partition.offline_replicas}
    return listed, list(partition.offline_replicas)


@pytest.mark.parametrize("node", [1, 2, 3])
def test_it_is_unlisted_until_it_is_back_and_a_crashed_one_is_not(node):
    cluster = started()
    others = sorted({1, 2, 3} - {node})
    assert shown(cluster, others[0]) == ([1, 2, 3], [])
    cluster.run(cluster.brokers[node].stop())
    wait(cluster, 0.1)
    assert [shown(cluster, each) for each in others] == [(others, [node])] * 2
    cluster.start()
    wait(cluster, 4)
    cluster.brokers[node].kill()
    wait(cluster, 0.1)
    assert shown(cluster, others[0]) == ([1, 2, 3], [])


def test_it_is_listed_while_it_hands_over():
    cluster = started()
    cluster.brokers[3].broker.draining.leave(lambda: None)
    wait(cluster, 1)
    assert shown(cluster, 1) == ([1, 2, 3], [])


def test_a_peer_without_a_link_to_it_and_a_restarted_peer_are_told():
    cluster = started()
    cluster.cut_link(2, 3)
    wait(cluster, 8)
    assert shown(cluster, 2)[0] == [1, 2, 3]
    cluster.run(cluster.brokers[3].stop())
    wait(cluster, 0.1)
    assert shown(cluster, 2) == ([1, 2], [3])
    cluster.brokers[2].kill()
    cluster.brokers[2].start()
    wait(cluster, 6)
    assert shown(cluster, 2) == ([1, 2], [3])
    cluster.start()
    wait(cluster, 15)
    assert shown(cluster, 2)[0] == [1, 2, 3], "it has registered"


def test_a_broker_that_is_shown_as_down_can_be_removed():
    cluster = SimCluster(1, 4, voters=(1, 2, 3), settings={"broker.session.timeout.ms": "60000"})
    cluster.start()
    cluster.run(cluster.all_alive())
    cluster.run(cluster.brokers[4].stop())
    wait(cluster, 0.1)
    cluster.run(unregister(cluster.client(), 4))
    assert 4 not in cluster.controller().broker.metadata.image.brokers
