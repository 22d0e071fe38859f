"""TLS and authentication of the commands; tests/live has them with real brokers."""

import socket
import ssl
import subprocess
import threading
from pathlib import Path

import pytest
from confluent_kafka import KafkaException, Producer

from cli.shared_options import Address, Target
from partitions.clients.kafka import Client, FailureStage
from partitions.clients.kafka.security.authentication import Password
from partitions.clients.tools.admin import connecting
from partitions.clients.tools.admin.cluster_description import running
from partitions.clients.tools.client_settings import client_files, openssl
from partitions.clients.tools.client_settings.security import parse
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.librdkafka import clients
from partitions.protocol import wire
from tests.kits.clients.kafka import PATIENCE_S, server
from tests.kits.clients.tls_server import AUTHORITY, tls
from tests.platforms import openssl_pointer


def why_not(address: Address, **settings: str) -> str:
    """The reason why there is no connection with these settings."""
    given = {name.replace("_", "."): value for name, value in settings.items()}
    with connecting.connected(Target((address,), PATIENCE_S, tuple(given.items()))) as client:
        found = connecting.complete(connecting.ask(client, address, PATIENCE_S, running))
    assert found.failure is FailureStage.SETTINGS, found
    return found.reason


@pytest.mark.parametrize("answer", [b"", b"HTTP/1.1 400 Bad Request\r\n\r\n"])
def test_tls_to_a_port_without_it(answer: bytes) -> None:
    def serve(connection: socket.socket) -> None:
        connection.recv(4096)
        connection.sendall(answer)

    with server(serve) as address:
        assert "does not respond in TLS" in why_not(address, security_protocol="SSL")


def test_a_port_that_has_responded_in_tls_is_not_said_to_lack_it() -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    AUTHORITY.issue_cert("127.0.0.1").configure_cert(context)

    def respond_and_then_close() -> None:
        with context.wrap_socket(listener.accept()[0], server_side=True) as connection:
            header, _ = wire.decode_request(connection.recv(4096)[4:])
            response = wire.api_versions.ApiVersionsResponse()
            parts = wire.encode_response(response.API_KEY, 0, header.correlation_id, response)
            connection.sendall(b"".join(parts))
        listener.accept()[0].close()

    async def versions(client: Client, address: Address) -> object:
        connection = await client.connect(address)
        return await connection.request(wire.api_versions.ApiVersionsRequest(), 0, PATIENCE_S)

    settings = ("security.protocol", "SSL"), ("ssl.ca.pem", AUTHORITY.cert_pem.bytes().decode())
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(PATIENCE_S)
        address = Address(*listener.getsockname())
        thread = threading.Thread(target=respond_and_then_close)
        thread.start()
        with connecting.connected(Target((address,), PATIENCE_S, settings)) as client:
            first, second = [
                connecting.complete(connecting.ask(client, address, PATIENCE_S, versions))
                for _ in range(2)
            ]
        thread.join()
    assert isinstance(first, wire.api_versions.ApiVersionsResponse)
    assert second.failure is FailureStage.UNREACHABLE and "TLS" not in second.reason


def test_a_port_with_authentication_tells_its_versions_first(quorate) -> None:
    def serve(connection: socket.socket) -> None:
        header, _ = wire.decode_request(connection.recv(4096)[4:])
        served = [wire.api_versions.ApiVersion(api_key=key, max_version=9) for key in wire.ApiKey]
        response = wire.api_versions.ApiVersionsResponse(api_keys=served)
        parts = wire.encode_response(response.API_KEY, 0, header.correlation_id, response)
        connection.sendall(b"".join(parts))
        connection.recv(4096)

    with server(serve) as address:
        result = quorate("acl", "create", "alice", "--produce", "t", "-b", str(address))
    assert (result.code, "set security.protocol" in result.err) == (1, True), result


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
        assert "if its clients authenticate" in why_not(address, **settings, **more)
    with server(tls(own)) as address:
        unchecked = {"security_protocol": "SSL", "enable_ssl_certificate_verification": "false"}
        assert "if its clients authenticate" in why_not(address, **unchecked)
    with server(tls(own, verify_mode=ssl.CERT_REQUIRED)) as address:
        assert "ssl.certificate.location" in why_not(address, **settings)


