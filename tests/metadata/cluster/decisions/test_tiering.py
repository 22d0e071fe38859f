"""The rules of tiered storage's settings."""

from pathlib import Path

import pytest

from metadata.cluster import records as r
from metadata.cluster.decisions import (
    ConfigChange,
    ConfigOperation,
    NewTopic,
    TopicDefaults,
    alter_configs,
    create_topic,
)
from metadata.cluster.errors import MetadataError
from metadata.cluster.feature_levels import TIERED_STORAGE
from metadata.cluster.image import MetadataImage
from metadata.cluster.settings import BrokerLayers, broker_definition, topic_config
from metadata.cluster.settings.errors import InvalidConfig
from metadata.cluster.settings.tiering import ENABLE, MOVED_FROM, RESTORE_FROM, RESTORE_OFFSETS, URL
from metadata.cluster.settings.tiering.url import parse_url
from tests.kits.metadata.samples import after, cluster, uuid

TOPIC = r.ConfigResource(r.ConfigResourceType.TOPIC, "t")
ALL = r.ConfigResource(r.ConfigResourceType.BROKER, "")
IN_FILE = BrokerLayers(static={URL: "s3://bucket/"})
ON = {ENABLE: "true"}
RESTORED = {**ON, RESTORE_FROM: "old/" + "0" * 32, RESTORE_OFFSETS: "3-7"}


def created(
    configs: dict[str, str], broker: BrokerLayers = IN_FILE, name: str = "t", level: int = 7
) -> MetadataImage:
    image = after(cluster([None]), [r.FeatureLevelSet(level)])
    new = NewTopic(name, configs=configs)
    made = create_topic(image, new, uuid(1), TopicDefaults(1, 1), broker=broker)
    return after(image, made.records)


def changed(
    image: MetadataImage, resource: r.ConfigResource, values: dict[str, str | None]
) -> MetadataImage:
    changes = [
        ConfigChange(ConfigOperation.DELETE if value is None else ConfigOperation.SET, name, value)
        for name, value in values.items()
    ]
    return after(image, alter_configs(image, resource, changes, broker=IN_FILE).records)


@pytest.mark.parametrize(
    ("configs", "says"),
    [
        ({"cleanup.policy": "compact,delete"}, "only supports topics with cleanup.policy=delete"),
        ({"local.retention.ms": "-1"}, "must not be -1 as retention.ms value is set as 604800000"),
        ({"local.retention.ms": "6", "retention.ms": "5"}, "more than retention.ms property"),
        ({"local.retention.bytes": "6", "retention.bytes": "5"}, "more than retention.bytes"),
        ({"local.retention.bytes": "6", "remote.log.copy.disable": "true"}, "identical value"),
    ],
)
def test_kafkas_rules_hold_for_new_and_changed_topics(configs: dict[str, str], says: str) -> None:
    untiered = created(configs)
    with pytest.raises(MetadataError, match=says):
        created(configs | ON)
    with pytest.raises(MetadataError, match=says):
        changed(untiered, TOPIC, {**ON})
    with pytest.raises(MetadataError, match=says):
        changed(created(ON), TOPIC, {**configs})


def test_what_else_keeps_tiering_off() -> None:
    compacting = IN_FILE._replace(dynamic_default={"log.cleanup.policy": "compact"})
    with pytest.raises(MetadataError, match="compaction rewrites"):
        created(ON, compacting)
    assert not topic_config(ON, compacting).compacts, "the default has changed since"
    with pytest.raises(MetadataError, match="the cluster has no object store"):
        created(ON, BrokerLayers())
    with pytest.raises(MetadataError, match="cannot be tiered"):
        created(ON, name="__consumer_offsets")
    with pytest.raises(MetadataError, match="need feature level 7"):
        created(ON, level=TIERED_STORAGE - 1)
    with pytest.raises(MetadataError, match="need feature level 7"):
        changed(created({}, level=TIERED_STORAGE - 1), ALL, {URL: "s3://bucket"})


