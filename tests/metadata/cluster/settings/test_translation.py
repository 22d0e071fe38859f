"""The settings of Kafka's brokers, as their users write them."""

import pytest

from metadata.cluster.settings import InvalidSettings, load_settings
from metadata.cluster.settings.environment import is_injected, unused_variables
from metadata.cluster.settings.kafka import translate
from metadata.cluster.settings.kafka.variables import read_variables

COMBINED = {
    "process.roles": "broker,controller",
    "node.id": "2",
    "log.dirs": "/data",
    "listeners": "INSIDE://:19092,CONTROLLER://:9093,OUTSIDE://0.0.0.0:9092",
    "advertised.listeners": "INSIDE://two:19092,OUTSIDE://localhost:39092",
    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT",
    "controller.listener.names": "CONTROLLER",
    "inter.broker.listener.name": "INSIDE",
    "controller.quorum.voters": "1@one:9093,2@two:9093,3@three:9093",
}
PROTOCOLS = "listener.security.protocol.map"
SECRET = {"peer.secret": "word"}


def loaded(more=(), overrides=()):
    found = translate(COMBINED | dict(more), host="here", overrides=dict(overrides))
    assert not found.refused
    return load_settings(flags=found.settings | dict(overrides)), found


def between(controller, brokers):
    return {PROTOCOLS: f"CONTROLLER:{controller},INSIDE:{brokers},OUTSIDE:PLAINTEXT"}


def test_the_listener_of_the_controller_becomes_the_peer_listener():
    settings, found = loaded()
    assert [each.name for each in settings.listeners] == ["INSIDE", "OUTSIDE"]
    assert settings.peer_listener.address == ":9093"
    assert settings.peer_advertised_listener.address == "two:9093"
    assert not found.ignored
    assert "whoever reaches port 9093" in found.warnings()[0]


@pytest.mark.parametrize(
    "protocol, more",
    [
        ("SASL_PLAINTEXT", {}),
        ("SSL", {"ssl.client.auth": "required"}),
        ("SSL", {"listener.name.outside.ssl.client.auth": "required"}),
    ],
)
def test_peers_are_not_opened_where_clients_log_in(protocol, more):
    protocols = {PROTOCOLS: f"CONTROLLER:PLAINTEXT,INSIDE:PLAINTEXT,OUTSIDE:{protocol}"}
    assert "unsafe.open.peers" not in translate(COMBINED | protocols | more).settings


def test_a_secret_closes_the_peer_port():
    settings, found = loaded(overrides=SECRET)
    assert not settings.switch("unsafe.open.peers") and not found.warnings()


@pytest.mark.parametrize("advertised", ["", "INSIDE://:19092,CONTROLLER://:9093"])
def test_a_listener_without_a_host_advertises_the_machine(advertised):
    settings, _ = loaded({"advertised.listeners": advertised})
    assert [each.address for each in settings.advertised_listeners] == ["here:19092", "here:9092"]


def test_a_broker_that_is_no_controller_gets_a_peer_listener():
    listeners = "INSIDE://:19092,OUTSIDE://:9192"
    settings, _ = loaded({"node.id": "4", "process.roles": "broker", "listeners": listeners})
    assert settings.peer_advertised_listener.address == "two:9193"


@pytest.mark.parametrize("protocols", [("SSL", "PLAINTEXT"), ("PLAINTEXT", "SSL")])
def test_what_kafka_encrypts_stays_encrypted(protocols):
    stores = {
        "ssl.keystore.location": "all.pem",
        "listener.name.controller.ssl.truststore.location": "ca.pem",
    }
    settings, _ = loaded(between(*protocols) | stores)
    assert settings.text("security.inter.broker.protocol") == "SSL"
    assert settings.of_listener("PEER", "ssl.truststore.location") == "ca.pem"


@pytest.mark.parametrize("own", ["peer.listener", "controller.quorum.voters"])
def test_also_without_a_listener_of_the_controller(own):
    given = {"listeners": "SSL://:9093", "inter.broker.listener.name": "SSL"}
    found = translate(given, overrides={own: "given"})
    assert found.settings["security.inter.broker.protocol"] == "SSL"


@pytest.mark.parametrize(
    "protocols", [("SASL_PLAINTEXT", "PLAINTEXT"), ("PLAINTEXT", "SASL_PLAINTEXT")]
)
def test_authentication_between_brokers_needs_a_secret_or_a_closed_port(protocols):
    assert "peer.secret" in translate(COMBINED | between(*protocols)).refused[PROTOCOLS]
    assert not loaded(between(*protocols), SECRET)[0].switch("unsafe.open.peers")
    alone = translate(COMBINED | between(*protocols) | {"controller.quorum.voters": "2@two:9093"})
    assert not alone.refused
    assert alone.settings["peer.listener"] == "127.0.0.1:9093"
    assert alone.settings["controller.quorum.voters"] == "2@127.0.0.1:9093"


