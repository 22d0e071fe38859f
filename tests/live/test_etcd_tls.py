"""The store of a broker over TLS, for clients with certificates."""

import json
import ssl
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPSConnection
from pathlib import Path
from subprocess import CalledProcessError
from typing import Any

import pytest

import metadata.blocking
from raftlog import free_ports
from tests.kits.live.sasl_broker import sasl_broker
from tests.kits.live.waiting import wait_for
from tests.kits.store.etcd_commands import run
from tests.live.tls import AUTHORITY, send, write

pytestmark = pytest.mark.live

HOST = "127.0.0.1"
PATIENCE_S = 30.0


class Port:
    """The port of a broker that requires certificates, and the files of its clients."""

    def __init__(self, directory: Path) -> None:
        self.port, self.own_port = free_ports.pick(2)
        self.log = directory / "broker.log"
        self.own, self.trusted = directory / "own.pem", directory / "ca.pem"
        self.client = write(directory / "client.pem", AUTHORITY.issue_cert("client.example"))
        AUTHORITY.cert_pem.write_to_path(self.trusted)
        self.renew()

    @property
    def url(self) -> str:
        return f"https://{HOST}:{self.port}"

    def renew(self) -> None:
        """Give the broker a new certificate."""
        write(self.own, AUTHORITY.issue_cert(HOST))

    def etcdctl(self, *arguments: str, certificate: bool = True) -> str:
        files = ["--cacert", self.trusted]
        if certificate:
            files += ["--cert", self.client, "--key", self.client]
        return run("etcdctl", "--endpoints", self.url, *files, *arguments)

    def connect(self, *protocols: str) -> HTTPSConnection:
        """A connection that offers these protocols with ALPN."""
        context = ssl.create_default_context(cafile=str(self.trusted))
        context.load_cert_chain(self.client)
        context.set_alpn_protocols(protocols)
        connection = HTTPSConnection(HOST, self.port, timeout=PATIENCE_S, context=context)
        connection.connect()
        return connection

    def wait_logged(self, text: str) -> None:
        wait_for(lambda: text in self.log.read_text(), PATIENCE_S, f"{text!r} in the log")


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Port]:
    root = tmp_path_factory.mktemp("etcd")
    port = Port(root)
    with sasl_broker(
        root,
        f"store.etcd.listener={HOST}:{port.port}",
        "listener.security.protocol.map=CLOSED:PLAINTEXT,OPEN:PLAINTEXT,ETCD:SSL,STORE:SSL",
        f"store.listener={HOST}:{port.own_port}",
        f"listener.name.store.ssl.keystore.location={port.own}",
        f"listener.name.etcd.ssl.keystore.location={port.own}",
        f"listener.name.etcd.ssl.truststore.location={port.trusted}",
        "listener.name.etcd.ssl.client.auth=required",
    ):
        yield port


def read(connection: HTTPSConnection) -> Any:
    """The key `a` in JSON."""
    connection.request("POST", "/v3/kv/range", json.dumps({"key": "YQ=="}))
    return json.load(connection.getresponse())["kvs"][0]["value"]


def test_clients_with_a_certificate_use_grpc_and_json(etcd: Port) -> None:
    assert etcd.etcdctl("put", "a", "1") == "OK\n"
    assert f", {etcd.url}, " in etcd.etcdctl("member", "list")
    assert "is healthy" in etcd.etcdctl("endpoint", "health", "--cluster")
    for protocol in ("h2", "http/1.1"):
        with closing(etcd.connect(protocol)) as connection:
            assert connection.sock.selected_alpn_protocol() == protocol
    with closing(etcd.connect("http/1.1")) as connection:
        assert read(connection) == "MQ=="


def test_the_stores_own_port_has_tls_too(etcd: Port) -> None:
    address, tls = f"{HOST}:{etcd.own_port}", metadata.Tls(trusted_ca_file=etcd.trusted)
    with metadata.blocking.connect(address, tls=tls, timeout=PATIENCE_S) as store:
        store.put("b", "2")
    assert etcd.etcdctl("get", "b") == "b\n2\n"


def test_others_are_refused_and_the_log_says_why(etcd: Port) -> None:
    with pytest.raises(CalledProcessError):
        etcd.etcdctl("get", "a", "--command-timeout", "2s", certificate=False)
    etcd.wait_logged("it has sent no certificate")
    assert send(f"{HOST}:{etcd.port}", b"GET /health HTTP/1.1\r\n\r\n") == b""
    etcd.wait_logged("this port needs TLS: use https://")


def test_tls_alone_on_a_network_admits_only_clients_with_a_certificate(tmp_path: Path) -> None:
    port = Port(tmp_path)
    with sasl_broker(
        tmp_path,
        f"store.etcd.listener=0.0.0.0:{port.port}",
        f"store.listener=0.0.0.0:{port.own_port}",
        "listener.security.protocol.map=CLOSED:PLAINTEXT,OPEN:PLAINTEXT,ETCD:SSL,STORE:SSL",
        f"ssl.keystore.location={port.own}",
        f"ssl.truststore.location={port.trusted}",
    ):
        port.wait_logged("clients without a certificate are refused")
        assert port.etcdctl("put", "a", "1") == "OK\n"
        with pytest.raises(CalledProcessError):
            port.etcdctl("del", "a", certificate=False)
        address = f"{HOST}:{port.own_port}"
        bare = metadata.Tls(trusted_ca_file=port.trusted)
        own = metadata.Tls(trusted_ca_file=port.trusted, cert_file=port.client)
        with metadata.blocking.connect(address, tls=bare, timeout=PATIENCE_S) as store:
            with pytest.raises(metadata.PermissionDenied, match=r"unsafe\.open\.store"):
                store.delete("a")
            with metadata.blocking.connect(address, tls=own, timeout=PATIENCE_S) as certified:
                certified.add_user("root", "root's")
                certified.grant_role("root", "root")
                certified.enable_auth()
        assert port.etcdctl("get", "a", "--user", "root:root's", certificate=False) == "a\n1\n"


def test_connections_outlive_a_renewed_certificate(etcd: Port) -> None:
    etcd.etcdctl("put", "a", "1")

    def certificate() -> bytes | None:
        with closing(etcd.connect("http/1.1")) as connection:
            found: bytes | None = connection.sock.getpeercert(binary_form=True)
            return found

    with closing(etcd.connect("http/1.1")) as steady:
        assert read(steady) == "MQ=="
        former = certificate()
        etcd.renew()
        wait_for(lambda: certificate() != former, PATIENCE_S, "the new certificate")
        assert read(steady) == "MQ=="
