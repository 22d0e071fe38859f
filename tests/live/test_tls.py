"""Clients and brokers over TLS: every library, certificates as names, renewal under load."""

import asyncio
import socket
import ssl
from collections.abc import Callable, Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any

import aiokafka
import kafka
import pytest
import trustme
from confluent_kafka import Producer

from raftlog.host.tls_session import TlsSession
from tests.kits.live.clients import Record
from tests.kits.live.clients.confluent_client import ConfluentClient
from tests.kits.live.cluster import running
from tests.kits.live.raw import wait_for_leaders
from tests.kits.live.sasl_broker import SaslBroker, sasl_broker
from tests.kits.live.waiting import wait_for
from tests.kits.node_certificates import issue
from tests.live.tls import AUTHORITY, PATIENCE_S, send, write

pytestmark = pytest.mark.live

TOPIC = "secure"


class Secured:
    """A broker that requires certificates of clients, and the files of one client."""

    def __init__(self, broker: SaslBroker, directory: Path) -> None:
        self.broker = broker
        self.own = directory / "broker.pem"
        self.trusted = directory / "ca.pem"
        self.client = write(
            directory / "client.pem",
            AUTHORITY.issue_cert("client.example", common_name="alice", organization_name="Org"),
        )

    def context(self, client: Path | None) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=str(self.trusted))
        if client is not None:
            context.load_cert_chain(client)
        return context

    def librdkafka(self, client: Path | None) -> dict[str, Any]:
        files = {"ssl.ca.location": str(self.trusted)}
        if client is not None:
            files |= {"ssl.certificate.location": str(client), "ssl.key.location": str(client)}
        return {
            "bootstrap.servers": self.broker.closed,
            "security.protocol": "ssl",
            "log_level": 0,
            **files,
        }


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secured]:
    root = tmp_path_factory.mktemp("tls")
    own = write(root / "broker.pem", AUTHORITY.issue_cert("localhost", "127.0.0.1"))
    AUTHORITY.cert_pem.write_to_path(root / "ca.pem")
    with sasl_broker(
        root,
        "listener.security.protocol.map=CLOSED:SSL,OPEN:PLAINTEXT",
        f"listener.name.closed.ssl.keystore.location={own}",
        f"ssl.truststore.location={root / 'ca.pem'}",
        "ssl.client.auth=required",
    ) as broker:
        yield Secured(broker, root)


def with_librdkafka(secured: Secured, client: Path | None) -> None:
    failures: list[Any] = []
    producer = Producer(secured.librdkafka(client))
    producer.produce(TOPIC, b"x" * 50_000, on_delivery=lambda error, _: failures.append(error))
    assert producer.flush(PATIENCE_S) == 0
    assert failures == [None]


def with_aiokafka(secured: Secured, client: Path | None) -> None:
    async def work() -> None:
        async with aiokafka.AIOKafkaProducer(
            bootstrap_servers=secured.broker.closed,
            security_protocol="SSL",
            ssl_context=secured.context(client),
        ) as producer:
            await producer.send_and_wait(TOPIC, b"x" * 50_000)

    asyncio.run(asyncio.wait_for(work(), PATIENCE_S))


def with_kafka_python(secured: Secured, client: Path | None) -> None:
    producer = kafka.KafkaProducer(
        bootstrap_servers=secured.broker.closed,
        security_protocol="SSL",
        ssl_context=secured.context(client),
    )
    with closing(producer):
        producer.send(TOPIC, b"x" * 50_000).get(PATIENCE_S)


@pytest.mark.parametrize("produce", [with_librdkafka, with_aiokafka, with_kafka_python])
def test_a_client_with_a_certificate_produces(
    secured: Secured, produce: Callable[[Secured, Path | None], None]
) -> None:
    produce(secured, secured.client)


def logged(broker: SaslBroker, connect: Callable[[], object]) -> str:
    """The broker's next line about a connection that it closes."""
    before = len(broker.log.read_text())

    def look() -> str:
        text = broker.log.read_text()[before:].rpartition("\n")[0]
        return "".join([each for each in text.splitlines() if "closing connection" in each])

    connect()
    return wait_for(look, PATIENCE_S, "a line in the log")


