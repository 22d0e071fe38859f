"""What tools that declare topics rely on."""

import pytest

from metadata.cluster.settings import ConfigSource
from metadata.cluster.settings.delays import DELAY_TARGET
from partitions.clients.kafka import (
    CONTROLLER,
    ClientError,
    TopicPartition,
    configs,
    records,
    topics,
)
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.health_causes import HealthCause
from partitions.protocol.records import Codec, Record, build_batch
from partitions.testing import SimCluster
from partitions.testing.client import SimClient
from partitions.testing.command import SimCommand

TOPIC = configs.ConfigOwnerType.TOPIC


@pytest.fixture
def cluster():
    cluster = SimCluster(1, 1)
    cluster.start()
    cluster.run(cluster.all_alive())
    return cluster


@pytest.fixture
def client(cluster):
    return SimCommand(cluster).client(cluster)


async def create(client, targets, validate_only=False):
    """Return the names of the topics that are refused."""
    schema = wire.create_topics
    wanted = [
        schema.CreatableTopic(
            name=name,
            num_partitions=1,
            replication_factor=1,
            configs=[schema.CreatableTopicConfig(name=DELAY_TARGET, value=target)] * bool(target),
        )
        for name, target in targets.items()
    ]
    request = schema.CreateTopicsRequest(topics=wanted, timeout=2000, validate_only=validate_only)
    answers = (await client.send(CONTROLLER, request)).topics
    assert {each.error_code for each in answers} <= {0, ErrorCode.INVALID_CONFIG}
    return [each.name for each in answers if each.error_code]


@pytest.mark.parametrize("validate_only", [False, True])
def test_delay_topics_and_targets_are_made_in_one_request(cluster, client, validate_only):
    good = {"outer": "inner", "inner": "t", "t": "", "_schemas": ""}
    bad = {"a": "b", "b": "a", "c": "d", "d": "missing", "e": "_schemas"}
    assert cluster.run(create(client, bad | good, validate_only)) == list(bad)
    assert len(cluster.run(client.metadata()).topics) == (0 if validate_only else len(good))


def test_internal_state_is_not_among_a_topic_s_own_settings(cluster, client):
    cluster.run(create(client, {"t": "", "room": "t"}))
    state = {"import.source": "elsewhere", "compaction.requested.ms": "5"}
    cluster.run(topics.create(client, "copy", 1, 1, state | {"cleanup.policy": "compact"}))
    found = cluster.run(configs.describe(client, TOPIC, ["room", "copy"]))
    own = [
        x.name
        for each in found.values()
        for x in each.values()
        if x.config_source == ConfigSource.DYNAMIC_TOPIC
    ]
    assert own == [DELAY_TARGET, "cleanup.policy"]
    assert {name: found["copy"][name].value for name in state} == state


def test_a_delay_in_an_ordinary_topic_that_is_named_like_a_delay_topic_is_a_warning(
    cluster, client
):
    def warned():
        found = cluster.brokers[1].broker.warnings()
        return [each.text.split()[0] for each in found if each.cause is HealthCause.IDLE_DELAY]

    targets = {"t": "", "delay.t": "t", "delay.plain": "", "delay.mistake": ""}
    cluster.run(create(client, targets))
    for name in targets:
        record = Record(headers=(("other" if name == "delay.plain" else "deliver-after", b"1h"),))
        batch = build_batch([record], base_timestamp=client.network.wall_ms(), codec=Codec.GZIP)
        cluster.run(records.produce(client, TopicPartition(name, 0), bytes(batch)))
    assert warned() == ["delay.mistake"]
    cluster.run(topics.delete(client, "delay.mistake"))
    assert warned() == []


def test_a_broker_without_metadata_does_not_blame_the_feature_level():
    cluster = SimCluster(1, 3)
    cluster.brokers[1].start()
    client = SimClient(cluster.network(), [1])
    client.patience_us = 0
    with pytest.raises(ClientError, match="no metadata yet") as raised:
        cluster.run(configs.alter(client, TOPIC, {"room": {DELAY_TARGET: "t"}}))
    assert raised.value.retriable
