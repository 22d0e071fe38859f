"""Settings that reach other data need their permissions, on every path that takes settings."""

from dataclasses import replace

import pytest

from metadata.cluster.records import ConfigResource, ConfigResourceType
from metadata.cluster.settings.table import BROKER_CONFIGS, every_group_config, every_topic_config
from partitions.broker.security import Operation
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import Denying, FakeServices
from tests.kits.broker.groups import coordinating
from tests.kits.broker.streams_groups import M, heartbeat, topology

TOPIC, GROUP = ConfigResourceType.TOPIC, ConfigResourceType.GROUP
BROKER = ConfigResourceType.BROKER
OBJECT_STORE = ("remote.log.storage.url", "remote.log.storage.moved.from")
RESTORE = {"remote.log.restore.from": "cluster/" + "0" * 32}
DELAY = {"delay.target.topic": " other "}
DEAD_LETTERS = {"errors.deadletterqueue.topic.name": "other"}
WRITE, ALTER_CONFIGS = (Operation.WRITE, "other"), (Operation.ALTER_CONFIGS, "other")
ALTER = (Operation.ALTER, "kafka-cluster")
OF_TOPICS = [
    (RESTORE, ALTER, "remote.log.restore.from needs ALTER on the cluster"),
    (DELAY, WRITE, "delay.target.topic needs WRITE on topic other"),
    (DELAY, (Operation.READ, "own"), "delay.target.topic needs READ on topic own"),
]


def broker(*denied) -> FakeServices:
    services, _ = coordinating()
    services.add_topic("other")
    services.authorizer = Denying(*denied)
    return services


def name_of(kind):
    return "" if kind is BROKER else "own"


def store(services, kind, settings):
    configs = {**services.image().configs, ConfigResource(kind, name_of(kind)): settings}
    services.replace_image(replace(services.image(), configs=configs))


def refusal(services, key, version, request, field):
    """The message with which the one item is refused, or "" if the controller is asked."""
    client = Client(services)
    client.send(key, version, request)
    if services.calls:
        return ""
    ((_, body),) = client.receive()
    (answer,) = getattr(body, field)
    assert ErrorCode(answer.error_code).name.endswith("AUTHORIZATION_FAILED")
    return answer.error_message


def create(services, settings):
    schema = wire.create_topics
    configs = [schema.CreatableTopicConfig(name=k, value=v) for k, v in settings.items()]
    topic = schema.CreatableTopic(
        name="own", num_partitions=1, replication_factor=1, configs=configs
    )
    request = schema.CreateTopicsRequest(topics=[topic], timeout=1000, validate_only=False)
    return refusal(services, 19, 7, request, "topics")


def alter_some(services, kind, settings, operation=0):
    schema = wire.incremental_alter_configs
    configs = [
        schema.AlterableConfig(name=k, config_operation=operation, value=v)
        for k, v in settings.items()
    ]
    resource = schema.AlterConfigsResource(
        resource_type=kind, resource_name=name_of(kind), configs=configs
    )
    request = schema.IncrementalAlterConfigsRequest(resources=[resource], validate_only=False)
    return refusal(services, 44, 1, request, "responses")


def alter_all(services, kind, settings):
    schema = wire.alter_configs
    configs = [schema.AlterableConfig(name=k, value=v) for k, v in settings.items()]
    resource = schema.AlterConfigsResource(
        resource_type=kind, resource_name=name_of(kind), configs=configs
    )
    request = schema.AlterConfigsRequest(resources=[resource], validate_only=False)
    return refusal(services, 33, 2, request, "responses")


def join_streams(services, settings):
    wanted = topology("t", changelog="own")
    (changelog,) = wanted.subtopologies[0].state_changelog_topics
    changelog.topic_configs = [M.KeyValue(key=k, value=v) for k, v in settings.items()]
    statuses = heartbeat(services, "app", "a", 0, topology=wanted).status
    reasons = [each.status_detail.partition("cannot create own: ")[2] for each in statuses]
    return "" if services.calls else "".join(reasons)


