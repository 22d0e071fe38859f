"""A delay topic refuses at once what its target would refuse."""

import pytest

from partitions.clients.kafka import ClientError, topics
from partitions.protocol.records import Codec, Record
from partitions.protocol.schemas.records import SchemaValue, schema
from tests.kits.clients.registry import mirror
from tests.partitions.sim.delay_topics import Scene, after

pytestmark = pytest.mark.sim
CHECKS = {"confluent.value.schema.validation": "true"}


@pytest.mark.parametrize("entrance", ["r", "outer"])
def test_sizes_and_keys_are_checked_through_any_number_of_delay_topics(entrance):
    scene = Scene(target={"cleanup.policy": "compact", "max.message.bytes": "1000"})
    scene.run(scene.client.create_topic("outer", 1, 3, {"delay.target.topic": "r"}))
    with pytest.raises(ClientError, match="no key, and the target"):
        scene.send(Record(), topic=entrance)
    with pytest.raises(ClientError, match="accepts at most 1000"):
        scene.send(after("0s", bytes(2000)), topic=entrance)
    scene.send(after("0s", bytes(2_000_000)), topic=entrance, codec=Codec.ZSTD)
    scene.wait(1)
    assert scene.values() == [bytes(2_000_000)]


@pytest.mark.parametrize(("target", "own"), [(CHECKS, {}), (CHECKS, CHECKS), ({}, CHECKS)])
def test_schemas_are_those_of_the_target(target, own):
    scene = Scene(target=target, delay_topic=own)
    scene.run(scene.client.create_topic("_schemas", 1, 3, {"cleanup.policy": "compact"}))
    scene.run(mirror(scene.cluster, schema("t-value", 1, SchemaValue(id=1, schema='"bytes"'))))
    scene.run(mirror(scene.cluster, schema("r-value", 1, SchemaValue(id=2, schema='"string"'))))
    scene.send(after("0s", b"\0\0\0\0\1"))
    if target:
        with pytest.raises(ClientError, match=r"t-value lacks.*give the serializer the name t"):
            scene.send(after("0s", b"\0\0\0\0\2"))
    else:
        scene.send(after("0s", b"\0\0\0\0\2"))
    scene.wait(1)
    assert len(scene.values()) == (1 if target else 2)


def test_health_warns_while_the_target_has_more_partitions():
    scene = Scene()
    scene.run(topics.grow(scene.client, "t", 2))
    scene.run(topics.create(scene.client, "narrow", 1, 1, {"delay.target.topic": "t"}))
    scene.until(lambda: "waiting_room_splits_keys" in scene.warnings())
    scene.run(topics.grow(scene.client, "narrow", 2))
    scene.until(lambda: not scene.warnings())
