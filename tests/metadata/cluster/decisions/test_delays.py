"""The controller's rules for delay topics."""

import pytest

from metadata.cluster.decisions import (
    ConfigChange,
    ConfigOperation,
    NewPartitions,
    NewTopic,
    TopicDefaults,
    alter_configs,
    create_partitions,
    create_topic,
    delete_topic,
)
from metadata.cluster.errors import MetadataError
from metadata.cluster.image import EMPTY_IMAGE
from metadata.cluster.records import (
    BrokerUnfenced,
    ClusterCreated,
    ConfigResource,
    ConfigResourceType,
)
from metadata.cluster.settings import BrokerLayers, topic_config
from metadata.cluster.settings.delays import DELAY_TARGET, DELAY_TARGET_ID
from tests.kits.metadata.samples import after, registered


def created(image, name, configs=None, partitions=-1):
    request = NewTopic(name, partitions, configs=configs or {})
    topic_id = image.next_group_id.to_bytes(16)
    return after(image, create_topic(image, request, topic_id, TopicDefaults(1, 1)).records)


def altered(image, name, configs, **options):
    changes = [
        ConfigChange(ConfigOperation.DELETE if value is None else ConfigOperation.SET, key, value)
        for key, value in configs.items()
    ]
    resource = ConfigResource(ConfigResourceType.TOPIC, name)
    return after(image, alter_configs(image, resource, changes, **options).records)


def cluster(level=8):
    image = after(EMPTY_IMAGE, [ClusterCreated("c", level), registered(1, 1), BrokerUnfenced(1, 1)])
    return created(created(image, "t", partitions=2), "__consumer_offsets", partitions=2)


def with_delay_topic():
    return created(cluster(), "r", {DELAY_TARGET: "t"})


def test_a_delay_topic_is_bound_to_an_id_until_its_target_is_named_again() -> None:
    image = with_delay_topic()
    first = image.topic("t").topic_id.hex()
    assert len(image.topic("r").partitions) == 2
    image = created(after(image, delete_topic(image, "t").records), "t", partitions=2)
    second = image.topic("t").topic_id.hex()
    image = altered(image, "r", {DELAY_TARGET_ID: second, "retention.ms": "1"}, replace=True)
    assert image.topic_config("r")[DELAY_TARGET_ID] == first != second
    assert altered(image, "r", {DELAY_TARGET: "t"}).topic_config("r")[DELAY_TARGET_ID] == second
    assert not created(image, "x", {DELAY_TARGET_ID: second}).topic_config("x")


@pytest.mark.parametrize(
    ("topic", "configs", "words"),
    [
        ("r", {DELAY_TARGET: None}, "stays a delay topic"),
        ("r", {DELAY_TARGET: " "}, "stays a delay topic"),
        ("r", {DELAY_TARGET: "r"}, "cycle: r -> r"),
        ("t", {DELAY_TARGET: "r"}, "cycle: t -> r -> t"),
        ("r", {DELAY_TARGET: "missing"}, "there is no topic missing"),
        ("r", {DELAY_TARGET: "__consumer_offsets"}, "store their state"),
        ("__consumer_offsets", {DELAY_TARGET: "t"}, "store their state"),
        ("r", {"cleanup.policy": "compact,delete"}, "cannot be compacted"),
        ("r", {"remote.storage.enable": "true"}, "cannot be tiered"),
        ("r", {"delay.default.ms": "2", "delay.max.ms": "1"}, "above delay.max.ms"),
    ],
)
def test_a_change_is_refused(topic, configs, words) -> None:
    with pytest.raises(MetadataError, match=words):
        altered(with_delay_topic(), topic, configs)


def test_a_new_delay_topic_is_refused() -> None:
    with pytest.raises(MetadataError, match="need feature level 8"):
        created(cluster(7), "r", {DELAY_TARGET: "t"})
    with pytest.raises(MetadataError, match="need feature level 9"):
        created(cluster(), "r", {DELAY_TARGET: "t", "import.source": "a backup"})


def test_a_delay_topic_never_has_more_partitions_than_its_target() -> None:
    image = created(with_delay_topic(), "narrow")
    with pytest.raises(MetadataError, match="add partitions to t first"):
        created(image, "wide", {DELAY_TARGET: "t"}, 3)
    with pytest.raises(MetadataError, match="add partitions to t first"):
        create_partitions(image, NewPartitions("r", 3))
    with pytest.raises(MetadataError, match="add partitions to narrow first"):
        altered(image, "r", {DELAY_TARGET: "narrow"})


def grown(image, name, total):
    return after(image, create_partitions(image, NewPartitions(name, total)).records)


def test_delay_topics_grow_in_the_same_change_as_their_target() -> None:
    image = created(with_delay_topic(), "first", {DELAY_TARGET: "r"}, 1)
    image = created(created(image, "other"), "unrelated", {DELAY_TARGET: "other"})
    assert not create_partitions(image, NewPartitions("t", 5), validate_only=True).records
    image = grown(image, "t", 5)
    counts = {each.name: len(each.partitions) for each in image.topics.values()}
    assert [counts[each] for each in ("t", "r", "first", "other", "unrelated")] == [5, 5, 5, 1, 1]
    assert len({x.group for each in image.topics.values() for x in each.partitions}) == 19


def test_a_client_may_ask_for_the_growth_that_a_delay_topic_has_had() -> None:
    image = grown(with_delay_topic(), "t", 5)
    assert create_partitions(image, NewPartitions("r", 5)) == ((), 5)
    for request in (NewPartitions("t", 5), NewPartitions("r", 4), NewPartitions("r", 5, {5: (1,)})):
        with pytest.raises(MetadataError, match="is not more"):
            create_partitions(image, request)


def test_nothing_grows_if_a_delay_topic_cannot() -> None:
    image = after(with_delay_topic(), [registered(2, 2), BrokerUnfenced(2, 2)])
    wide = NewTopic("wide", 1, 2, configs={DELAY_TARGET: "t"})
    image = after(image, create_topic(image, wide, b"w" * 16, TopicDefaults(1, 1)).records)
    with pytest.raises(MetadataError, match="the delay topic wide has to grow too"):
        create_partitions(image, NewPartitions("t", 3), full=[2])
    with pytest.raises(MetadataError, match="in one request"):
        create_partitions(image, NewPartitions("t", 4000))


def test_the_brokers_default_does_not_compact_a_delay_topic() -> None:
    layers = BrokerLayers(dynamic_default={"log.cleanup.policy": "compact"})
    assert not topic_config(with_delay_topic().topic_config("r"), layers).compacts
    with pytest.raises(MetadataError, match="cannot be compacted"):
        altered(created(cluster(), "x"), "x", {DELAY_TARGET: "t"}, broker=layers)


@pytest.mark.parametrize("name", ["_schemas", "__transaction_state"])
def test_a_topic_of_state_is_no_target_and_keeps_its_compaction(name) -> None:
    image = created(with_delay_topic(), name, {"cleanup.policy": "compact"})
    with pytest.raises(MetadataError, match="cannot be a target"):
        altered(image, "r", {DELAY_TARGET: name})
    with pytest.raises(MetadataError, match=r"cleanup\.policy"):
        altered(image, name, {"segment.ms": "100000"}, replace=True)
    declared = {"segment.ms": "100000", "cleanup.policy": "compact"}
    assert altered(image, name, declared, replace=True).topic_config(name) == declared
