"""What a single group can have in place of the brokers' settings."""

import pytest

from metadata.cluster.settings import BROKER_CONFIGS, BrokerLayers, group_entries, group_value
from metadata.cluster.settings.consistency import group_inconsistency
from metadata.cluster.settings.groups import OF_ONE_GROUP

SESSION, HEARTBEAT = "consumer.session.timeout.ms", "consumer.heartbeat.interval.ms"
WIDE = BrokerLayers(static={"group.consumer.min.session.timeout.ms": "1000"})


def test_names_of_brokers_settings_exist() -> None:
    names = {name for d in OF_ONE_GROUP for name in (d.synonym, *d.bounds) if name}
    assert "group.share.max.delivery.count.limit" in names
    assert names <= set(BROKER_CONFIGS)


def test_a_group_has_its_own_value_or_the_brokers() -> None:
    layers = BrokerLayers(static={f"group.{SESSION}": "50000"})
    assert group_value(SESSION, {}, layers) == 50_000
    assert group_value(SESSION, {SESSION: "60000"}, layers) == 60_000


def test_a_value_that_brokers_no_longer_allow_becomes_the_nearest_one() -> None:
    own = {SESSION: "2000"}
    assert group_value(SESSION, own, WIDE) == 2000
    assert group_value(SESSION, own, BrokerLayers()) == 45_000
    assert group_value(SESSION, {SESSION: "99000"}, WIDE) == 60_000
    assert group_entries(own, BrokerLayers())[SESSION].text == "2000", "it is shown as it was set"


@pytest.mark.parametrize(
    ("own", "problem"),
    [
        ({SESSION: "45000", HEARTBEAT: "15000"}, ""),
        ({SESSION: "44999"}, "must be from 45000 to 60000: see the brokers' group.consumer.min"),
        ({HEARTBEAT: "15001"}, "must be from 5000 to 15000"),
        ({"share.record.lock.duration.ms": "3600001"}, "must be from 1000 to 3600000"),
    ],
)
def test_the_brokers_limits(own: dict[str, str], problem: str) -> None:
    found = group_inconsistency(own, BrokerLayers())
    assert problem in found
    assert bool(problem) == bool(found)


def test_heartbeats_come_before_the_session_ends() -> None:
    assert "must be less than consumer.session.timeout.ms = 5000" in group_inconsistency(
        {SESSION: "5000"}, WIDE
    )
    assert not group_inconsistency({SESSION: "5001"}, WIDE)


def test_where_dead_letters_may_go() -> None:
    name = "errors.deadletterqueue.topic.name"
    layers = BrokerLayers(static={f"{name}.prefix": "dead-"})
    assert group_inconsistency({name: "dead-jobs"}, layers) == ""
    assert "must begin with the brokers'" in group_inconsistency({name: "dlq.jobs"}, layers)
