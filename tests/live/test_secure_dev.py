"""`quorate dev --secure`: its users may do what they should, and commands say what is wrong."""

import asyncio
import json
import ssl
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import pytest
from aiokafka import AIOKafkaProducer
from confluent_kafka import Consumer, KafkaError, Message, Producer

from partitions.clients.tools.client_settings.client_files import read_client_file
from tests.kits.live.cluster import Cluster, running
from tests.kits.live.command import Result, command
from tests.kits.live.waiting import wait_for
from tests.kits.soak import first

pytestmark = pytest.mark.live

PATIENCE_S: Final = 20.0


@pytest.fixture(scope="module")
def secure(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(tmp_path_factory.mktemp("secure"), secure=True) as cluster:
        yield cluster


def settings_of(cluster: Cluster, user: str) -> dict[str, str]:
    return read_client_file(Path(cluster.client_configs[user])).settings


def quorate(cluster: Cluster, *arguments: str, user: str = "admin") -> Result:
    """A command with the user's settings file."""
    config = cluster.client_configs[user]
    return command(cluster.bootstrap, *arguments, QUORATE_CLIENT_CONFIG=config)


def produce(cluster: Cluster, topic: str) -> int | None:
    """The error code of one record of alice; None if it was written."""
    outcomes: list[KafkaError | None] = []

    def done(error: KafkaError | None, _: Message) -> None:
        outcomes.append(error)

    settings: dict[str, Any] = settings_of(cluster, "alice")
    producer = Producer(settings)
    producer.produce(topic, b"x", on_delivery=done)
    producer.flush(PATIENCE_S)
    (error,) = outcomes
    return None if error is None else error.code()


def test_alice_uses_her_topics_and_no_others(secure: Cluster) -> None:
    for topic in ("alice-orders", "bills"):
        assert quorate(secure, "topic", "create", topic).code == 0
    assert produce(secure, "alice-orders") is None
    assert produce(secure, "bills") == KafkaError.TOPIC_AUTHORIZATION_FAILED
    settings: dict[str, Any] = settings_of(secure, "alice")
    group = {"group.id": "alice-group", "auto.offset.reset": "earliest"}
    consumer = Consumer({"bootstrap.servers": secure.bootstrap, **group, **settings})
    consumer.subscribe(["alice-orders"])
    message = consumer.poll(PATIENCE_S)
    assert message is not None and message.value() == b"x"
    consumer.close()


def test_reading_without_a_group_needs_only_read_on_the_topic(
    secure: Cluster, tmp_path: Path
) -> None:
    (tmp_path / "lines").write_text("1\n" * 20_000)
    for words in (
        ("topic", "create", "shared"),
        ("produce", "shared", "--file", str(tmp_path / "lines")),
        ("acl", "create", "alice", "--consume", "shared"),
    ):
        assert quorate(secure, *words).code == 0

    def read(*words: str) -> Result:
        return quorate(secure, *words, user="alice")

    wait_for(lambda: read("consume", "shared", "--last", "1").out == "1\n", 60, "the rule")
    # This one waits, so the refusal of the group's coordinator arrives before the end.
    waited = read("consume", "shared", "--offset", "latest", "--timeout-ms", "1500")
    assert (waited.code, waited.err) == (0, "0 records\n")
    assert read("sql", "select count(*) from shared", "-o", "csv").out.split()[-1:] == ["20000"]
    member = read("consume", "shared", "--group", "others", "--until-end")
    assert member.code == 1 and "GROUP_AUTHORIZATION_FAILED" in member.err


def test_the_settings_for_aiokafka(secure: Cluster) -> None:
    settings = settings_of(secure, "alice")

    async def send() -> None:
        async with AIOKafkaProducer(
            bootstrap_servers=secure.bootstrap,
            security_protocol="SASL_SSL",
            ssl_context=ssl.create_default_context(cafile=settings["ssl.ca.location"]),
            sasl_mechanism="SCRAM-SHA-256",
            sasl_plain_username="alice",
            sasl_plain_password=settings["sasl.password"],
        ) as producer:
            await producer.send_and_wait("alice-async", b"x")

    asyncio.run(asyncio.wait_for(send(), PATIENCE_S))


@pytest.mark.guard
def test_records_of_a_hidden_topic_and_of_a_missing_one(secure: Cluster, tmp_path: Path) -> None:
    (tmp_path / "lines").write_text("1\n")
    send = ("produce", "--file", str(tmp_path / "lines"), "-k", "ann")
    for words in (send, ("consume", "--until-end")):
        for user, kind in (("alice", "denied"), ("admin", "not_found")):
            result = quorate(secure, *words, "keyed", "-o", "json", user=user)
            assert json.loads(result.err.splitlines()[-1])["error_kind"] == kind, result
    assert quorate(secure, "topic", "create", "keyed").code == 0
    assert quorate(secure, *send, "keyed").code == 0
    assert json.loads(quorate(secure, "consume", "keyed", "-e", "-o", "json").out)["key"] == "ann"


def test_commands_with_their_own_connections(secure: Cluster) -> None:
    status = quorate(secure, "cluster", "status", "-o", "json")
    assert (status.code, json.loads(status.out)["healthy"]) == (0, True), status
    for arguments in (("quota", "list"), ("txn", "list"), ("log", "dirs"), ("cluster", "quorum")):
        result = quorate(secure, *arguments)
        assert result.code == 0, result
    denied = quorate(secure, "quota", "list", user="alice")
    assert (denied.code, "AUTHORIZATION_FAILED" in denied.err) == (1, True), denied


@pytest.mark.parametrize("command", first(1, [("topic", "list"), ("quota", "list")]), ids=" ".join)
@pytest.mark.parametrize(
    ("setting", "advice"),
    [
        ("sasl.password=wrong", "check sasl.username and sasl.password"),
        ("sasl.mechanism=PLAIN", "set sasl.mechanism to SCRAM-SHA-256"),
        ("ssl.ca.location=", "set ssl.ca.location"),
        ("security.protocol=PLAINTEXT", "set security.protocol"),
        ("security.protocol=SSL", "set security.protocol to SASL_SSL"),
        ("security.protocol=SASL_PLAINTEXT", "set security.protocol to SASL_SSL"),
    ],
)
def test_wrong_settings_and_what_to_do(
    secure: Cluster, command: tuple[str, ...], setting: str, advice: str
) -> None:
    result = quorate(secure, *command, "-X", setting)
    assert (result.code, advice in result.err) == (1, True), result
    assert len([line for line in result.err.splitlines() if "waiting for" not in line]) == 1
