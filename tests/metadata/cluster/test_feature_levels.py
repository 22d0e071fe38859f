"""A cluster of level 1 writes nothing that its former release cannot read."""

from collections.abc import Callable

import pytest

from metadata.cluster.codec import encode_entry
from metadata.cluster.decisions import (
    ConfigChange,
    ConfigOperation,
    CreatedTopic,
    Decision,
    NewTopic,
    TopicDefaults,
    alter_configs,
    create_topic,
    raise_feature_level,
    reassign,
)
from metadata.cluster.errors import MetadataError, UnknownRecord
from metadata.cluster.feature_levels import LEVEL_MAX
from metadata.cluster.image import EMPTY_IMAGE, MetadataImage
from metadata.cluster.machine import MetadataStateMachine
from metadata.cluster.records import (
    BrokerUnfenced,
    ClusterCreated,
    ConfigResource,
    ConfigResourceType,
    FeatureLevelSet,
)
from raftlog.types import LogPosition
from tests.kits.metadata.samples import FORMER_FEATURES, after, registered

TOPIC = ConfigResource(ConfigResourceType.TOPIC, "t")
BROKERS = ConfigResource(ConfigResourceType.BROKER, "")


def former_cluster() -> MetadataImage:
    """A cluster that was created by the former release, whose controller registered two brokers."""
    image = after(EMPTY_IMAGE, [ClusterCreated("c", 1)])
    for node in (1, 2):
        record = registered(node, node)
        object.__setattr__(record, "features", FORMER_FEATURES)
        image = after(image, [record, BrokerUnfenced(node, node)])
    return after(image, new_topic(image, "t").records)


def new_topic(image: MetadataImage, name: str, **configs: str) -> Decision[CreatedTopic]:
    defaults = TopicDefaults(1, 1)
    return create_topic(image, NewTopic(name, 1, 1, configs=configs), name.encode() * 16, defaults)


def alter(image: MetadataImage, resource: ConfigResource, name: str, value: str) -> object:
    return alter_configs(image, resource, [ConfigChange(ConfigOperation.SET, name, value)])


@pytest.mark.parametrize(
    "write",
    [
        lambda image: reassign(image, "t", 0, (2,)),
        lambda image: new_topic(image, "u", **{"cleanup.policy": "compact"}),
        lambda image: alter(image, TOPIC, "cleanup.policy", "compact,delete"),
        lambda image: alter(image, TOPIC, "compaction.requested.ms", "1"),
        lambda image: alter(image, BROKERS, "log.cleanup.policy", "compact"),
    ],
)
def test_formats_of_level_2_are_refused_before_the_upgrade(
    write: Callable[[MetadataImage], object],
) -> None:
    image = former_cluster()
    with pytest.raises(MetadataError, match=r"UNSUPPORTED_VERSION.*`quorate cluster upgrade`"):
        write(image)
    write(after(image, [FeatureLevelSet(2)]))


def test_what_the_former_release_knows_is_accepted() -> None:
    image = former_cluster()
    new_topic(image, "u", **{"cleanup.policy": "delete", "retention.ms": "1"})
    alter(image, TOPIC, "cleanup.policy", "delete")


def test_the_level_waits_for_brokers_that_registered_without_it() -> None:
    with pytest.raises(MetadataError, match=r"level 2 is not supported .*: 1, 2\."):
        raise_feature_level(former_cluster(), 2)


def test_a_cluster_of_a_later_level_is_refused_with_a_sentence() -> None:
    machine = MetadataStateMachine()
    records = [ClusterCreated("c", LEVEL_MAX)]
    machine.apply(encode_entry(records), LogPosition(1, 1, 1))
    later = rf"at feature level {LEVEL_MAX + 1}.* run a later release"
    with pytest.raises(UnknownRecord, match=later):
        machine.apply(encode_entry([FeatureLevelSet(LEVEL_MAX + 1)]), LogPosition(2, 1, 2))
    assert machine.image.feature_level == LEVEL_MAX


def test_a_backoff_needs_level_8() -> None:
    image = after(former_cluster(), [FeatureLevelSet(7)])
    setting = (
        ConfigResource(ConfigResourceType.GROUP, "workers"),
        "share.redelivery.backoff.ms",
        "1000",
    )
    with pytest.raises(MetadataError, match="share groups need feature level 8"):
        alter(image, *setting)
    alter(after(image, [FeatureLevelSet(8)]), *setting)


@pytest.mark.parametrize("zero", ["0", "00"])
def test_the_default_backoff_can_be_turned_off_below_level_8(zero: str) -> None:
    image = after(former_cluster(), [FeatureLevelSet(3)])
    group = ConfigResource(ConfigResourceType.GROUP, "workers")
    change = ConfigChange(ConfigOperation.SET, "share.redelivery.backoff.ms", zero)
    image = after(image, alter_configs(image, group, [change]).records)
    assert image.config(group) == {"share.redelivery.backoff.ms": zero}
    with pytest.raises(MetadataError, match="share groups need feature level 8"):
        alter(image, group, "share.redelivery.backoff.max.ms", "0")


def test_checks_of_schemas_need_level_8() -> None:
    image = after(former_cluster(), [FeatureLevelSet(7)])
    with pytest.raises(MetadataError, match="schemas of records need feature level 8"):
        alter(image, TOPIC, "confluent.value.schema.validation", "true")
    alter(after(image, [FeatureLevelSet(8)]), TOPIC, "confluent.value.schema.validation", "true")