@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({"security.protocol": "tls"}, "'tls' is not one of plaintext, ssl"),
        ({"security.protocol": "ssl", "ssl.engine.location": "x"}, "cannot load it as an engine"),
        ({"security.protocol": "ssl", "ssl.sigalgs.list": "x"}, "does not know these"),
        (
            {"security.protocol": "ssl", "ssl.providers": "default,absent"},
            "'absent' cannot be used",
        ),
        ({"security.protocol": "ssl", "ssl.curves.list": "x:y"}, "none of these curves"),
        ({"no.such": "x"}, "no.such: there is no such setting"),
        ({"security.protocol": "ssl", "ssl.crl.location": "/none"}, "ssl.crl.location"),
        ({"security.protocol": "ssl", "ssl.cipher.suites": "none"}, "ssl.cipher.suites"),
        ({"security.protocol": "ssl", "ssl.ca.location": "/none"}, "/none"),
        ({"security.protocol": "ssl", "ssl.certificate.location": __file__}, "not in PEM format"),
        ({"security.protocol": "ssl", "ssl.ca.location": __file__}, "not in PEM format"),
        ({"security.protocol": "sasl_ssl"}, "set it to one of PLAIN, SCRAM"),
        ({"security.protocol": "sasl_ssl", "sasl.mechanism": "PLAIN"}, "PLAIN needs it"),
    ],
)
def test_wrong_settings(settings: dict[str, str], said: str) -> None:
    with pytest.raises(Failed) as caught:
        parse(settings, 1)
    assert said in caught.value.message


def test_settings_of_librdkafka() -> None:
    credentials = {"sasl.mechanisms": "plain", "sasl.username": "a", "sasl.password": "b"}
    found = parse({"security.protocol": "SASL_PLAINTEXT", "linger.ms": "5", **credentials}, 1)
    assert found[:2] == (None, Password("PLAIN", "a", "b"))
    assert parse(credentials, 1)[:2] == (None, None)


def test_settings_that_change_nothing_are_not_refused() -> None:
    assert parse({"ssl.sigalgs.list": "x", "ssl.curves.list": "x"}, 1)[:2] == (None, None)
    idle = {"ssl.sigalgs.list": "", "ssl.engine.id": "dynamic", "ssl.providers": "default,legacy"}
    assert parse({"security.protocol": "ssl", **idle}, 1).tls.verify_mode == ssl.CERT_REQUIRED


@pytest.mark.parametrize(("text", "verifies"), [("0", False), ("F", False), ("1", True)])
def test_librdkafkas_words_for_yes_and_no(text: str, verifies: bool) -> None:
    found = parse({"security.protocol": "ssl", "enable.ssl.certificate.verification": text}, 1)
    assert (found.tls.verify_mode == ssl.CERT_REQUIRED) is verifies


@pytest.mark.parametrize(("curves", "agrees"), [("later:P-384", True), ("secp256r1", False)])
def test_only_a_listed_curve_is_offered(curves: str, agrees: bool) -> None:
    serve = tls(AUTHORITY.issue_cert("localhost"), curve="secp384r1")
    trusted = AUTHORITY.cert_pem.bytes().decode()
    with server(serve) as address:
        said = why_not(address, security_protocol="SSL", ssl_ca_pem=trusted, ssl_curves_list=curves)
    assert ("if its clients authenticate" in said) is agrees, said


