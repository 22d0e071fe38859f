"""Levels of a broker's loggers, and other resources that have settings in Kafka."""

from typing import Any

import pytest
import structlog

from partitions.broker.loggers import LEVELS, NAMES, REQUESTS, Loggers
from partitions.broker.security import Operation
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import Denying, FakeServices

A, D, J, L = (
    wire.alter_configs,
    wire.describe_configs,
    wire.incremental_alter_configs,
    wire.list_config_resources,
)
TOPIC, BROKER, LOGGER, METRICS, GROUP = 2, 4, 8, 16, 32
SET, DELETE, APPEND = 0, 1, 2


@pytest.fixture
def services() -> FakeServices:
    made = FakeServices()
    made.add_topic("t")
    return made


def describe(services: FakeServices, kind: int, name: str) -> Any:
    resource = D.DescribeConfigsResource(resource_type=kind, resource_name=name)
    (result,) = Client(services).ask(32, 4, D.DescribeConfigsRequest(resources=[resource])).results
    return result


def levels(services: FakeServices) -> dict[str, str]:
    configs = describe(services, LOGGER, "1").configs
    assert {(entry.config_source, entry.read_only) for entry in configs} == {(6, False)}
    return {entry.name: entry.value for entry in configs}


def alter(
    services: FakeServices,
    *changes: tuple[int, str, str | None],
    node: str = "1",
    validate_only: bool = False,
) -> tuple[int, str | None]:
    configs = [
        J.AlterableConfig(name=name, config_operation=operation, value=value)
        for operation, name, value in changes
    ]
    resource = J.AlterConfigsResource(resource_type=LOGGER, resource_name=node, configs=configs)
    request = J.IncrementalAlterConfigsRequest(resources=[resource], validate_only=validate_only)
    (answer,) = Client(services).ask(44, 1, request).responses
    assert services.calls == [], "the controller has no part in it"
    return answer.error_code, answer.error_message


def test_levels_change_while_the_broker_runs(services: FakeServices) -> None:
    assert levels(services) == dict.fromkeys(NAMES, "INFO")
    assert alter(services, (SET, "root", "ERROR"), (SET, "raftlog", "WARN")) == (0, None)
    inherited = dict.fromkeys(NAMES, "ERROR") | {REQUESTS: "INFO"}
    assert levels(services) == inherited | {"raftlog": "WARN"}
    assert alter(services, (DELETE, "raftlog", None), validate_only=True) == (0, None)
    assert levels(services)["raftlog"] == "WARN"
    assert alter(services, (DELETE, "raftlog", None)) == (0, None)
    assert levels(services) == inherited


@pytest.mark.parametrize(
    ("change", "code", "said"),
    [
        ((SET, "kafka.server.KafkaApis", "WARN"), ErrorCode.INVALID_CONFIG, "There are kafka.r"),
        ((SET, "raftlogs", "WARN"), ErrorCode.INVALID_CONFIG, "Did you mean raftlog?"),
        ((SET, "root", "QUIET"), ErrorCode.INVALID_CONFIG, "'QUIET' is not TRACE or DEBUG"),
        ((SET, "root", None), ErrorCode.INVALID_CONFIG, "is not TRACE or DEBUG"),
        ((APPEND, "root", "WARN"), ErrorCode.INVALID_REQUEST, "not a list"),
        ((SET, "raftlog", "ERROR"), ErrorCode.INVALID_REQUEST, "duplicated"),
    ],
)
def test_all_changes_are_made_or_none(
    services: FakeServices, change: tuple[int, str, str | None], code: ErrorCode, said: str
) -> None:
    told, text = alter(services, (SET, "raftlog", "WARN"), change)
    assert told == code
    assert said in str(text)
    assert levels(services)["raftlog"] == "INFO"


def test_only_the_broker_itself_knows_its_loggers(services: FakeServices) -> None:
    assert alter(services, node="2")[0] == ErrorCode.INVALID_REQUEST
    assert describe(services, LOGGER, "2").error_code == ErrorCode.INVALID_REQUEST
    assert describe(services, LOGGER, "").error_code == ErrorCode.INVALID_REQUEST
    old = A.AlterConfigsResource(resource_type=LOGGER, resource_name="1", configs=[])
    (answer,) = Client(services).ask(33, 2, A.AlterConfigsRequest(resources=[old])).responses
    assert answer.error_code == ErrorCode.INVALID_REQUEST


