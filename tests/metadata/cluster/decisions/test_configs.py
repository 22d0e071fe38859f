"""Changing configurations: lists, what stays, and sentences that help."""

from typing import Any

import pytest

from metadata.cluster import records as r
from metadata.cluster.decisions import (
    ConfigChange,
    ConfigOperation,
    NewTopic,
    TopicDefaults,
    alter_configs,
    configs,
    create_topic,
    raise_feature_level,
)
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.image import MetadataImage
from metadata.cluster.settings.effective import BrokerLayers, topic_entries
from metadata.cluster.settings.internal_topics import INTERNAL_TOPICS
from metadata.cluster.settings.kinds import INTERNAL
from tests.kits.metadata.samples import after, cluster, uuid

SET, DELETE = ConfigOperation.SET, ConfigOperation.DELETE
APPEND, SUBTRACT = ConfigOperation.APPEND, ConfigOperation.SUBTRACT
TOPIC = r.ConfigResource(r.ConfigResourceType.TOPIC, "t")
BROKER = r.ConfigResource(r.ConfigResourceType.BROKER, "0")
ALL = r.ConfigResource(r.ConfigResourceType.BROKER, "")


def with_topic(name: str = "t") -> MetadataImage:
    image = cluster([None] * 2)
    made = create_topic(image, NewTopic(name), uuid(1), TopicDefaults(1, 1))
    return after(image, made.records)


def change(
    image: MetadataImage, resource: r.ConfigResource, *changes: ConfigChange, **how: Any
) -> MetadataImage:
    return after(image, alter_configs(image, resource, changes, **how).records)


def refusal(resource: r.ConfigResource, *changes: ConfigChange) -> tuple[ErrorCode, str]:
    with pytest.raises(MetadataError) as caught:
        alter_configs(with_topic(), resource, changes)
    return caught.value.code, caught.value.message


@pytest.mark.parametrize(
    "resource, name, keeping, deleting",
    [
        (TOPIC, "retention.ms", "-1", "1000"),
        (TOPIC, "cleanup.policy", "compact", "compact,delete"),
        (ALL, "log.retention.ms", "700000000", "604800000"),
        (BROKER, "log.cleanup.policy", "compact", "delete"),
    ],
)
def test_replacing_never_shortens_a_retention_that_it_omits(resource, name, keeping, deleting):
    image = change(with_topic(), resource, ConfigChange(SET, name, keeping))
    with pytest.raises(MetadataError, match=f"name {name} in the request"):
        change(image, resource, replace=True)
    assert change(image, resource, ConfigChange(DELETE, name)).config(resource) == {}
    image = change(image, resource, ConfigChange(SET, name, deleting), replace=True)
    assert change(image, resource, replace=True).config(resource) == {}


@pytest.mark.parametrize("resource", [ALL, BROKER])
def test_replacing_compares_with_the_default_of_every_broker(resource):
    image = change(with_topic(), TOPIC, ConfigChange(SET, "retention.bytes", "2000"))
    image = change(image, resource, ConfigChange(SET, "log.retention.bytes", "1000"))
    with pytest.raises(MetadataError, match="from '2000' to '1000'"):
        change(image, TOPIC, replace=True)


def test_mutant_that_resets_an_omitted_retention_is_caught(monkeypatch):
    monkeypatch.setattr(configs, "deletes_more", lambda *given: False)
    with pytest.raises(pytest.fail.Exception):
        test_replacing_never_shortens_a_retention_that_it_omits(TOPIC, "retention.ms", "-1", "1")


def test_a_list_is_appended_to_and_subtracted_from() -> None:
    name = "cleanup.policy"
    image = change(with_topic(), TOPIC, ConfigChange(APPEND, name, "delete"))
    assert image.config(TOPIC) == {name: "delete"}, "on top of the default, each item once"
    same = alter_configs(image, TOPIC, [ConfigChange(APPEND, name, " delete , delete")])
    assert same.records == ()
    same = alter_configs(image, TOPIC, [ConfigChange(SUBTRACT, name, "other")])
    assert same.records == ()
    both = change(image, TOPIC, ConfigChange(APPEND, name, "compact"))
    assert both.config(TOPIC) == {name: "delete,compact"}


@pytest.mark.parametrize("operation", [APPEND, SUBTRACT])
def test_what_is_no_list_is_not_appended_to(operation: ConfigOperation) -> None:
    code, message = refusal(TOPIC, ConfigChange(operation, "retention.ms", "1"))
    assert (code, "retention.ms is not a list" in message) == (ErrorCode.INVALID_CONFIG, True)


def test_items_beyond_the_size_of_a_value_are_refused() -> None:
    code, message = refusal(TOPIC, ConfigChange(SUBTRACT, "cleanup.policy", "a," * 20_000))
    assert (code, "can be added or removed" in message) == (ErrorCode.INVALID_CONFIG, True)