@pytest.mark.parametrize(("listed", "agrees"), [("ECDSA+SHA256", True), ("RSA-PSS+SHA256", False)])
def test_only_listed_signature_algorithms_are_accepted(listed: str, agrees: bool) -> None:
    trusted = AUTHORITY.cert_pem.bytes().decode()
    with server(tls(AUTHORITY.issue_cert("localhost"))) as address:
        said = why_not(
            address, security_protocol="SSL", ssl_ca_pem=trusted, ssl_sigalgs_list=listed
        )
    assert ("if its clients authenticate" in said) is agrees, said


ENGINE = """
#include <openssl/engine.h>
#include <openssl/pem.h>

static int give(ENGINE *engine, SSL *ssl, STACK_OF(X509_NAME) *issuers, X509 **certificate,
                EVP_PKEY **key, STACK_OF(X509) **chain, UI_METHOD *ui, void *data) {
    BIO *file = BIO_new_file(PEM, "r");
    *key = PEM_read_bio_PrivateKey(file, NULL, NULL, NULL);
    *certificate = PEM_read_bio_X509(file, NULL, NULL, NULL);
    return BIO_free(file);
}

static int describe(ENGINE *engine, const char *id) {
    return ENGINE_set_id(engine, "card") && ENGINE_set_name(engine, "a card")
        && ENGINE_set_load_ssl_client_cert_function(engine, give);
}

IMPLEMENT_DYNAMIC_CHECK_FN()
IMPLEMENT_DYNAMIC_BIND_FN(describe)
"""


@pytest.mark.soak
@pytest.mark.skipif(
    not Path("/usr/include/openssl/engine.h").exists(), reason="needs cc and libssl-dev"
)
def test_an_engine_gives_the_certificate(tmp_path: Path) -> None:
    own, engine = tmp_path / "own.pem", tmp_path / "card.so"
    AUTHORITY.issue_cert("alice").private_key_and_cert_chain_pem.write_to_path(own)
    build = ["cc", "-w", "-shared", "-fPIC", f'-DPEM="{own}"', "-o", engine, "-xc", "-", "-lcrypto"]
    subprocess.run(build, input=ENGINE, text=True, check=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    AUTHORITY.issue_cert("localhost").configure_cert(context)
    AUTHORITY.configure_trust(context)
    context.verify_mode, seen = ssl.CERT_REQUIRED, []

    def serve(connection: socket.socket) -> None:
        with context.wrap_socket(connection, server_side=True) as secured:
            seen.append(secured.getpeercert()["subjectAltName"])
            secured.recv(4096)

    settings = {"security_protocol": "SSL", "ssl_ca_pem": AUTHORITY.cert_pem.bytes().decode()}
    for engine_id in ("dynamic", "card"):
        with server(serve) as address:
            why_not(address, ssl_engine_location=str(engine), ssl_engine_id=engine_id, **settings)
    assert seen == [(("DNS", "alice"),)] * 2


def test_another_provider_is_loaded() -> None:
    """OpenSSL always has `null`, which has no algorithms."""
    assert parse({"security.protocol": "ssl", "ssl.providers": "default,null"}, 1).tls


def test_librdkafka_is_not_stopped_by_a_check_with_fewer_curves() -> None:
    settings = (("security.protocol", "ssl"), ("ssl.curves.list", "P-256:P-384"))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = Address(*listener.getsockname())
        clients.check_security(Target((address,), 0.1, settings), address, 0.1)
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()


def test_librdkafka_has_the_settings_that_are_listed() -> None:
    """It checks settings in their order, so the second one keeps it from making a client."""
    for name in client_files._known():
        with pytest.raises(KafkaException) as caught:
            Producer({name: "", "-": ""})
        assert f'No such configuration property: "{name}"' not in caught.value.args[0].str()


def test_only_a_tested_python_is_asked_for_a_pointer(monkeypatch: pytest.MonkeyPatch) -> None:
    openssl_pointer.check()
    monkeypatch.setattr(openssl, "TESTED_PYTHONS", ())
    with pytest.raises(ValueError, match="not tested with this Python"):
        openssl.set_signature_algorithms(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), "ECDSA+SHA256")
