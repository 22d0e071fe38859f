"""Every setting of Apache Kafka: accepted, or refused by naming what is missing.

`kafka_4_4.tsv` is what Kafka 4.4.0 itself says (`LogConfig` and `AbstractKafkaConfig`, without
those that it marks as internal): whose setting, name, type, default.
"""

from pathlib import Path

import pytest

from metadata.cluster.settings import (
    CONFIGS,
    BrokerLayers,
    ConfigDef,
    ConfigType,
    InvalidSettings,
    Scope,
    broker_definition,
    load_settings,
    topic_config,
    topic_definition,
)
from metadata.cluster.settings.errors import InvalidConfig
from metadata.cluster.settings.table import ALIASES, inert_configs

ROWS = [
    line.split("\t")
    for line in Path(__file__).with_name("kafka_4_4.tsv").read_text(encoding="utf-8").splitlines()
]
REQUIRED = {"node.id", "broker.id"}
"""Kafka's -1 means that somebody else gives the number."""
OTHER_DEFAULT = {
    "listeners",
    "log.dir",
    "log.flush.interval.ms",  # not set in Kafka, where the topic's default is the same
    "log.roll.jitter.ms",
    "listener.security.protocol.map",
    "max.connections",
    "queued.max.request.bytes",
}
FILE = """
node.id = 1
log.dirs = "/data"
"""


def definition(whose: str, name: str) -> ConfigDef:
    if whose == "topic":
        return topic_definition(name)
    return ALIASES[name][0] if name in ALIASES else broker_definition(name)


@pytest.mark.parametrize(("whose", "name", "kind", "default"), ROWS, ids=lambda text: text[:50])
def test_each_of_kafkas_settings_is_accepted_as_it_is_by_default(
    whose: str, name: str, kind: str, default: str
) -> None:
    found = definition(whose, name)
    if default and name not in REQUIRED:
        found.parse(default)
    if name not in ALIASES:
        assert found.type.name.lower() == kind or name == "log.dirs"
    if not found.effect and name not in OTHER_DEFAULT:
        assert (found.default or "") == default


@pytest.mark.parametrize("inert", inert_configs(), ids=lambda d: d.name)
def test_settings_without_effect_have_good_definitions(inert: ConfigDef) -> None:
    kafkas = {(whose, name) for whose, name, _, _ in ROWS}
    if inert.scope is not Scope.BROKER:
        assert ("topic", inert.name) in kafkas
        assert len(inert.normal(inert.default or "")) <= 32, "all of them fit in an entry"
    if inert.scope is not Scope.TOPIC and inert.name not in OF_NO_DEFINITION:
        assert ("broker", inert.broker_name) in kafkas
    names = {name for d in CONFIGS for name in (d.name, d.broker_name)}
    assert not {inert.name, inert.broker_name} & names, "either something reads it or nothing does"


OF_NO_DEFINITION = {
    "super.users",
    "replica.alter.log.dirs.io.max.bytes.per.second",
}
"""Kafka reads them elsewhere: in its authorizer, and as dynamic settings only."""


@pytest.mark.parametrize(
    ("name", "text", "reason"),
    [
        ("authorizer.class.name", "org.x.StandardAuthorizer", "metadata.authorizer"),
        ("super.users", "admin", "User:NAME"),
        ("ssl.keystore.type", "PKCS12", "openssl pkcs12"),
        ("ssl.engine.factory.class", "org.x.Factory", "classes of Java"),
        ("sasl.enabled.mechanisms", "MAGIC", "is not one of PLAIN"),
        ("sasl.oauthbearer.jwt.validator.class", "org.x.Validator", "Java"),
        ("default.replication.factor", "9", "from 1 to 7"),
        ("create.topic.policy.class.name", "org.x.Policy", "Java"),
        ("max.connections.per.ip.overrides", "::1:5", "limit is not available"),
        ("process.roles", "controller", "broker or broker,controller"),
        ("num.io.threads", "many", "a whole number from 1"),
        ("log.cleaner.min.cleanable.ratio", "1.5", "a number from 0 to 1"),
        ("listener.name.internal.ssl.keystore.type", "PKCS12", "openssl pkcs12"),
        ("listener.name.internal.num.io.threads", "8", "is not a setting of a broker"),
    ],
)
def test_brokers_settings_that_are_refused(name: str, text: str, reason: str) -> None:
    with pytest.raises(InvalidConfig, match=reason):
        broker_definition(name).parse(text)