@pytest.mark.parametrize("operation", [SET, APPEND, SUBTRACT])
def test_a_value_is_needed(operation: ConfigOperation) -> None:
    code, message = refusal(TOPIC, ConfigChange(operation, "cleanup.policy"))
    assert code is ErrorCode.INVALID_REQUEST
    assert message == f"cleanup.policy has no value to {operation.value}"


@pytest.mark.parametrize(
    ("resource", "name", "said"),
    [
        (TOPIC, "retention.mss", "Did you mean retention.ms?"),
        (TOPIC, "log.retention.ms", "a topic's is called retention.ms"),
        (ALL, "fetch.max.byte", "Did you mean fetch.max.bytes?"),
        (ALL, "retention.ms", "a broker's default is log.retention.ms"),
        (ALL, "log.retention.hours", "for a broker's file only; set log.retention.ms"),
        (BROKER, "node.id", "needs a restart: set it in the broker's file"),
        (BROKER, "wal.part.bytes", "needs a restart: set it in the broker's file"),
    ],
)
def test_names_that_cannot_be_set_are_told_why(
    resource: r.ConfigResource, name: str, said: str
) -> None:
    code, message = refusal(resource, ConfigChange(SET, name, "1"))
    assert (code, said in message) == (ErrorCode.INVALID_CONFIG, True), message


def test_nothing_of_a_request_is_done_when_a_part_is_wrong() -> None:
    good, bad = ConfigChange(SET, "segment.ms", "5"), ConfigChange(SET, "retention.ms", "-2")
    code, message = refusal(TOPIC, good, bad)
    assert code is ErrorCode.INVALID_CONFIG
    assert "retention.ms = '-2' is not a whole number from -1" in message


def test_settings_that_contradict_each_other_are_refused() -> None:
    low = ConfigChange(SET, "min.compaction.lag.ms", "6")
    high = ConfigChange(SET, "max.compaction.lag.ms", "5")
    code, message = refusal(TOPIC, low, high)
    assert (code, "must be at most" in message) == (ErrorCode.INVALID_CONFIG, True)
    image = change(with_topic(), TOPIC, low)
    with pytest.raises(MetadataError, match="must be at most"):
        alter_configs(image, TOPIC, [high])
    assert change(image, TOPIC, high, replace=True).config(TOPIC) == {high.name: "5"}


def test_a_setting_that_this_release_does_not_know_can_be_deleted() -> None:
    stored = r.ConfigSet(r.ConfigResourceType.TOPIC, "t", "of.another.release", "x")
    image = after(with_topic(), [stored])
    gone = change(image, TOPIC, ConfigChange(DELETE, "of.another.release"))
    assert gone.config(TOPIC) == {}
    gone = change(image, TOPIC, ConfigChange(SET, "segment.ms", "5"), replace=True)
    assert gone.config(TOPIC) == {"segment.ms": "5"}


@pytest.mark.parametrize("topic", sorted(INTERNAL_TOPICS))
@pytest.mark.parametrize("name", INTERNAL.fixed_settings)
def test_what_keeps_an_internal_topics_records_stays(topic: str, name: str) -> None:
    resource = r.ConfigResource(r.ConfigResourceType.TOPIC, topic)
    set_by_brokers = r.ConfigSet(r.ConfigResourceType.TOPIC, topic, name, "kept")
    image = after(with_topic(topic), [set_by_brokers])
    for changes, replace in (
        ([ConfigChange(DELETE, name)], False),
        ([ConfigChange(SET, "segment.ms", "5")], True),
    ):
        with pytest.raises(MetadataError, match=f"{name} of {topic} cannot be changed"):
            alter_configs(image, resource, changes, replace=replace)
    image = change(image, resource, ConfigChange(SET, "min.insync.replicas", "2"))
    assert image.config(resource) == {name: "kept", "min.insync.replicas": "2"}


def test_a_broker_and_all_brokers_have_settings_of_their_own() -> None:
    image = change(with_topic(), ALL, ConfigChange(SET, "log.retention.ms", "7"))
    image = change(image, BROKER, ConfigChange(SET, "log.retention.ms", "8"))
    image = change(image, ALL, ConfigChange(DELETE, "log.retention.ms"))
    assert (image.config(ALL), image.config(BROKER)) == ({}, {"log.retention.ms": "8"})


def test_groups_have_settings_of_their_own() -> None:
    group = r.ConfigResource(r.ConfigResourceType.GROUP, "workers")
    earliest = ConfigChange(SET, "share.auto.offset.reset", "earliest")
    with pytest.raises(MetadataError, match="need feature level 3"):
        alter_configs(with_topic(), group, [earliest])
    image = after(with_topic(), raise_feature_level(with_topic(), 3).records)
    assert change(image, group, earliest).config(group) == {"share.auto.offset.reset": "earliest"}
    with pytest.raises(MetadataError, match="need feature level 4"):
        alter_configs(
            image, group, [ConfigChange(SET, "errors.deadletterqueue.topic.name", "dlq.a")]
        )

    def refused(resource: r.ConfigResource, asked: ConfigChange) -> ErrorCode:
        with pytest.raises(MetadataError) as caught:
            alter_configs(image, resource, [asked])
        return caught.value.code

    for wrong in (
        earliest._replace(value="never"),
        earliest._replace(name="no.such"),
        ConfigChange(SET, "consumer.session.timeout.ms", "1000"),
    ):
        assert refused(group, wrong) is ErrorCode.INVALID_CONFIG
    for name in ("", "g" * 250):
        assert refused(group._replace(name=name), earliest) is ErrorCode.INVALID_REQUEST


