"""A broker that has shut down in order is unlisted at once, long before it is fenced."""

import pytest

from partitions.clients.kafka import ClientError, CoordinatorDestination, KeyType, transactions
from partitions.clients.kafka.coordinators import NO_LEADER
from partitions.clients.kafka.groups.descriptions import list_all_groups
from partitions.clients.tools.admin import draining, groups
from partitions.clients.tools.admin.queues.lookup import all_queues
from partitions.clients.tools.admin.reassignments.moving import unregister
from partitions.clients.tools.errors import ClusterUnavailable
from partitions.protocol import wire
from partitions.testing import SimCluster
from partitions.testing.copies import settle
from partitions.testing.network import US, address_of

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


@pytest.mark.parametrize(("brokers", "voters"), [(3, 3), (4, 4), (5, 3)])
def test_without_a_majority_of_the_voters_stopped_brokers_are_listed_but_down(brokers, voters):
    cluster = SimCluster(1, brokers, voters=tuple(range(1, voters + 1)))
    cluster.start()
    cluster.run(cluster.all_alive())
    cluster.run(cluster.client().create_topic("t", 1, brokers))
    client = cluster.client()
    for node, count in (2, brokers - 1), (3, brokers):
        cluster.run(cluster.brokers[node].stop())
        wait(cluster, 0.1)
        request = wire.metadata.MetadataRequest(topics=None)
        metadata = cluster.run(client.request(address_of(1), request))
        assert len(metadata.brokers) == count
    assert metadata.controller_id == 1
    assert sorted(metadata.topics[0].partitions[0].offline_replicas) == [2, 3]
    with pytest.raises(ClusterUnavailable, match="broker 2 is not running"):
        cluster.run(draining.drain(client, 2, 1))


def test_the_coordinators_of_an_unlisted_broker_are_not_taken_for_empty():
    settings = {}
    for topic in "offsets.topic", "transaction.state.log":
        settings |= {f"{topic}.replication.factor": "1", f"{topic}.num.partitions": "3"}
    cluster = SimCluster(1, settings=settings)
    cluster.start()
    cluster.run(cluster.all_alive())
    client = cluster.client()
    cluster.run(client.coordinator(CoordinatorDestination("billing")))
    node = cluster.run(client.coordinator(CoordinatorDestination("pay", KeyType.TRANSACTION)))
    assert cluster.run(groups.listing(client)) == ([], [])
    cluster.run(cluster.brokers[node].stop())
    wait(cluster, 1)

    _, (failure,) = cluster.run(groups.listing(client))
    assert "__consumer_offsets has no leader for 1 of 3 partitions" in str(failure)
    brokers = cluster.run(client.brokers())
    assert NO_LEADER in cluster.run(transactions.list_transactions(client, brokers))
    assert NO_LEADER in cluster.run(transactions.describe(client, brokers, ["pay"]))["pay"]
    with pytest.raises(ClientError, match="has no leader"):
        cluster.run(all_queues(client, [], complete=True))


def test_a_failed_broker_matters_to_a_listing_only_if_it_may_be_a_coordinator(monkeypatch):
    cluster = started()
    client = cluster.client()
    cluster.brokers[3].kill()
    wait(cluster, 3)
    without_topic = cluster.run(client.metadata())
    assert cluster.run(list_all_groups(client)) == []
    cluster.run(client.coordinator(CoordinatorDestination("billing")))
    wait(cluster, 5)
    assert cluster.run(list_all_groups(client)) == []
    assert cluster.run(list_all_groups(client, without_topic)) == [], "a broker names the leaders"

    async def as_kafka(request):
        request.close()

    monkeypatch.setattr("partitions.clients.kafka.coordinators.unless_lacking", as_kafka)
    with pytest.raises(ClientError):  # as for a user from whom the topic is hidden
        cluster.run(list_all_groups(client, without_topic))