@pytest.mark.parametrize("off", ["false", None])
def test_turning_it_off_needs_consent_to_the_deletion(off: str | None) -> None:
    with pytest.raises(MetadataError, match="without deleting remote data"):
        changed(created(ON), TOPIC, {ENABLE: off})
    image = changed(created(ON), TOPIC, {ENABLE: off, "remote.log.delete.on.disable": "true"})
    assert not topic_config(image.config(TOPIC), IN_FILE).remote_storage_enable


def test_the_url_stays_under_the_data_unless_that_was_moved() -> None:
    assert changed(created({}), ALL, {URL: "gs://free"}).config(ALL) == {URL: "gs://free"}
    image = created(ON)
    assert image.config(ALL) == {URL: "s3://bucket"}, "no file changes it from now on"
    changed(image, ALL, {URL: "S3://bucket//"})
    for values in ({URL: "s3://new"}, {URL: None}, {URL: "s3://new", MOVED_FROM: "s3://wrong"}):
        with pytest.raises(MetadataError, match="s3://bucket has the data of t"):
            changed(image, ALL, dict(values))
    with pytest.raises(MetadataError, match="has the data of t"):
        alter_configs(image, ALL, [], replace=True)
    with pytest.raises(MetadataError, match="set it for all brokers"):
        changed(image, r.ConfigResource(r.ConfigResourceType.BROKER, "0"), {URL: "s3://new"})
    moved = changed(image, ALL, {URL: "s3://new", MOVED_FROM: "s3://bucket"})
    assert moved.config(ALL)[URL] == "s3://new"
    with pytest.raises(MetadataError, match=r"has the data of t \(deleted\)"):
        changed(after(image, [r.TopicDeleted(uuid(1))]), ALL, {URL: "s3://new"})


def test_what_a_topic_is_restored_from_never_changes() -> None:
    image = created(RESTORED)
    for values in ({RESTORE_OFFSETS: "3-8"}, {RESTORE_FROM: None}):
        with pytest.raises(MetadataError, match="given when a topic is created"):
            changed(image, TOPIC, dict(values))
    with pytest.raises(MetadataError, match="given when a topic is created"):
        changed(created(ON), TOPIC, dict(RESTORED))
    kept = alter_configs(
        image, TOPIC, [ConfigChange(ConfigOperation.SET, ENABLE, "true")], replace=True
    )
    assert kept.records == ()
    for wrong in ({ENABLE: "false"}, {RESTORE_OFFSETS: "7-3"}, {RESTORE_FROM: "../" + "0" * 32}):
        with pytest.raises(MetadataError, match="restore"):
            created(RESTORED | wrong)


@pytest.mark.parametrize(
    ("name", "text", "says"),
    [
        (URL, "s3://id:sesame@bucket/path", "put credentials in"),
        (URL, "s3://id:ses/ame+sesame@bucket", "put credentials in"),
        (URL, "az://container?sig=sesame", "put credentials in"),
        (URL, "s3://id:sesame", "the name of a bucket"),
        (URL, "https://sesame.example/bucket", "of a server in remote.log.storage.endpoint"),
        (URL, "file://sesame/folder", "absolute path"),
        (URL, "file:///a/../sesame", "no parts"),
        (URL, "file:///a/%2E%2e%2Fsesame", "no parts"),
        (URL, "file:///sesame%00", "absolute path"),
        (URL, "s3://bucket/sesame%20", "may only have"),
        (URL, "sesame", "must begin with"),
        ("remote.log.storage.endpoint", "http://id:sesame@host", "put credentials in"),
        ("remote.log.storage.endpoint", "sesame:9000", "an address like"),
    ],
)
def test_a_refused_address_is_not_repeated(name: str, text: str, says: str) -> None:
    with pytest.raises(InvalidConfig, match=says) as refused:
        broker_definition(name).parse(text)
    assert "sesame" not in refused.value.message


@pytest.mark.parametrize("path", ["/my bücket", "/100%", "/%20", "/a#b?c", "/ends with "])
def test_the_url_of_a_folder_may_have_escapes(path: str) -> None:
    url = parse_url(Path(path).as_uri())
    assert url.path == path and parse_url(str(url)) == url