def test_the_number_of_groups_with_settings_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(configs, "GROUPS_MAX", 2)
    image = after(with_topic(), raise_feature_level(with_topic(), 3).records)
    a, b, c = [r.ConfigResource(r.ConfigResourceType.GROUP, name) for name in "abc"]
    setting = "consumer.session.timeout.ms"
    for group, value in ((a, "50000"), (a, "50001"), (b, "50000")):
        image = change(image, group, ConfigChange(SET, setting, value))
    with pytest.raises(MetadataError, match=r"which is the limit.*config unset --group"):
        alter_configs(image, c, [ConfigChange(SET, setting, "50000")])
    image = change(image, a, ConfigChange(DELETE, setting))
    assert change(image, c, ConfigChange(SET, setting, "50000")).configured_groups == 2


@pytest.mark.parametrize(
    ("name", "given", "shown"),
    [
        ("retention.ms", "+007", "7"),
        ("cleanup.policy", "delete, compact,delete", "delete,compact"),
        ("preallocate", "FALSE", "false"),
        ("min.cleanable.dirty.ratio", ".5", "0.5"),
        ("min.cleanable.dirty.ratio", "1.", "1.0"),
    ],
)
def test_a_value_is_described_as_kafka_writes_it(name: str, given: str, shown: str) -> None:
    stored = change(with_topic(), TOPIC, ConfigChange(SET, name, given)).config(TOPIC)
    assert topic_entries(stored, BrokerLayers())[name].text == shown
    assert stored[name].strip(".") == stored[name], "earlier releases need digits on both sides"


def test_the_form_of_a_request_is_checked_before_its_values() -> None:
    bad = ConfigChange(SET, "retention.ms", "soon")
    assert refusal(TOPIC, bad, bad)[0] is ErrorCode.INVALID_REQUEST
    assert refusal(TOPIC, bad, ConfigChange(SET, "segment.ms"))[0] is ErrorCode.INVALID_REQUEST
    assert refusal(TOPIC._replace(name=""))[0] is ErrorCode.INVALID_REQUEST
    assert refusal(TOPIC._replace(name="a b"))[0] is ErrorCode.INVALID_TOPIC_EXCEPTION


@pytest.mark.parametrize(
    ("resource", "name", "text"),
    [
        (TOPIC, "max.message.bytes", "104857600"),
        (TOPIC, "unclean.leader.election.enable", "true"),
        (TOPIC, "retention.bytes", "-2"),
        (TOPIC, "cleanup.policy", ""),
        (ALL, "message.max.bytes", "104857600"),
        (ALL, "log.cleanup.policy", ""),
        (BROKER, "metric.reporters", "org.x.Reporter"),
        (BROKER, "replica.alter.log.dirs.io.max.bytes.per.second", "1000"),
    ],
)
def test_values_that_earlier_releases_refuse_need_level_8(resource, name, text) -> None:
    former, present = (after(with_topic(), [r.FeatureLevelSet(level)]) for level in (7, 8))
    with pytest.raises(MetadataError, match="need feature level 8"):
        change(former, resource, ConfigChange(SET, name, text))
    assert change(present, resource, ConfigChange(SET, name, text)).config(resource) == {name: text}
    if resource is TOPIC:
        new = NewTopic("u", configs={name: text})
        with pytest.raises(MetadataError, match="need feature level 8"):
            create_topic(former, new, uuid(2), TopicDefaults(1, 1))
        made = create_topic(present, new, uuid(2), TopicDefaults(1, 1)).result
        assert topic_entries(made.configs, BrokerLayers())[name].text == text


@pytest.mark.parametrize("resource", [ALL, BROKER])
def test_allowing_san_changes_dynamically_needs_level_11(resource) -> None:
    """0.9.0 cannot describe its settings while this one is stored."""
    former, present = (after(with_topic(), [r.FeatureLevelSet(level)]) for level in (10, 11))
    name = "ssl.allow.san.changes"
    with pytest.raises(MetadataError, match="need feature level 11"):
        change(former, resource, ConfigChange(SET, name, "true"))
    assert change(former, resource, ConfigChange(DELETE, name, None)).config(resource) == {}
    allowed = change(present, resource, ConfigChange(SET, name, "true"))
    assert allowed.config(resource) == {name: "true"}
