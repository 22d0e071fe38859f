"""`isr` has Kafka's meaning, in the responses of every broker."""

import pytest

from jepsen.simulated.mistakes import until
from partitions.broker.replicas.draining.conditions import BrokerConditions
from partitions.broker.replicas.draining.slow_disk import SLOW_AFTER_US
from partitions.broker.replicas.isr import FIRST_ANSWER_US, LOOK_US, IsrTracker
from partitions.broker.replicas.redundancy import is_in_sync
from partitions.clients.kafka import NodeDestination
from partitions.protocol import wire
from partitions.testing import SimCluster
from partitions.testing.network import US
from raftlog.engine.network import links
from tests.kits.broker.storage import batch

LAG_US = 4 * US


class Scene:
    """Four brokers, of which three have the partition."""

    def __init__(self) -> None:
        cluster = self.cluster = SimCluster(1, 4)
        for broker in cluster.brokers.values():
            broker.settings["replica.lag.time.max.ms"] = str(LAG_US // 1000)
        cluster.start()
        cluster.run(cluster.all_alive())
        self.client = cluster.client()
        cluster.run(self.client.create_topic("t", 1, 3))
        self.write()
        self.wait(2 * LAG_US)
        self.leader = cluster.leader("t", 0)
        self.all = frozenset(cluster.replicas("t", 0))
        followers = self.all - {self.leader.node, cluster.controller().node}
        self.follower = cluster.brokers[min(followers)]
        self.others = self.all - {self.follower.node}

    def wait(self, duration_us: int) -> None:
        self.cluster.run(until(self.cluster, lambda: False, duration_us))

    def write(self) -> None:
        self.cluster.run(self.client.produce("t", 0, batch(-1, -1)))

    def starve(self) -> None:
        """The follower stays connected, and drops what it gets for the partition."""
        self.follower.broker.engine.has_space = lambda group, *_: not group.id

    def feed(self) -> None:
        self.follower.broker.engine.has_space = lambda *_: True

    def shown(self) -> set[frozenset[int]]:
        """The different answers of the running brokers."""
        request = wire.metadata.MetadataRequest(topics=None)
        answers = [
            self.cluster.run(self.client.request(NodeDestination(each.node), request))
            for each in self.cluster.running()
        ]
        return {frozenset(each.topics[0].partitions[0].isr_nodes) for each in answers}


@pytest.mark.parametrize("has_broken_link", [False, True])
def test_a_follower_leaves_after_the_lag_time_and_enters_when_it_has_caught_up(has_broken_link):
    scene = Scene()
    if has_broken_link:
        (bystander,) = scene.cluster.brokers.keys() - scene.all
        scene.cluster.cut_link(scene.leader.node, bystander)
    scene.starve()
    scene.write()
    scene.wait(LAG_US - LOOK_US)
    assert scene.shown() == {scene.all}
    scene.wait(4 * LOOK_US)
    assert scene.shown() == {scene.others}
    scene.feed()
    scene.wait(3 * US)
    assert scene.shown() == {scene.all}


@pytest.mark.parametrize("many_groups", [1, 1000])
def test_a_follower_that_returns_behind_is_outside_from_the_start(monkeypatch, many_groups):
    monkeypatch.setattr(links, "MANY_GROUPS", many_groups)
    scene = Scene()
    scene.follower.kill()
    scene.wait(3 * US)
    scene.write()
    scene.wait(2 * LOOK_US)
    assert scene.shown() == {scene.others}
    scene.cluster.start()
    scene.starve()
    for _ in range(10):
        scene.wait(LOOK_US)
        assert scene.shown() == {scene.others}
    scene.feed()
    scene.wait(3 * US)
    assert scene.shown() == {scene.all}


def test_neither_a_new_leader_nor_a_restart_of_all_lets_it_in():
    scene = Scene()
    cluster = scene.cluster
    scene.starve()
    scene.write()
    scene.wait(2 * LAG_US)
    (successor,) = scene.others - {scene.leader.node}
    group = cluster.replicas("t", 0)[scene.leader.node].group_handle
    group.transfer(cluster.brokers[successor].replica)
    cluster.run(until(cluster, lambda: cluster.replicas("t", 0)[successor].is_leader, 5 * US))
    assert cluster.leader("t", 0).node == successor
    scene.wait(LOOK_US)
    assert scene.shown() == {scene.others}
    for broker in cluster.running():
        broker.kill()
    cluster.start()
    scene.starve()
    scene.write()
    leader = cluster.leader("t", 0)
    group = cluster.replicas("t", 0)[leader.node].group_handle
    assert not is_in_sync(leader.broker.engine, group, scene.follower.replica)
    scene.wait(FIRST_ANSWER_US + 2 * LOOK_US)
    assert scene.shown() == {scene.others}


def test_a_follower_that_is_always_a_little_behind_stays_inside():
    scene = Scene()
    table = scene.leader.broker.leader_notices.table
    version = table.version
    scene.follower.slow(lambda *_: 400_000)
    for _ in range(100):
        scene.write()
        scene.wait(US // 10)
    assert (table.version, scene.shown()) == (version, {scene.all})


def test_idle_partitions_are_not_visited(monkeypatch):
    visits, visit = [], IsrTracker.update
    monkeypatch.setattr(IsrTracker, "update", lambda *given: visits.append(visit(*given)))
    scene = Scene()
    before = len(visits)
    scene.wait(10 * US)
    assert len(visits) == before > 0


@pytest.mark.parametrize("end", ["begins to stop", "is killed"])
def test_a_broker_that_goes_leaves_an_idle_partition_at_once_and_returns(end):
    scene = Scene()
    if end == "is killed":
        scene.follower.kill()
    else:
        scene.follower.broker.draining.leave(lambda: None)
    scene.wait(LOOK_US // 5)
    assert scene.shown() == {scene.others}
    if scene.follower.running:
        scene.follower.kill()
    scene.cluster.start()
    scene.wait(3 * US)
    assert scene.shown() == {scene.all}


def test_a_full_disk_takes_out_a_follower_but_not_the_leader():
    scene = Scene()
    for node in scene.all:
        broker = scene.cluster.brokers[node]
        free = broker.broker.manager.disk.minimum() // 4
        broker.disk.capacity_bytes = broker.disk.root.used_bytes() + free
    scene.wait(3 * US)
    assert scene.shown() == {frozenset({scene.cluster.leader("t", 0).node})}
    for broker in scene.cluster.running():
        broker.disk.capacity_bytes = None
    scene.wait(2 * US)
    assert scene.shown() == {scene.all}


@pytest.mark.parametrize("is_mutant", [False, True])
def test_a_disk_that_hangs_takes_a_follower_out_of_an_idle_partition(is_mutant, monkeypatch):
    if is_mutant:
        monkeypatch.setattr(BrokerConditions, "announce_status", lambda *given, **named: None)
    scene = Scene()
    scene.follower.hang_disk()
    scene.wait(SLOW_AFTER_US + 2 * US)
    assert scene.shown() == {scene.all if is_mutant else scene.others}