@pytest.mark.parametrize(
    ("name", "text", "reason"),
    [
        ("leader.replication.throttled.replicas", "0-1", "a list of PARTITION:BROKER"),
        ("flush.ms", "-1", "a whole number from 0"),
        ("preallocate", "yes", "true or false"),
        ("num.io.threads", "8", "is not a setting of a topic"),
        ("log.flush.interval.ms", "8", "a topic's is called flush.ms"),
        ("segment.jitter", "8", "Did you mean segment.jitter.ms"),
    ],
)
def test_topics_settings_that_are_refused(name: str, text: str, reason: str) -> None:
    with pytest.raises(InvalidConfig, match=reason):
        topic_definition(name).parse(text)


@pytest.mark.parametrize(
    ("name", "text", "value", "warning"),
    [
        ("message.max.bytes", "104857600", 64 << 20, "= 104857600 counts as 67108864"),
        ("unclean.leader.election.enable", "true", False, "= true counts as false: a replica"),
        ("log.retention.bytes", "-2", -1, "counts as -1"),
        ("group.min.session.timeout.ms", "0", 1, "counts as 1"),
        ("log.cleaner.threads", "100", 64, "counts as 64"),
        ("metric.reporters", "org.x.Reporter", None, "no effect in quorate: Java classes"),
        ("sasl.oauthbearer.client.credentials.client.secret", "sesame", None, "has no effect"),
    ],
)
def test_values_that_do_less_here_are_taken_with_a_warning(name, text, value, warning) -> None:
    settings = load_settings(FILE, flags={name: text})
    assert (settings.values.get(name), settings.static[name]) == (value, text)
    (said,) = settings.warnings
    assert said.startswith(name) and warning in said and "sesame" not in said


def test_an_empty_cleanup_policy_keeps_all_records() -> None:
    file = "process.roles=broker\nnode.id=1\nlog.dirs=/data\nlog.cleanup.policy=\n"
    file += "listeners=PLAINTEXT://127.0.0.1:1\n"
    layers = BrokerLayers(static=load_settings(file, file_name="server.properties").static)
    for own in ({}, {"remote.storage.enable": "true"}):
        config = topic_config(own, layers)
        assert (config.deletes, config.compacts) == (False, False)


def test_a_refused_password_is_not_repeated() -> None:
    secrets = [d for d in inert_configs() if d.type is ConfigType.PASSWORD]
    assert "delegation.token.secret.key" in {d.name for d in secrets}
    for secret in secrets:
        with pytest.raises(InvalidConfig) as refused:
            secret.parse("open\0sesame")
        assert "sesame" not in refused.value.message


def test_a_brokers_file_may_have_them_and_keeps_them() -> None:
    text = FILE + 'num.network.threads = 16\nprocess.roles = ["broker", "controller"]\n'
    environment = {"QUORATE_LOG_FLUSH_INTERVAL_MS": "1000"}
    settings = load_settings(text, environment)
    assert settings.static["num.network.threads"] == "16"
    assert settings.static["log.flush.interval.ms"] == "1000"
    assert "num.network.threads" not in settings.values


def test_what_is_wrong_in_a_brokers_file_is_told_of_them_too() -> None:
    text = FILE + 'num.io.threads = 0\nsecurity.providers = "x"\nnum.io.thread = 1\n'
    with pytest.raises(InvalidSettings) as refused:
        load_settings(text, {"QUORATE_LOG_FLUSH_INTERVAL": "1"})
    told = "\n".join(refused.value.problems)
    for part in ("num.io.threads = '0'", "classes of Java", "Did you mean num.io.threads?"):
        assert part in told
    assert "Did you mean QUORATE_LOG_FLUSH_INTERVAL_MS?" in told


def test_protocols_of_listeners_that_there_are_not() -> None:
    (default,) = [row[3] for row in ROWS if row[1] == "listener.security.protocol.map"]
    settings = load_settings(FILE, flags={"listener.security.protocol.map": default})
    assert settings.security_protocols["PLAINTEXT"] == "PLAINTEXT"
    listener = {"listeners": "SSL://127.0.0.1:9092"}
    with pytest.raises(InvalidSettings, match="SSL uses SSL, which needs a certificate"):
        load_settings(FILE, flags={"listener.security.protocol.map": default, **listener})
