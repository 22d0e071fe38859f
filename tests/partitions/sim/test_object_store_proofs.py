"""Turning tiering on, with brokers that do and do not share their object store."""

import pytest

from metadata.cluster.settings.tiering import ENABLE, URL
from partitions.broker.storage.remote.folders import marker_key
from partitions.clients.kafka import ClientError, configs
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.object_stores.seam import BytesContent, ObjectStoreDenied, ObjectStoreError
from partitions.testing import SimCluster
from partitions.testing.broker import CLUSTER_ID
from partitions.testing.object_store import Fate, MemoryBucket


def test_tiering_is_only_turned_on_with_a_store_that_all_brokers_share() -> None:
    cluster = SimCluster(1)
    bucket, own = cluster.world.bucket, MemoryBucket()
    cluster.start()
    cluster.run(cluster.all_alive())
    client = cluster.client()

    def alter(kind: ConfigOwnerType, name: str, values: dict[str, str]) -> str:
        try:
            cluster.run(configs.alter(client, kind, {name: values}))
        except ClientError as error:
            return str(error)
        return ""

    cluster.brokers[3].bucket = own
    said = alter(ConfigOwnerType.BROKER, "", {URL: "file:///shared"})
    assert "file:///shared cannot be used: broker 1 does not see what broker 3 has written" in said
    cluster.brokers[3].bucket = None
    cluster.run(client.create_topic("t", 1, 3))
    assert not bucket.objects and not own.objects
    bucket.fail(ObjectStoreDenied("the key is wrong"))
    assert "cannot write: the key is wrong" in alter(ConfigOwnerType.BROKER, "", {URL: "s3://b"})
    bucket.fate = lambda operation, key, random: Fate(answer_us=60_000_000, effect_us=None)
    assert "no response from the store" in alter(ConfigOwnerType.BROKER, "", {URL: "s3://b"})
    bucket.fail(None)
    assert not alter(ConfigOwnerType.BROKER, "", {URL: "s3://b"})
    assert list(bucket.objects) == [marker_key(CLUSTER_ID)]

    bucket.fail(ObjectStoreDenied("the key has expired"))
    assert "has expired" in alter(ConfigOwnerType.TOPIC, "t", {ENABLE: "true"})
    with pytest.raises(ClientError, match="has expired"):
        cluster.run(client.create_topic("new", 1, 3, {ENABLE: "true"}))
    bucket.fail(None)
    assert not alter(ConfigOwnerType.TOPIC, "t", {ENABLE: "true"})
    bucket.fail(ObjectStoreDenied("the store is away"))
    assert not alter(ConfigOwnerType.TOPIC, "t", {ENABLE: "true", "local.retention.ms": "5"})


def test_a_broker_whose_folder_is_no_longer_the_shared_one_writes_nothing() -> None:
    cluster = SimCluster(1, nodes=1, settings={URL: "file:///shared"})
    cluster.start()
    cluster.run(cluster.client().create_topic("t", 1, 1, {ENABLE: "true"}))
    objects, results = cluster.world.bucket.objects, list[ObjectStoreError | None]()
    for key in ("before", "after"):
        cluster.brokers[1].broker.objects.put(key, BytesContent(b"x"), results.append)
        cluster.run(_moment(cluster))
        objects.pop(marker_key(CLUSTER_ID), None)
    assert results[0] is None and "check its mount" in str(results[1])
    assert "before" in objects and "after" not in objects


async def _moment(cluster: SimCluster) -> None:
    await cluster.sleep(100_000)
