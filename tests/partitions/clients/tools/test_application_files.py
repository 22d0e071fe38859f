"""A Java application's client file works with the commands' clients, and harms nobody."""

import socket
import ssl
import threading
from contextlib import suppress
from functools import partial

import pytest
import trustme
from confluent_kafka import Consumer, KafkaException

from partitions.clients.tools.admin import connecting
from partitions.clients.tools.client_settings import java_clients
from partitions.clients.tools.client_settings.client_files import is_known, read_client_file
from partitions.clients.tools.destination import typed_settings
from partitions.clients.tools.librdkafka import clients, roles
from partitions.clients.tools.target import Target
from raftlog.addresses import Address

JAVA = "org.apache.kafka.clients.consumer."
STRATEGY = "partition.assignment.strategy"


@pytest.fixture
def settings_of(tmp_path):
    def read(text):
        (tmp_path / "app.properties").write_text(text.replace(" ", "\n"))
        return read_client_file(tmp_path / "app.properties").settings

    return read


@pytest.fixture(autouse=True)
def unchecked(monkeypatch):
    monkeypatch.setattr(clients, "reach", lambda target: None)


def create_both(settings):
    """The clients have no address, so they connect to nothing."""
    target = Target((), 1, tuple(settings.items()))
    clients.producer(target, **{"message.timeout.ms": 60_000})
    clients.consumer(target, **{"group.id": "g"}).close()


@pytest.mark.parametrize(
    ("classes", "strategy"),
    [
        (["CooperativeSticky"], "cooperative-sticky"),
        (["RoundRobin", "Range"], "roundrobin,range"),
        (["Range", "CooperativeSticky"], "range"),
        (["Sticky", "CooperativeSticky"], "cooperative-sticky"),
        (["Sticky"], None),
    ],
)
def test_assignors(settings_of, classes, strategy):
    found = settings_of(f"{STRATEGY}={','.join(f'{JAVA}{each}Assignor' for each in classes)}")
    assert found.get(STRATEGY) == strategy
    create_both(found)


@pytest.mark.parametrize("value", [0, 2**31 - 1, 2**63 - 1])
def test_the_ends_of_javas_ranges_are_accepted(settings_of, value):
    for name in java_clients.RANGES:
        create_both(settings_of(f"{name}={value}"))


@pytest.mark.parametrize(
    "text",
    [
        "connections.max.idle.ms=-1",
        "reconnect.backoff.ms=5000",
        "max.poll.interval.ms=10000",
        "fetch.max.bytes=50000 max.request.size=20000000",
        "linger.ms=2147483647 delivery.timeout.ms=2147483647",
        f"group.protocol=CONSUMER session.timeout.ms=9000 {STRATEGY}={JAVA}RangeAssignor",
    ],
)
def test_javas_combinations_are_accepted(settings_of, text):
    create_both(settings_of(text))


def test_the_size_of_requests_only_raises_the_limit_of_a_record(settings_of):
    def given(*texts):
        merged = [each for text in texts for each in settings_of(text).items()]
        return clients.settings(Target((), 1, tuple(merged)), **{"batch.size": 3_000_000})

    texts = ["5000000", "1024", "5000000 message.max.bytes=2000", "@size@"]
    found = [given(f"max.request.size={each}").get("message.max.bytes") for each in texts]
    assert found == [5000000, None, "2000", None]
    of_two_files = given("message.max.bytes=9000000", "max.request.size=1048576")
    assert (of_two_files["message.max.bytes"], of_two_files["batch.size"]) == ("9000000", 3_000_000)
    sizes = ["", "batch.size=4000000", "batch.size=16384"]
    found = [int(given(f"max.request.size=5000000 {each}")["batch.size"]) for each in sizes]
    assert found == [1_000_000, 1_000_000, 16384]


def test_no_setting_of_the_other_kind_of_client_stops_one():
    assert all(map(is_known, roles.OF_CONSUMERS | roles.OF_PRODUCERS))
    clients.producer(Target((), 1, tuple((name, "?") for name in roles.OF_CONSUMERS)))
    target = Target((), 1, tuple((name, "?") for name in roles.OF_PRODUCERS))
    clients.consumer(target, **{"group.id": "g"}).close()


def test_a_typed_setting_is_left_out_of_range():
    typed = [("group.instance.id", "mine"), ("max.poll.interval.ms", "2147483647")]
    assert typed_settings(typed).settings == dict(typed)
    with pytest.raises(KafkaException, match="outside allowed range"):
        Consumer(dict(typed) | {"group.id": "g"})


def handshake_succeeds(certificate, connect):
    """Return whether a client that `connect` creates for an address accepts the certificate."""
    context, accepted = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), []
    certificate.configure_cert(context)

    def serve():
        with listener.accept()[0] as plain, suppress(OSError):
            plain.settimeout(60)
            with context.wrap_socket(plain, server_side=True) as secure:
                accepted.append(secure.recv(1))

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        server = threading.Thread(target=serve)
        server.start()
        client = connect(Address(*listener.getsockname()))
        server.join()
        del client
    return any(accepted)


def own_client(target):
    with connecting.connected(target) as client, suppress(connecting.ClientError):
        connecting.complete(client.brokers())


@pytest.mark.parametrize("create", [own_client, clients.producer], ids=["own", "librdkafka"])
def test_a_trust_store_needs_only_the_issuing_ca(create):
    root = trustme.CA()
    issuing, other = root.create_child_ca(), root.create_child_ca()

    def connect(trusted, address):
        pem = trusted.cert_pem.bytes().decode()
        return create(Target((address,), 2, (("security.protocol", "SSL"), ("ssl.ca.pem", pem))))

    certificate = issuing.issue_cert("127.0.0.1")
    found = [handshake_succeeds(certificate, partial(connect, x)) for x in (issuing, root, other)]
    assert found == [True, True, False]
    assert not handshake_succeeds(issuing.issue_cert("other.invalid"), partial(connect, issuing))
