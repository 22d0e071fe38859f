"""A process delays its first vote until it would have heard of a clone, and no longer."""

from itertools import combinations
from random import Random

import pytest

from partitions.testing import SimCluster
from raftlog.engine.network import first_vote
from raftlog.host.mesh import DIAL_BACKOFF_MAX_S
from tests.kits.sim.stories import US, assert_catches, wait, within

WAIT_S = first_vote.WAIT_US / US
FOREVER_US = 3600 * US
HARM = "(it is split|group . has two leaders)"


@pytest.fixture(autouse=True)
def quick_dials(monkeypatch):
    """Brokers connect as soon as their link is no longer cut."""
    monkeypatch.setattr("partitions.testing.mesh.BACKOFF_MAX_US", 50_000)
    monkeypatch.setattr("partitions.testing.mesh.CONNECT_US", 10_000)


def stopped_cluster(brokers=3, voters=()):
    cluster = SimCluster(1, brokers, voters=voters, whole_trace=False)
    cluster.start()
    cluster.run(cluster.all_alive())
    cluster.run(cluster.client().create_topic("t", 1, 3))
    wait(cluster, 1)
    for broker in cluster.running():
        broker.kill()
    return cluster


def start_with_a_clone(cluster):
    """Start all brokers, and then a clone of broker 1. Nobody reaches anybody yet."""
    original = cluster.brokers[1]
    clone = original.clone(cluster.new_address())
    clone.find_disk(original.disk.copy(Random(1)), is_copy=True)
    allow_only(cluster)
    cluster.start()
    wait(cluster, 0.01)
    clone.start()
    return original, clone


def allow_only(cluster, *links):
    clones = [clone.address for clone in cluster.brokers[1].clones]
    cluster.world.network.heal()
    for link in combinations([*cluster.brokers, *clones], 2):
        if link not in links:
            cluster.cut_link(*link)


def assert_heals(cluster, clone):
    cluster.heal()
    wait(cluster, 3)
    for broker in cluster.brokers.values():
        assert len(broker.mesh.connected()) == len(cluster.brokers) - 1, "it is split"
    assert not clone.running
    assert within(cluster, 10, lambda: cluster.leader("t", 0))


def test_the_wait_outlasts_the_pause_between_two_dials():
    assert WAIT_S > DIAL_BACKOFF_MAX_S


def test_a_broker_and_its_clone_that_each_reach_one_peer_first_do_not_split_the_cluster():
    cluster = stopped_cluster()
    _, clone = start_with_a_clone(cluster)
    allow_only(cluster, (1, 3), (2, clone.address))
    wait(cluster, 1)
    assert_heals(cluster, clone)


def test_a_mutant_that_votes_at_once_is_caught():
    story = test_a_broker_and_its_clone_that_each_reach_one_peer_first_do_not_split_the_cluster
    assert_catches("vote-at-once-after-a-start", HARM, story)


@pytest.mark.parametrize(("brokers", "voters"), [(4, (1, 2, 3)), (5, ())])
def test_a_clone_that_reaches_all_brokers_but_one_does_not_split_that_one_off(brokers, voters):
    cluster = stopped_cluster(brokers, voters)
    _, clone = start_with_a_clone(cluster)
    clones_side = [*range(2, brokers), clone.address]
    allow_only(cluster, (1, brokers), *combinations(clones_side, 2))
    wait(cluster, 1)
    assert_heals(cluster, clone)


def test_a_clone_waits_longer_if_its_peer_has_refused_the_original():
    """The original reaches broker 3 late in the clone's wait, and the others a second after it."""
    cluster = stopped_cluster()
    _, clone = start_with_a_clone(cluster)
    allow_only(cluster, (2, clone.address))
    wait(cluster, 0.8)
    allow_only(cluster, (2, clone.address), (1, 3))
    wait(cluster, 0.2)
    allow_only(cluster, (2, clone.address), (1, 3), (1, 2))
    wait(cluster, 0.9)
    assert_heals(cluster, clone)


def test_a_mutant_that_ignores_reports_of_a_clone_is_caught():
    story = test_a_clone_waits_longer_if_its_peer_has_refused_the_original
    assert_catches("ignore-reports-of-a-clone", HARM, story)


def test_brokers_that_all_start_do_not_wait_and_neither_does_their_failover(monkeypatch):
    monkeypatch.setattr(first_vote, "WAIT_US", FOREVER_US)
    cluster = stopped_cluster()
    cluster.start()
    assert within(cluster, 5, lambda: cluster.leader("t", 0))
    leader = cluster.leader("t", 0)
    restarted = cluster.brokers[leader.node % 3 + 1]
    restarted.kill()
    restarted.start()
    wait(cluster, 1)
    assert not restarted.broker.engine.has_voted
    leader.kill()
    assert within(cluster, 5, lambda: cluster.leader("t", 0))


def test_brokers_that_start_beside_a_dead_one_elect_after_the_wait():
    cluster = stopped_cluster()
    cluster.brokers[3].kept_down = True
    cluster.start()
    wait(cluster, WAIT_S)
    assert not any(broker.broker.engine.has_voted for broker in cluster.running())
    assert within(cluster, 2, lambda: cluster.controller() and cluster.leader("t", 0))


def test_a_broker_that_still_waits_takes_over_a_leadership(monkeypatch):
    cluster = stopped_cluster()
    cluster.start()
    assert within(cluster, 5, lambda: cluster.leader("t", 0))
    leader = cluster.leader("t", 0)
    restarted, third = (broker for broker in cluster.running() if broker is not leader)
    monkeypatch.setattr(first_vote, "WAIT_US", FOREVER_US)
    restarted.kill()
    cluster.cut_link(restarted.address, third.address)
    restarted.start()
    wait(cluster, 1)
    assert not restarted.broker.engine.has_voted
    cluster.replicas("t", 0)[leader.node].group_handle.transfer(restarted.replica)
    assert within(cluster, 1, lambda: cluster.leader("t", 0) is restarted)
