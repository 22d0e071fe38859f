"""A simulated cluster with operations that take a while."""

import json
from unittest.mock import patch

import pytest

from metadata.cluster.feature_levels import PENDING_OPERATIONS
from metadata.cluster.quorum import controller
from partitions.testing import SimCluster
from partitions.testing.copies import settle
from tests.kits.broker.storage import batch
from tests.kits.cli.runner import send_commands_to
from tests.kits.sim.clusters import batch_of

US = 1_000_000


def slow_down_copies(scene):
    for _ in range(6):
        scene.cluster.run(scene.client.produce("t", 0, batch_of(bytes(600_000))))
    scene.ask("topic alter t -c leader.replication.throttled.replicas=*")
    scene.ask("config set --cluster leader.replication.throttled.rate=1000")


class Scene:
    """Five brokers, of which three vote. Topic t has one partition with records, on 1, 2 and 3."""

    def __init__(self, quorate, monkeypatch, level):
        self.cluster = cluster = SimCluster(1, 5, voters=(1, 2, 3))
        self.brokers, self.client, self._quorate = cluster.brokers, cluster.client(), quorate
        with patch.object(controller, "LEVEL_MAX", level):
            cluster.start()
            cluster.run(cluster.all_alive())
        send_commands_to(cluster, monkeypatch)
        self.create("t", "1,2,3")

    def create(self, topic, brokers):
        self.ask(f"topic create {topic} -p 1 -r 1")
        self.ask(f"topic reassign {topic} --brokers {brokers}")
        for _ in range(20):
            self.cluster.run(self.client.produce(topic, 0, batch(-1, -1)))

    def ask(self, words, code=0):
        result = self._quorate(*words.split())
        assert result.code == code, result
        return result

    def listed(self):
        return json.loads(self.ask("cluster operations list -o json").out)

    @property
    def image(self):
        images = [each.broker.metadata.image for each in self.cluster.running()]
        return max(images, key=lambda image: image.position.index)

    def partition(self, topic="t"):
        return self.image.topic(topic).partitions[0]

    def nodes(self, topic="t"):
        return {each.node for each in self.partition(topic).replicas}

    def until(self, condition):
        reactor = self.cluster.reactor
        assert reactor.run_until(condition, limit_us=reactor.now_us() + 40 * US), self.listed()

    def until_on(self, *nodes):
        self.until(lambda: self.cluster.replicas("t", 0).keys() == self.nodes() == set(nodes))
        self.cluster.run(settle(self.cluster, "t", 1))

    def wait(self, seconds):
        self.cluster.run(self.cluster.network().sleep(seconds))

    def lose(self, node):
        self.brokers[node].kill()
        self.until(lambda: self.image.brokers[node].fenced)

    def replace_disk(self, node):
        self.lose(node)
        self.brokers[node].lose_disk()
        self.brokers[node].format([self.brokers[voter] for voter in (1, 2, 3)])
        self.brokers[node].start()
        self.cluster.run(self.cluster.all_alive())

    def damage(self, node):
        self.cluster.replicas("t", 0)[node].group_handle.take_offline("it is damaged")

    def leave_space(self, node, size):
        disk, space = self.brokers[node].disk, self.brokers[node].broker.manager.disk_space()
        disk.capacity_bytes = disk.root.used_bytes() + space.minimum + size
        self.wait(2.5)

    def warnings(self):
        return {each.cause.value for each in self.cluster.controller().broker.warnings()}


@pytest.fixture
def level():
    return PENDING_OPERATIONS


@pytest.fixture
def scene(quorate, quiet, monkeypatch, level):
    return Scene(quorate, monkeypatch, level)
