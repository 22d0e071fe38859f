"""Quotas that the controller counts for all brokers, and quotas that every broker learns of."""

from typing import Any

from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.testing import SimCluster
from tests.partitions.sim.topic_kit import ask

EVERYBODY = "ANONYMOUS"
SETTLE_US = 1_000_000
SECOND_US = 1_000_000


async def set_quota(cluster: SimCluster, node: int, key: str, value: float) -> None:
    m = wire.alter_client_quotas
    entry = m.RequestEntryData(
        entity=[m.EntityData(entity_type="user", entity_name=EVERYBODY)],
        ops=[m.OpData(key=key, value=value, remove=not value)],
    )
    body = m.AlterClientQuotasRequest(entries=[entry], validate_only=False)
    (result,) = (await ask(cluster, node, 1, body)).entries
    assert result.error_code == 0, result
    await cluster.sleep(SETTLE_US)


async def create(
    cluster: SimCluster, node: int, version: int, *topics: tuple[str, int]
) -> tuple[list[int], int]:
    """The error of each topic, and the time to wait in milliseconds."""
    m = wire.create_topics
    wanted = [m.CreatableTopic(name=n, num_partitions=c, replication_factor=3) for n, c in topics]
    body = m.CreateTopicsRequest(topics=wanted, timeout=10_000)
    answer: Any = await ask(cluster, node, version, body)
    return [topic.error_code for topic in answer.topics], answer.throttle_time


def test_created_partitions_are_limited_over_all_brokers() -> None:
    cluster = SimCluster(1, 3)
    cluster.start()
    exceeded = ErrorCode.THROTTLING_QUOTA_EXCEEDED

    async def work() -> None:
        await cluster.all_alive()
        await set_quota(cluster, 2, "controller_mutation_rate", 1.0)
        # eleven are saved: the first topics overdraw that, the last one is too much
        errors, wait_ms = await create(cluster, 1, 7, ("a", 10), ("b", 11), ("c", 1))
        assert errors == [0, 0, exceeded]
        assert 9_000 < wait_ms <= 10_000
        errors, wait_ms = await create(cluster, 2, 7, ("c", 1))
        assert errors == [exceeded], "another broker knows it"
        assert 0 < wait_ms < 10_000
        errors, wait_ms = await create(cluster, 3, 5, ("d", 1))
        assert errors == [0], "clients that do not know the error are only told to wait"
        assert wait_ms > 0
        await cluster.sleep(12 * SECOND_US)
        assert (await create(cluster, 2, 7, ("c", 1)))[0] == [0]
        await set_quota(cluster, 1, "controller_mutation_rate", 0.0)
        assert await create(cluster, 3, 7, ("e", 50)) == ([0], 0)

    cluster.run(work())


def test_topics_that_metadata_creates_are_limited_as_well() -> None:
    cluster = SimCluster(2, 3)
    cluster.start()
    m = wire.metadata

    async def wanted(*names: str) -> None:
        topics = [m.MetadataRequestTopic(name=name) for name in names]
        body = m.MetadataRequest(topics=topics, allow_auto_topic_creation=True)
        await ask(cluster, 1, 12, body)
        await cluster.sleep(SETTLE_US)

    def present() -> set[str]:
        return set(cluster.brokers[1].broker.metadata.image.topic_ids)

    async def work() -> None:
        await cluster.all_alive()
        await set_quota(cluster, 1, "controller_mutation_rate", 1.0)
        await wanted(*[f"a{number}" for number in range(30)])
        assert len(present()) == 30
        await wanted("b")
        assert "b" not in present()
        await cluster.sleep(20 * SECOND_US)
        await wanted("b")
        assert "b" in present()

    cluster.run(work())
