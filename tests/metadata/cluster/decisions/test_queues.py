"""The record of which queue reads which topic."""

import pytest

from metadata.cluster import records as r
from metadata.cluster.decisions import ConfigChange, ConfigOperation, alter_configs
from metadata.cluster.decisions.queues import alter_queue, end_topics, report_topics
from metadata.cluster.decisions.validation import validated
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import RECORDED_QUEUES
from metadata.cluster.image import EMPTY_IMAGE
from metadata.cluster.image.snapshot import decode_snapshot, encode_snapshot
from metadata.cluster.settings.consistency import DEAD_LETTERS
from metadata.cluster.settings.topics import INHERITED_RETENTION

A, B = b"a" * 16, b"b" * 16
GROUP = r.ConfigResource(r.ConfigResourceType.GROUP, "g")


def after(image, decision):
    return validated(image, decision.records).image if decision.records else image


def with_setting(image, resource, name, value):
    change = ConfigChange(ConfigOperation.SET, name, value)
    return after(image, alter_configs(image, resource, [change]))


def with_queue(level=RECORDED_QUEUES):
    records = [r.ClusterCreated("c", level), r.TopicCreated(A, "a"), r.TopicCreated(B, "b")]
    return with_setting(validated(EMPTY_IMAGE, records).image, GROUP, DEAD_LETTERS, "dlq.g")


def test_the_record_lasts_as_long_as_the_group_has_a_dead_letter_topic():
    image = with_queue()
    image = after(image, alter_queue(image, "g", ["b", "a"], []))
    image = with_setting(image, GROUP, DEAD_LETTERS, "dlq.other")
    assert decode_snapshot(encode_snapshot(image)).queues == {"g": r.QueueTopics((A, B))}
    image = after(image, alter_queue(image, "g", [], ["a", "unknown"]))
    assert image.queues["g"].ids == (B,)
    image = with_setting(image, GROUP, DEAD_LETTERS, "")
    assert not image.queues
    assert not report_topics(image, "g", [A], 0).records


@pytest.mark.parametrize("ended", [None, [A]])
def test_a_report_that_a_deletion_has_overtaken_adds_nothing(ended):
    image = with_queue()
    image = after(image, end_topics(image, "g", ended))
    assert not report_topics(image, "g", [A], 0).records
    assert after(image, report_topics(image, "g", [A, b"c" * 16], 1)).queues["g"].ids == (A,)


def test_a_queue_from_before_the_level_is_only_recorded_with_all_its_topics():
    image = with_queue(RECORDED_QUEUES - 1)
    assert not image.queues and not alter_queue(image, "g", ["a"], []).records
    image = validated(image, [r.FeatureLevelSet(RECORDED_QUEUES)]).image
    image = with_setting(image, GROUP, DEAD_LETTERS, "dlq.other")
    assert not after(image, end_topics(image, "g", [A])).queues
    with pytest.raises(MetadataError) as refused:
        alter_queue(image, "g", ["a"], [])
    assert refused.value.code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    assert after(image, report_topics(image, "g", [], 0)).queues == {"g": r.QueueTopics()}


def test_setting_the_retention_makes_it_the_topics_own():
    topic = r.ConfigResource(r.ConfigResourceType.TOPIC, "a")
    image = with_setting(with_queue(), topic, "retention.ms", "5")
    image = with_setting(image, topic, INHERITED_RETENTION, "5")
    assert with_setting(image, topic, "retention.ms", "5").config(topic) == {"retention.ms": "5"}
    with pytest.raises(MetadataError, match="need feature level 13"):
        with_setting(with_queue(RECORDED_QUEUES - 1), topic, INHERITED_RETENTION, "5")