def test_what_is_wrong_with_a_certificate_is_in_the_log(secured: Secured, tmp_path: Path) -> None:
    now = datetime.now(UTC)
    last_week, yesterday = now - timedelta(days=7), now - timedelta(days=1)
    old = AUTHORITY.issue_cert("c.example", not_before=last_week, not_after=yesterday)
    expired = write(tmp_path / "expired.pem", old)
    foreign = write(tmp_path / "foreign.pem", trustme.CA().issue_cert("c.example"))
    host, _, port = secured.broker.closed.rpartition(":")

    def connect(client: Path | None) -> None:
        with (
            socket.create_connection((host, int(port)), PATIENCE_S) as sock,
            secured.context(client).wrap_socket(sock, server_hostname=host) as secure,
            pytest.raises(OSError),
        ):
            secure.sendall(b"x")
            assert secure.recv(1), "closed in silence"

    for client, reason in (
        (None, "no certificate"),
        (expired, "certificate has expired"),
        (foreign, "unable to get local issuer"),
    ):
        assert reason in logged(secured.broker, partial(connect, client))


def test_a_connection_ends_when_its_certificate_expires(secured: Secured, tmp_path: Path) -> None:
    end = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=4)
    brief = write(tmp_path / "brief.pem", AUTHORITY.issue_cert("c.example", not_after=end))
    host, _, port = secured.broker.closed.rpartition(":")

    def connect() -> None:
        with (
            socket.create_connection((host, int(port)), PATIENCE_S) as sock,
            secured.context(brief).wrap_socket(sock, server_hostname=host) as secure,
        ):
            assert secure.recv(1) == b""

    assert "certificate has expired: renew it" in logged(secured.broker, connect)
    assert datetime.now(UTC) >= end


def test_the_log_names_a_protocol_that_is_not_that_of_the_port(secured: Secured) -> None:
    context = secured.context(None)
    context.check_hostname = False
    hello = TlsSession(context, server=False)
    hello.shake_hands(b"")
    for address, data, reason in (
        (secured.broker.closed, b"\x00\x00\x00\x10" + bytes(16), "security.protocol=SSL"),
        (secured.broker.open, hello.take_output(), "security.protocol to PLAINTEXT"),
    ):
        assert reason in logged(secured.broker, partial(send, address, data))


def test_certificates_are_renewed_without_a_failed_request(secured: Secured) -> None:
    """One producer keeps its connection, others connect all the time."""
    failures: list[Any] = []
    steady = Producer(secured.librdkafka(secured.client))

    def produce(producer: Producer) -> None:
        for _ in range(100):
            producer.produce(TOPIC, b"x", on_delivery=lambda error, _: failures.append(error))
        assert producer.flush(PATIENCE_S) == 0

    def serial() -> int:
        host, _, port = secured.broker.closed.rpartition(":")
        context = secured.context(secured.client)
        with (
            socket.create_connection((host, int(port)), PATIENCE_S) as sock,
            context.wrap_socket(sock, server_hostname=host) as secure,
        ):
            return hash(secure.getpeercert(binary_form=True))

    def renewed(former: int) -> bool:
        produce(steady)
        produce(Producer(secured.librdkafka(secured.client)))
        return serial() != former

    former = serial()
    secured.own.write_text("-----BEGIN nothing")  # a broken file changes nothing
    wait_for(
        lambda: "stays in use" in secured.broker.log.read_text(), PATIENCE_S, "a line about it"
    )
    assert not renewed(former)
    write(secured.own, AUTHORITY.issue_cert("localhost", "127.0.0.1"))
    wait_for(partial(renewed, former), PATIENCE_S, "the new certificate")
    assert set(failures) == {None}


def test_brokers_encrypt_and_prove_who_they_are(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    own = write(tmp_path / "node.pem", issue(AUTHORITY, 1, 2, 3))
    AUTHORITY.cert_pem.write_to_path(tmp_path / "ca.pem")
    monkeypatch.setenv("QUORATE_SECURITY_INTER_BROKER_PROTOCOL", "SSL")
    monkeypatch.setenv("QUORATE_SSL_KEYSTORE_LOCATION", str(own))
    monkeypatch.setenv("QUORATE_SSL_TRUSTSTORE_LOCATION", str(tmp_path / "ca.pem"))
    with running(tmp_path / "cluster") as cluster:
        client = ConfluentClient(cluster.bootstrap)
        client.create_topic("replicated")
        wait_for_leaders(cluster, "replicated")
        records = [Record(bytes([n]) * 100_000) for n in range(50)]
        client.produce("replicated", records)
        follower = next(each for each in cluster.brokers if each != cluster.controller())
        cluster.terminate(follower)
        other = write(tmp_path / "other.pem", issue(AUTHORITY, 7))
        cluster.start(follower, {"QUORATE_SSL_KEYSTORE_LOCATION": str(other)})
        wait_for(
            lambda: any(f"URI quorate:node:{follower}" in text for _, text in cluster.logs()),
            PATIENCE_S,
            "the others to refuse it",
        )
        cluster.kill(follower)
        cluster.start(follower)
        cluster.wait_ready()
        found = client.consume("replicated", len(records))
        assert [each.record.value for each in found] == [each.value for each in records]
