import pytest

from metadata.cluster import records as r
from metadata.cluster.decisions import NewTopic, TopicDefaults, create_topic, reassign_all
from metadata.cluster.decisions.topics import require_readable
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.settings import BrokerLayers, broker_definition
from tests.kits.metadata.samples import after, cluster, uuid

THREE = {"min.replication.factor": "3"}


def with_brokers(count, level=11):
    return after(cluster([None] * count), [r.FeatureLevelSet(level)])


def create(image, request, settings=THREE):
    broker = BrokerLayers(static=settings)
    return create_topic(image, request, uuid(1), TopicDefaults(1, 1), broker=broker)


@pytest.mark.parametrize(
    "topic, factor",
    [
        (NewTopic("t"), 3),
        (NewTopic("t", 1, 4), 4),
        (NewTopic("t", assignments={0: (1, 2, 3)}), 3),
        (NewTopic("__consumer_offsets", 1, 1), 1),
    ],
)
def test_accepted_topics(topic, factor):
    assert create(with_brokers(4), topic).result.replication_factor == factor


@pytest.mark.parametrize(
    "brokers, topic",
    [(3, NewTopic("t", 1, 2)), (3, NewTopic("t", assignments={0: (0, 1)})), (2, NewTopic("t"))],
)
def test_refusals_name_the_setting(brokers, topic):
    with pytest.raises(
        MetadataError, match=r"INVALID_REPLICATION_FACTOR.*min.replication.factor=3"
    ):
        create(with_brokers(brokers), topic)


@pytest.mark.parametrize(
    "name, before, now, is_refused",
    [
        ("t", 3, 2, True),
        ("t", 2, 1, True),
        ("t", 4, 3, False),
        ("t", 1, 1, False),
        ("t", 1, 2, False),
        ("__consumer_offsets", 3, 1, False),
    ],
)
def test_only_shrinking_below_it_is_refused(name, before, now, is_refused):
    image = with_brokers(4)
    image = after(image, create(image, NewTopic(name, 1, before), {}).records)
    decision = reassign_all(
        image, [(name, 0, tuple(sorted(image.brokers, reverse=True))[:now])], minimum=3
    )
    (error,) = decision.result
    assert (error and error.code) is (ErrorCode.INVALID_REPLICATION_FACTOR if is_refused else None)
    assert bool(decision.records) != is_refused
    if not is_refused:
        cancelled = reassign_all(after(image, decision.records), [(name, 0, None)], minimum=3)
        assert cancelled.result == [None]


def test_a_dynamic_minimum_needs_level_11():
    require_readable(with_brokers(1), THREE, broker_definition)
    with pytest.raises(MetadataError, match="need feature level 11"):
        require_readable(with_brokers(1, 10), THREE, broker_definition)
