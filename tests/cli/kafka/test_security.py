"""TLS and logins of the commands' own connections; tests/live has them with real brokers."""

from __future__ import annotations

import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import trustme

from cli.exits import CommandFailed
from cli.kafka.cluster_description import running
from cli.kafka.connection import NoAnswer, attempt
from cli.kafka.security import client_settings
from cli.kafka.security.settings import Login, parse
from cli.shared_options import Address

PATIENCE_S = 20.0
AUTHORITY = trustme.CA()


@contextmanager
def server(serve: Callable[[socket.socket], object]) -> Iterator[Address]:
    """Calls `serve` with one connection, and closes it."""

    def run() -> None:
        connection, _ = listener.accept()
        with connection:
            connection.settimeout(PATIENCE_S)
            serve(connection)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=run)
        thread.start()
        yield Address("localhost", listener.getsockname()[1])
        thread.join(PATIENCE_S)


def why_not(address: Address, **settings: str) -> str:
    """The reason why there is no connection with these settings."""
    given = {name.replace("_", "."): value for name, value in settings.items()}
    with client_settings(tuple(given.items())):
        found = attempt(address, PATIENCE_S, running)
    assert isinstance(found, NoAnswer)
    assert found.refused, found
    return found.reason


@pytest.mark.parametrize("answer", [b"", b"HTTP/1.1 400 Bad Request\r\n\r\n"])
def test_tls_to_a_port_without_it(answer: bytes) -> None:
    def serve(connection: socket.socket) -> None:
        connection.recv(4096)
        connection.sendall(answer)

    with server(serve) as address:
        assert "does not respond in TLS" in why_not(address, security_protocol="SSL")


def tls(leaf: trustme.LeafCert, **more: Any) -> Callable[[socket.socket], None]:
    """A server with this certificate."""
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    leaf.configure_cert(context)
    for name, value in more.items():
        setattr(context, name, value)

    def serve(connection: socket.socket) -> None:
        try:
            with context.wrap_socket(connection, server_side=True) as secure:
                secure.recv(4096)
        except OSError:
            return  # the client tells why

    return serve


def test_certificates(tmp_path: Path) -> None:
    own, trusted = AUTHORITY.issue_cert("localhost"), tmp_path / "ca.pem"
    AUTHORITY.cert_pem.write_to_path(trusted)
    settings = {"security_protocol": "SSL", "ssl_ca_location": str(trusted)}
    with server(tls(own)) as address:
        assert "set ssl.ca.location" in why_not(address, security_protocol="SSL")
    with server(tls(AUTHORITY.issue_cert("other.example"))) as address:
        assert "connect to a name" in why_not(address, **settings)
    with server(tls(AUTHORITY.issue_cert("other.example"))) as address:
        more = {"ssl_endpoint_identification_algorithm": "none"}
        assert "if its clients log in" in why_not(address, **settings, **more)
    with server(tls(own)) as address:
        unchecked = {"security_protocol": "SSL", "enable_ssl_certificate_verification": "false"}
        assert "if its clients log in" in why_not(address, **unchecked)
    with server(tls(own, verify_mode=ssl.CERT_REQUIRED)) as address:
        assert "ssl.certificate.location" in why_not(address, **settings)


@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({"security.protocol": "tls"}, "'tls' is none of plaintext, ssl"),
        ({"ssl.crl.location": "x"}, "ssl.crl.location"),
        ({"security.protocol": "ssl", "ssl.ca.location": "/none"}, "/none"),
        ({"security.protocol": "ssl", "ssl.certificate.location": __file__}, "not in PEM format"),
        ({"security.protocol": "ssl", "ssl.ca.location": __file__}, "not in PEM format"),
        ({"security.protocol": "sasl_ssl"}, "set it to one of PLAIN, SCRAM"),
        ({"security.protocol": "sasl_ssl", "sasl.mechanism": "PLAIN"}, "PLAIN needs it"),
    ],
)
def test_wrong_settings(settings: dict[str, str], said: str) -> None:
    with pytest.raises(CommandFailed) as caught:
        parse(tuple(settings.items()))
    assert said in caught.value.message


def test_settings_of_librdkafka() -> None:
    login = (("sasl.mechanisms", "plain"), ("sasl.username", "a"), ("sasl.password", "b"))
    found = parse((("security.protocol", "SASL_PLAINTEXT"), ("linger.ms", "5"), *login))
    assert found == (None, Login("PLAIN", "a", "b"))
    assert parse(login) == (None, None)
