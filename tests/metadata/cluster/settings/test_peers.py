"""Which ports of a broker may be open."""

import pytest

from metadata.cluster.settings import consistency
from metadata.cluster.settings.loading import InvalidSettings, load_settings
from tests.kits.mutants import caught

LEAST = {"node.id": "1", "log.dirs": "/data"}
FILES = {"ssl.keystore.location": "own.pem", "ssl.truststore.location": "ca.pem"}
SECRET = {"peer.secret": "of-the-brokers-only"}


@pytest.mark.parametrize(
    "login",
    [
        {"listeners": "SASL_PLAINTEXT://127.0.0.1:9092"},
        {"listeners": "PLAINTEXT://127.0.0.1:9092,SASL_SSL://127.0.0.1:9094"},
        {"listeners": "SSL://127.0.0.1:9092", "ssl.client.auth": "required"},
    ],
)
def test_logins_need_protected_peers_also_on_loopback(login):
    given = LEAST | FILES | login
    with pytest.raises(InvalidSettings, match="any user of this machine could join"):
        load_settings(flags=given)
    for cure in (SECRET, {"security.inter.broker.protocol": "SSL"}, {"unsafe.open.peers": "true"}):
        load_settings(flags=given | cure)


@pytest.mark.parametrize("protocol", ["PLAINTEXT", "SSL"])
def test_without_logins_loopback_is_enough(protocol):
    settings = load_settings(flags=LEAST | FILES | {"listeners": f"{protocol}://127.0.0.1:9092"})
    assert not settings.warnings


@pytest.mark.parametrize(
    "port, cure",
    [
        ("store.listener", {"store.listener": "127.0.0.1:7001"}),
        ("store.listener", {"store.secret": "word"}),
        ("store.listener", {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,STORE:SSL"}),
        ("store.listener", {"unsafe.open.store": "true"}),
        ("store.etcd.listener", {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,ETCD:SSL"}),
        ("store.etcd.listener", {"unsafe.open.store": "true"}),
    ],
)
def test_a_store_on_a_network_needs_protection_or_a_choice(port, cure):
    given = LEAST | FILES | SECRET | {port: "0.0.0.0:7001"}
    with pytest.raises(InvalidSettings, match=f"{port}: whoever reaches it"):
        load_settings(flags=given)
    load_settings(flags=given | cure)


@pytest.mark.guard
def test_mutants_leave_a_port_open():
    with caught(consistency._peer_security, "demands_login(values)", "False"):
        test_logins_need_protected_peers_also_on_loopback({"listeners": "SASL_SSL://127.0.0.1:9"})
    for port, right in ("store.listener", "is_protected"), ("store.etcd.listener", "tls"):
        with caught(consistency._store_security, f"{right} or may_be_open", "True"):
            test_a_store_on_a_network_needs_protection_or_a_choice(port, {})
