"""Whole brokers of which only some vote in the metadata quorum, on virtual time."""

from partitions.testing import SimCluster
from partitions.testing.client import SimClient
from raftlog.types import METADATA_GROUP
from tests.kits.sim.clusters import batch_of
from tests.partitions.sim.voters import caught_up

PARTITIONS = 6
SECOND_US = 1_000_000


async def fill(client: SimClient, topic: str, value: bytes) -> list[int]:
    """One record more in every partition; their offsets."""
    return [await client.produce(topic, part, batch_of(value)) for part in range(PARTITIONS)]


def test_observers_do_not_vote_and_serve_like_the_others() -> None:
    cluster = SimCluster(1, 5, voters=(2, 3, 4))
    cluster.start()
    client = cluster.client()

    async def story() -> None:
        await cluster.all_alive()
        await client.create_topic("words", PARTITIONS, 3)
        assert await fill(client, "words", b"1") == [0] * PARTITIONS
        await caught_up(cluster)

    cluster.run(story())
    for node, broker in cluster.brokers.items():
        members = broker.broker.engine.groups[METADATA_GROUP].node.configuration
        assert [voter.node for voter in members.voters] == [2, 3, 4]
        assert [learner.node for learner in members.learners] == [1, 5]
        others = [other for other in cluster.brokers if other != node]
        assert broker.mesh.connected() == others, "both connections to everybody"
    served = {node for p in range(PARTITIONS) for node in cluster.replicas("words", p)}
    assert served == {1, 2, 3, 4, 5}


def test_observers_follow_the_next_controller() -> None:
    cluster = SimCluster(2, 5, voters=(1, 2, 3))
    cluster.start()
    client = cluster.client()

    async def story() -> None:
        await cluster.all_alive()
        await client.create_topic("first", PARTITIONS, 3)
        await caught_up(cluster)
        controller = cluster.controller()
        assert controller is not None
        assert controller.node in (1, 2, 3)
        controller.crash()
        assert await fill(client, "first", b"1") == [0] * PARTITIONS
        await client.create_topic("second", PARTITIONS, 3)
        assert await fill(client, "second", b"1") == [0] * PARTITIONS
        await caught_up(cluster)
        controller.start()
        await caught_up(cluster)

    cluster.run(story())


def test_an_observer_comes_back_to_what_changed_meanwhile() -> None:
    cluster = SimCluster(3, 4, voters=(1, 2, 3))
    cluster.start()
    client = cluster.client()
    observer = cluster.brokers[4]

    async def story() -> None:
        await cluster.all_alive()
        await client.create_topic("kept", PARTITIONS, 3)
        await client.create_topic("deleted", PARTITIONS, 3)
        await fill(client, "kept", b"1")
        await fill(client, "deleted", b"1")
        assert len(observer.broker.manager.replicas) >= 2
        observer.crash()
        await client.delete_topic("deleted")
        await fill(client, "kept", b"2")
        observer.start()
        held = len(observer.broker.manager.replicas)
        assert held >= 2, "its partitions run before it knows the cluster"
        await caught_up(cluster)
        await cluster.sleep(SECOND_US)
        names = {replica.topic for replica in observer.broker.manager.replicas.values()}
        assert names == {"kept"}
        assert not [n for n in observer.disk.listdir("partitions") if "deleted" in n]
        assert await fill(client, "kept", b"3") == [2] * PARTITIONS

    cluster.run(story())


def test_without_a_metadata_majority_a_restarted_observer_counts_for_its_partitions() -> None:
    cluster = SimCluster(4, 5, voters=(1, 2, 3))
    cluster.start()
    client = cluster.client()

    async def story() -> None:
        await cluster.all_alive()
        await client.create_topic("words", 20, 3)
        await caught_up(cluster)
        held = [part for part in range(20) if {3, 4, 5} == set(cluster.replicas("words", part))]
        assert held, "no partition lies on brokers 3, 4 and 5: placement has changed"
        cluster.brokers[1].crash()
        cluster.brokers[2].crash()
        cluster.brokers[4].crash()
        await cluster.sleep(SECOND_US)
        cluster.brokers[4].start()
        cluster.brokers[5].crash()
        assert await client.produce("words", held[0], batch_of(b"1")) == 0

    cluster.run(story())


def test_retention_waits_for_the_image() -> None:
    """An observer that leads a partition but knows nothing of its topic must delete nothing."""
    settings = {"log.retention.check.interval.ms": "1000", "log.retention.ms": "1000"}
    cluster = SimCluster(5, 4, voters=(1, 2, 3), settings=settings)
    cluster.start()
    client = cluster.client()

    async def story() -> None:
        await cluster.all_alive()
        await client.create_topic("words", PARTITIONS, 3)
        await caught_up(cluster)
        observer = cluster.brokers[4]
        enforced: list[bool] = []
        observer.kill()
        for node in (1, 2, 3):
            cluster.cut_one_way(node, 4)
        observer.start()
        observer.broker.upkeep.retention_sweep.enforce = enforced.append
        await cluster.sleep(5 * SECOND_US)
        assert observer.broker.metadata.image.cluster is None
        assert not any(enforced)
        cluster.heal()
        await caught_up(cluster)
        await cluster.sleep(5 * SECOND_US)
        assert any(enforced)

    cluster.run(story())


def test_the_same_seed_gives_the_same_trace() -> None:
    def digest() -> str:
        cluster = SimCluster(6, 4, voters=(1, 2, 3))
        cluster.start()
        cluster.run(cluster.client().create_topic("words", 3, 3))
        cluster.brokers[4].crash()
        cluster.brokers[4].start()
        cluster.run(caught_up(cluster))
        return cluster.trace.digest()

    assert digest() == digest()
