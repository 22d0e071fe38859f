"""What the isolation refuses. The checks are called by themselves, so nothing is sent anywhere."""

import socket
import subprocess
import sys

import pytest

from tests.kits import isolation
from tests.kits.isolation import RULES, sitecustomize


@pytest.mark.parametrize("name", ["kafka1", "broker.example.com.", b"kafka1"])
def test_a_foreign_name_is_unknown_and_noted(name):
    with pytest.raises(socket.gaierror):
        sys.audit("socket.getaddrinfo", name, 1, 0, 0, 0)
    (attempt,) = isolation.refused()
    assert "looked up the name" in attempt


def test_a_name_that_cannot_exist_is_only_unknown():
    with pytest.raises(socket.gaierror):
        sys.audit("socket.gethostbyname", "nobody.invalid")
    assert isolation.refused() == []


@pytest.mark.parametrize("name", [None, "localhost", "127.0.0.2", "::1", socket.gethostname()])
def test_the_names_of_this_machine_are_looked_up(name):
    sys.audit("socket.getaddrinfo", name, 1, 0, 0, 0)
    assert isolation.refused() == []


@pytest.mark.parametrize(
    "address",
    [("127.0.0.1", 9092), ("localhost", 8081), ("::ffff:127.0.0.1", 7001), ("192.0.2.1", 20000)],
    ids=str,
)
def test_a_default_port_or_another_machine_is_refused_and_noted(address):
    with pytest.raises(ConnectionRefusedError):
        sys.audit("socket.connect", None, address)
    (attempt,) = isolation.refused()
    assert attempt.endswith(f"tried to reach {address[0]}:{address[1]}")


def test_a_link_that_a_test_has_made_is_its_own(monkeypatch):
    network, mask = (int.from_bytes(x, sys.byteorder) for x in (b"\xc0\0\2\0", b"\xff\xff\xff\0"))
    monkeypatch.setattr(sitecustomize, "routes", lambda: [("made-by-a-test", network, mask)])
    RULES.check_address("192.0.2.1", 9092)
    with pytest.raises(ConnectionRefusedError):
        RULES.check_address("198.51.100.1", 20000)
    assert len(isolation.refused()) == 1


CHILD = """
import sys
from partitions.clients.tools import destination
print(destination.KAFKA_PORT, destination.META_PORT, flush=True)
sys.audit("socket.getaddrinfo", "kafka1", 1, 0, 0, 0)
"""


def test_a_process_of_a_test_has_the_held_port_for_its_default_and_is_checked():
    done = subprocess.run([sys.executable, "-c", CHILD], capture_output=True, check=False)
    assert done.stdout.split() == [b"%d" % RULES.held_port] * 2 and b"gaierror" in done.stderr
    (attempt,) = isolation.refused()
    assert "'kafka1'" in attempt


def test_the_addresses_of_librdkafka_are_checked(monkeypatch):
    from confluent_kafka import Consumer, Producer
    from confluent_kafka.admin import AdminClient

    monkeypatch.setattr(sitecustomize, "DEFAULT_PORTS", {RULES.held_port})
    for client in (Producer, Consumer, AdminClient):
        with pytest.raises(ConnectionRefusedError):
            client({"bootstrap.servers": f"127.0.0.1:{RULES.held_port}"})
        assert len(isolation.refused()) == 1