@pytest.mark.parametrize(
    "name, text",
    [
        ("authorizer.class.name", "io.example.Authorizer"),
        ("principal.builder.class", "io.example.Builder"),
        ("create.topic.policy.class.name", "io.example.Policy"),
        ("delegation.token.secret.key", "hidden-word"),
        ("sasl.enabled.mechanisms", "PLAIN,AWS_MSK_IAM"),
        ("listener.name.outside.plain.sasl.server.callback.handler.class", "io.example.Handler"),
        ("ssl.client.authentication", "required"),
        ("security.protocol", "SASL_SSL"),
        ("client.passwords", "hidden-word"),
        ("security.inter.broker.protocol", "SLL"),
        ("process.roles", "controller"),
    ],
)
def test_what_cannot_be_honoured_is_refused(name, text):
    found = translate(COMBINED | {name: text})
    assert name in found.refused
    assert "hidden-word" not in "".join(found.problems())


def test_the_keys_of_a_plug_in_for_tiered_storage_point_to_ours():
    name = "rsm.config.storage.aws.secret.access.key"
    assert "remote.log.storage.*" in translate(COMBINED | {name: "word"}).refused[name]


def test_the_rest_is_named_in_one_warning():
    rest = {
        "num.network.threads": "8",
        "zookeeper.connect": "zookeeper:2181",
        "zookeeper.ssl.client.enable": "true",
        "metric.reporters": "io.example.Reporter",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "log.retention.hours": "1",
        "cleanup.policy": "compact",
        "log4j.logger.kafka.authorizer.logger": "DEBUG",
        "security.protocol": "PLAINTEXT",
        "ssl.client.authentication": "none",
    }
    settings, found = loaded(rest | {"log.retention.ms": "5000"}, SECRET)
    assert found.warnings() == [f"without effect in quorate: {', '.join(sorted(rest))}"]
    assert settings.integer("log.retention.ms") == 5000


@pytest.mark.parametrize(
    "name, text", [("num.partitions", "abc"), ("listeners", "9092"), ("log.dirs", "/a,/b")]
)
def test_a_mistake_is_reported(name, text):
    with pytest.raises(InvalidSettings, match=name):
        loaded({name: text})


def test_lists_may_have_spaces_and_a_last_comma():
    lists = {name: text.replace(",", ", ") + "," for name, text in COMBINED.items() if "," in text}
    assert loaded(lists)[1] == loaded()[1]


@pytest.mark.parametrize("host", ["", "0.0.0.0", "[::]"])
def test_the_only_voter_needs_no_host(host):
    settings, _ = loaded({"controller.quorum.voters": f"2@{host}:9093"})
    assert settings.voters[0][:3] == (2, "127.0.0.1", 9093)


def test_an_id_that_kafka_would_generate_is_left_to_the_caller():
    found = translate({"broker.id": "-1"})
    assert (found.settings, found.ignored) == ({}, ["broker.id"])


def of_an_image(**variables):
    return read_variables(variables, {}, "here", str, {}).translation


def test_images_know_the_listener_of_the_controller_by_its_name():
    found = of_an_image(KAFKA_CFG_LISTENERS="PLAINTEXT://:9092,CONTROLLER://:9093")
    assert found.settings["listeners"] == "PLAINTEXT://:9092"
    assert found.settings["peer.listener"] == ":9093"


def test_only_options_of_java_that_protect_something_are_refused():
    assert of_an_image(KAFKA_OPTS="-Djava.security.egd=file:/dev/./urandom").ignored == ["opts"]
    assert "opts" in of_an_image(KAFKA_OPTS="-Djava.security.properties=/strict").refused


def test_large_requests_get_space():
    settings, _ = loaded({"socket.request.max.bytes": "500000000"})
    assert settings.integer("queued.max.request.bytes") == 1_000_000_000


@pytest.mark.parametrize("service", ["QUORATE", "QUORATE_HEADLESS", "QUORATE_LOG_DIRS", "KAFKA"])
def test_the_variables_of_services_are_ignored(service):
    link = "tcp://10.0.0.1:9092"
    injected = {
        "SERVICE_HOST": "10.0.0.1",
        "SERVICE_PORT": "9092",
        "SERVICE_PORT_TCP_CLIENTS": "9092",
        "PORT": link,
        "PORT_9092_TCP": link,
        "PORT_9092_TCP_PROTO": "tcp",
        "PORT_9092_TCP_PORT": "9092",
        "PORT_53_UDP_ADDR": "10.0.0.1",
    }
    environment = {f"{service}_{name}": text for name, text in injected.items()}
    load_settings(None, environment, {"node.id": "1", "log.dirs": "/data"})
    assert not unused_variables(environment)


def test_a_port_that_a_user_sets_is_still_a_mistake():
    assert not is_injected("QUORATE_PORT", "9092")
    assert not is_injected("QUORATE_SASL_KERBEROS_SERVICE_NAME", "kafka")