def test_each_setting_with_permissions_is_tried_here():
    definitions = [*every_topic_config().values(), *every_group_config().values()]
    assert {each.name for each in definitions if each.permissions} == {
        *RESTORE,
        *DELAY,
        *DEAD_LETTERS,
    }
    assert {name for name, each in BROKER_CONFIGS.items() if each.permissions} == {*OBJECT_STORE}


@pytest.mark.parametrize("alter", [alter_some, alter_all])
@pytest.mark.parametrize("name", OBJECT_STORE)
def test_only_an_administrator_chooses_the_object_store(alter, name):
    message = f"{name} needs ALTER on the cluster"
    assert alter(broker(), BROKER, {name: "s3://new"}) == ""
    assert alter(broker(ALTER), BROKER, {name: "s3://new"}) == message
    store(services := broker(ALTER), BROKER, {name: "s3://old"})
    assert alter(services, BROKER, {name: "s3://new"}) == message
    assert alter(services, BROKER, {name: "s3://old", "log.retention.ms": "1000"}) == ""


def test_the_server_of_the_object_store_is_only_set_in_files():
    for name in ("endpoint", "region", "access.key", "secret.key", "truststore.location"):
        assert not BROKER_CONFIGS[f"remote.log.storage.{name}"].dynamic


@pytest.mark.parametrize(("settings", "denied", "message"), OF_TOPICS)
def test_every_path_of_a_topic_checks(settings, denied, message):
    assert create(broker(), settings) == ""
    assert create(broker(denied), settings) == message
    assert join_streams(broker(denied), settings) == message
    assert alter_some(broker(denied), TOPIC, settings) == message
    assert alter_all(broker(denied), TOPIC, settings) == message


def test_an_internal_topic_is_restored_for_an_administrator_but_never_delays():
    services = broker()
    join_streams(services, DELAY)
    assert not services.calls
    join_streams(services := broker(), RESTORE)
    assert services.calls


@pytest.mark.parametrize("alter", [alter_some, alter_all])
def test_dead_letters_need_one_of_two_permissions(alter):
    assert alter(broker(WRITE), GROUP, DEAD_LETTERS) == ""
    assert alter(broker(ALTER_CONFIGS), GROUP, DEAD_LETTERS) == ""
    assert alter(broker(WRITE, ALTER_CONFIGS), GROUP, DEAD_LETTERS) == (
        "errors.deadletterqueue.topic.name needs WRITE or ALTER_CONFIGS on topic other"
    )


@pytest.mark.parametrize("alter", [alter_some, alter_all])
@pytest.mark.parametrize(("kind", "settings"), [(GROUP, DEAD_LETTERS), (TOPIC, RESTORE)])
def test_a_stored_value_may_be_sent_again(alter, kind, settings):
    services = broker(WRITE, ALTER_CONFIGS, ALTER)
    store(services, kind, settings)
    assert alter(services, kind, settings) == ""


def test_a_stored_value_does_not_help_to_create_a_topic():
    services = broker(ALTER)
    store(services, TOPIC, RESTORE)
    assert create(services, RESTORE)


def test_removing_a_setting_needs_nothing():
    assert alter_some(broker(WRITE, ALTER_CONFIGS), GROUP, DEAD_LETTERS, operation=1) == ""
    assert alter_some(broker(WRITE, ALTER_CONFIGS), GROUP, dict.fromkeys(DEAD_LETTERS, "")) == ""


@pytest.mark.parametrize("is_same_topic", [True, False])
def test_a_target_that_was_created_anew_is_another_one(is_same_topic):
    services = broker(WRITE)
    bound = services.image().topic("other").topic_id if is_same_topic else b"x" * 16
    store(services, TOPIC, {"delay.target.topic": "other", "delay.target.id": bound.hex()})
    assert (alter_some(services, TOPIC, DELAY) == "") == is_same_topic
