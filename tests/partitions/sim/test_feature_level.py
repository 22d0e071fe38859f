"""Brokers of a cluster whose feature level is raised, on virtual time."""

import pytest

from metadata.cluster.feature_levels import LARGE_DATA, LEVEL_FEATURE
from metadata.cluster.quorum import client as registering
from metadata.cluster.quorum import controller
from partitions.clients.kafka import ClientError
from partitions.protocol.errors import ErrorCode
from partitions.testing import SimCluster
from partitions.testing.client import SimClient
from tests.kits.metadata.samples import FORMER_FEATURES
from tests.kits.sim.reassignments import settled
from tests.partitions.sim.keyed_records import write

TOPIC = "words"
REFUSALS = (ErrorCode.INVALID_UPDATE_VERSION, ErrorCode.UNSUPPORTED_VERSION)
COMPACTED_US = 30_000_000


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> SimCluster:
    """A cluster of level 1, whose brokers run this release."""
    with monkeypatch.context() as former:
        former.setattr(controller, "LEVEL_MAX", 1)
        created = SimCluster(
            1, settings={"log.cleanup.policy": "compact", "wal.reference.min.bytes": "1"}
        )
        created.start()
        created.run(created.client().create_topic(TOPIC, 1, 3, {"segment.bytes": "2000"}))
    return created


def refusal(cluster: SimCluster, client: SimClient, level: int, feature: str) -> ClientError:
    with pytest.raises(ClientError, check=lambda error: not error.retriable) as caught:
        cluster.run(client.update_features(feature, level))
    return caught.value


def restart(cluster: SimCluster, node: int) -> None:
    cluster.brokers[node].kill()
    cluster.start()
    cluster.run(cluster.all_alive())


def test_the_level_rises_when_all_brokers_support_it(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = cluster.client()
    with pytest.raises(ClientError, match="UNSUPPORTED_VERSION"):
        cluster.run(client.reassign(TOPIC, 0, [2, 3]))
    with monkeypatch.context() as former:
        former.setattr(registering, "FEATURES", FORMER_FEATURES)
        restart(cluster, 3)
    missing = refusal(cluster, client, 2, LEVEL_FEATURE)
    assert missing.code is ErrorCode.UNSUPPORTED_VERSION
    assert "level 2 is not supported by these brokers, or they are down: 3." in str(missing)
    restart(cluster, 3)
    cluster.run(client.update_features(LEVEL_FEATURE, 2))
    cluster.run(client.reassign(TOPIC, 0, [2, 3]))
    cluster.run(settled(cluster, [2, 3]))
    for feature, level in ((LEVEL_FEATURE, 1), (LEVEL_FEATURE, 99), ("metadata.version", 20)):
        assert refusal(cluster, client, level, feature).code in REFUSALS


def test_a_broker_of_the_former_release_is_refused_after_the_upgrade(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.run(cluster.client().update_features(LEVEL_FEATURE, 2))
    cluster.brokers[3].kill()
    monkeypatch.setattr(registering, "FEATURES", FORMER_FEATURES)
    cluster.brokers[3].start()

    async def wait() -> None:
        await cluster.sleep(20_000_000)

    cluster.run(wait())
    assert "does not support the cluster's feature level 2" in (cluster.brokers[3].failure or "")


def compacted(cluster: SimCluster) -> list[int]:
    """The brokers that have compacted the topic."""
    return [
        node
        for node, broker in cluster.brokers.items()
        if any(each.log.compacted.segments for each in broker.broker.manager.running())
    ]


def test_nothing_is_compacted_before_the_upgrade(cluster: SimCluster) -> None:
    """Brokers may have a file with `log.cleanup.policy=compact`, and some topics always have it."""
    client = cluster.client()

    async def story() -> None:
        await write(client, 0)
        await cluster.sleep(COMPACTED_US)
        assert not compacted(cluster)
        await client.update_features(LEVEL_FEATURE, 2)
        await cluster.sleep(COMPACTED_US)

    cluster.run(story())
    assert compacted(cluster) == [1, 2, 3]


def test_references_are_written_from_their_level_on(cluster: SimCluster) -> None:
    client = cluster.client()
    for level in (LARGE_DATA - 1, LARGE_DATA):
        cluster.run(client.update_features(LEVEL_FEATURE, level))
        cluster.run(write(client, 0))
        found = [b.broker.engine.wal.statistics().referenced_bytes > 0 for b in cluster.running()]
        assert found == [level == LARGE_DATA] * 3