def test_lines_below_a_loggers_level_are_dropped() -> None:
    loggers = Loggers()
    with structlog.testing.capture_logs(processors=[loggers.keep]) as lines:

        def say(module: str) -> list[str]:
            lines.clear()
            script = "for level in levels: getattr(log, level)('x')"
            names = {"__name__": module, "log": structlog.get_logger()}
            exec(script, {**names, "levels": ["info", "warning", "error", "critical"]})
            return [str(line["log_level"]) for line in lines]

        everything = ["info", "warning", "error", "critical"]
        assert say("raftlog.host.mesh") == everything
        loggers.set("root", "ERROR")
        loggers.set("partitions.replicas", "WARN")
        assert say("raftlog.host.mesh") == everything[2:]
        assert say("partitions.broker.replicas.manager") == everything[1:]
        assert say("partitions.broker.replicasomething") == everything[2:]
        loggers.set("root", None)
        assert say("raftlog.host.mesh") == everything
        loggers.set("root", "FATAL")
        assert say("somebody.elses") == ["critical"]


def test_the_words_for_levels_are_kafkas() -> None:
    assert list(LEVELS) == ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"]


def test_groups_are_described(services: FakeServices) -> None:
    found = describe(services, GROUP, "g")
    entries = {entry.name: (entry.value, entry.config_source) for entry in found.configs}
    assert entries["consumer.session.timeout.ms"] == ("45000", 5)
    changeable = {entry.name for entry in found.configs if not entry.read_only}
    assert "share.auto.offset.reset" in changeable
    assert "consumer.session.timeout.ms" in changeable
    assert "streams.assignor.name" in changeable, "although it has no effect"


def test_clients_metrics_are_described_and_not_altered(services: FakeServices) -> None:
    metrics = describe(services, METRICS, "m")
    assert (metrics.error_code, list(metrics.configs)) == (0, [])
    assert describe(services, GROUP, "").error_code == ErrorCode.INVALID_REQUEST
    assert describe(services, 3, "x").error_code == ErrorCode.INVALID_REQUEST
    resource = J.AlterConfigsResource(resource_type=METRICS, resource_name="x", configs=[])
    request = J.IncrementalAlterConfigsRequest(resources=[resource])
    (answer,) = Client(services).ask(44, 1, request).responses
    assert answer.error_code == ErrorCode.INVALID_REQUEST
    assert "in this release" in answer.error_message


def listed(services: FakeServices, version: int, *kinds: int) -> list[tuple[int, str]]:
    body = L.ListConfigResourcesRequest(resource_types=list(kinds))
    answer = Client(services).ask(74, version, body)
    assert answer.error_code == 0
    return [(each.resource_type, each.resource_name) for each in answer.config_resources]


def test_what_has_settings_is_listed(services: FakeServices) -> None:
    nodes = [str(node) for node in sorted(services.image().brokers)]
    assert listed(services, 1, TOPIC) == [(TOPIC, "t")]
    assert listed(services, 1, LOGGER) == [(LOGGER, node) for node in nodes]
    brokers = [(kind, node) for kind in (BROKER, LOGGER) for node in nodes]
    assert listed(services, 1) == [(TOPIC, "t"), *brokers]
    assert listed(services, 1, METRICS, GROUP) == listed(services, 0) == []
    unknown = L.ListConfigResourcesRequest(resource_types=[3])
    answer = Client(services).ask(74, 1, unknown)
    assert answer.error_code == ErrorCode.UNSUPPORTED_VERSION


def test_neither_is_for_everybody(services: FakeServices) -> None:
    services.authorizer = Denying(
        (Operation.DESCRIBE_CONFIGS, "kafka-cluster"),
        (Operation.ALTER_CONFIGS, "kafka-cluster"),
        (Operation.DESCRIBE_CONFIGS, "g"),
    )
    denied = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
    assert describe(services, LOGGER, "1").error_code == denied
    assert describe(services, GROUP, "g").error_code == ErrorCode.GROUP_AUTHORIZATION_FAILED
    assert alter(services, (SET, "root", "WARN"))[0] == denied
    body = L.ListConfigResourcesRequest(resource_types=[])
    assert Client(services).ask(74, 1, body).error_code == denied
