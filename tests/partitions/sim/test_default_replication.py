"""How many replicas a topic gets if nobody chooses."""

import pytest

from metadata.cluster.settings.brokers import DEFAULT_REPLICATION_FACTOR
from partitions.broker.assembly import component_settings
from partitions.clients.kafka import configs
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.testing import SimCluster
from partitions.testing.copies import check_copies, settle
from tests.kits.broker.storage import batch
from tests.kits.waiting import run_until

pytestmark = pytest.mark.sim


def create(cluster, factor=-1):
    """Create a topic, write to it, and return its replication factor."""
    client = cluster.client()
    cluster.run(client.create_topic("t", 3, factor))
    for partition in range(3):
        cluster.run(client.produce("t", partition, batch(-1, -1, timestamp=1)))
    topic = cluster.running()[0].broker.metadata.image.topic("t")
    (found,) = {len(partition.replicas) for partition in topic.partitions}
    return found


def started(brokers, **more):
    cluster = SimCluster(1, brokers, **more)
    cluster.start()
    cluster.run(cluster.client().create_topic("all-have-joined", 1, brokers))
    return cluster


@pytest.mark.parametrize(("brokers", "expected"), [(1, 1), (2, 1), (3, 3), (4, 3)])
def test_three_replicas_if_there_are_three_brokers(brokers, expected):
    cluster = started(brokers, voters=(1,))
    assert create(cluster) == expected
    name, kind = DEFAULT_REPLICATION_FACTOR, ConfigOwnerType.BROKER
    asked = configs.describe(cluster.client(), kind, ["1"], [name], cluster.bootstrap[0])
    assert cluster.run(asked)["1"][name].value == str(expected)


def test_an_explicit_value_holds():
    assert create(started(3, settings={DEFAULT_REPLICATION_FACTOR: "1"})) == 1
    assert create(started(3), factor=1) == 1


def test_a_broker_that_is_down_counts():
    cluster = started(3)
    cluster.brokers[3].kill()
    run_until(cluster, lambda: cluster.brokers[1].broker.metadata.image.brokers[3].fenced)
    assert create(cluster) == 3


def test_a_voter_that_has_not_started_yet_gets_its_replicas_later():
    cluster = SimCluster(1, 3)
    for node in (1, 2):
        cluster.brokers[node].start()
    assert create(cluster) == 3
    cluster.start()
    run_until(cluster, lambda: all(len(cluster.replicas("t", each)) == 3 for each in range(3)))
    cluster.run(settle(cluster, "t", 3))
    check_copies(cluster, "t", 3)
    cluster.brokers[1].kill()
    assert cluster.run(cluster.client().produce("t", 0, batch(-1, -1, timestamp=2))) == 1


def test_mutant_that_counts_only_live_brokers(monkeypatch):
    def by_live_brokers(image, layers):
        return 3 if len(image.unfenced()) >= 3 else 1

    monkeypatch.setattr(component_settings, "default_factor", by_live_brokers)
    with pytest.raises(AssertionError):
        test_a_broker_that_is_down_counts()
