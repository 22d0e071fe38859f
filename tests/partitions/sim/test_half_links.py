"""A peer may have both of its connections, and send on them, while this broker has only one."""

from functools import partial

import pytest

from partitions.testing import SimCluster
from partitions.testing.network import US
from raftlog.engine.network.handshake import BULK
from raftlog.engine.reachability import WELL


@pytest.fixture
def cluster():
    cluster = SimCluster(1, 3)
    cluster.start()
    cluster.run(cluster.all_alive())
    return cluster


def restart_with_a_half_link(cluster):
    """Restart broker 1 without its bulk connection to broker 3, and return what adds that."""
    cluster.brokers[1].kill()
    cluster.brokers[1].start()
    mesh = cluster.brokers[1].mesh
    establish, late = mesh._established, []

    def established(theirs, stream, dial):
        if (theirs.replica.node, theirs.connection_kind) == (3, BULK) and not late:
            stream.on_item = lambda item: None
            late.append(partial(establish, theirs, stream, dial))
        else:
            establish(theirs, stream, dial)

    mesh._established = established
    cluster.reactor.run_until(cluster.reactor.now_us() + US // 2)
    assert 1 in cluster.brokers[3].mesh.connected()
    assert 3 not in mesh.connected()
    return late[0]


def test_a_status_does_not_outlive_its_sender(cluster):
    sender = cluster.brokers[3]
    sender.broker._conditions.announce_status(refuses_clients=True, refuses_leaders=True)
    restart_with_a_half_link(cluster)
    sender.kill()
    sender.start()
    cluster.reactor.run_until(cluster.reactor.now_us() + 3 * US)
    reach = cluster.brokers[1].broker.engine.reachability
    assert reach.is_up_node(3)
    assert reach.status(3) == WELL


def test_a_peers_offline_replicas_are_not_missed(cluster):
    cluster.run(cluster.client().create_topic("t", 1, 3))
    cluster.reactor.run_until(cluster.reactor.now_us() + US)
    group = cluster.replicas("t", 0)[3].group_handle
    group.take_offline("a test")
    complete = restart_with_a_half_link(cluster)
    complete()
    reach = cluster.brokers[1].broker.engine.reachability
    assert reach.peers[3].offline == {group.id}
