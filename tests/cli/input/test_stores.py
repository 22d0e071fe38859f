"""Java's stores of certificates and keys, with librdkafka and with our own connections."""

import socket
import ssl
from pathlib import Path

import pytest
import trustme
from confluent_kafka import Producer
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import pkcs12

from partitions.clients.tools.client_settings.security import parse
from partitions.clients.tools.errors import Failed
from tests.cli.input.destinations import decided
from tests.kits.clients.kafka import PATIENCE_S, server

ROOT = trustme.CA()
CLIENT = ROOT.create_child_ca().issue_cert("alice", common_name="alice")
KEY = serialization.load_pem_private_key(CLIENT.private_key_pem.bytes(), None)
CHAIN = b"".join(each.bytes() for each in CLIENT.cert_chain_pems)
LOCKED = serialization.BestAvailableEncryption(b"changeit")
STORES = "ssl.truststore.location=trust\nssl.keystore.location=own\n"


def as_pem():
    Path("trust").write_bytes(trustme.CA().cert_pem.bytes() + ROOT.cert_pem.bytes())
    key = KEY.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, LOCKED)
    Path("own").write_text((key + CHAIN).decode(), "utf-8-sig", newline="\r\n")
    return STORES + "ssl.keystore.type=PEM\nssl.key.password=changeit"


def as_pkcs12():
    root = x509.load_pem_x509_certificate(ROOT.cert_pem.bytes())
    trusted = [pkcs12.PKCS12Certificate(root, b"ca")]
    Path("trust").write_bytes(pkcs12.serialize_java_truststore(trusted, LOCKED))
    own, *others = x509.load_pem_x509_certificates(CHAIN)
    Path("own").write_bytes(pkcs12.serialize_key_and_certificates(b"a", KEY, own, others, LOCKED))
    return STORES + "ssl.truststore.password=changeit\nssl.keystore.password=changeit"


def inline():
    values = {
        "ssl.truststore.certificates": ROOT.cert_pem.bytes(),
        "ssl.keystore.certificate.chain": CHAIN,
        "ssl.keystore.key": CLIENT.private_key_pem.bytes(),
    }
    lines = {name: " \\\n".join(pem.decode().splitlines()) for name, pem in values.items()}
    return "\n".join(f"{name}={value}" for name, value in lines.items())


def settings_of(text):
    Path("c").write_text(f"security.protocol=SSL\n{text}\n")
    return decided("--client-config", "c").settings


@pytest.mark.parametrize("form", [as_pem, as_pkcs12, inline])
def test_both_kinds_of_clients_trust_the_server_and_show_their_certificate(form):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ROOT.issue_cert("localhost").configure_cert(context)
    ROOT.configure_trust(context)
    context.verify_mode, names = ssl.CERT_REQUIRED, []

    def serve(connection):
        with context.wrap_socket(connection, server_side=True) as secure:
            names.append(secure.getpeercert()["subjectAltName"][0][1])

    settings = settings_of(form())
    with server(serve) as address, socket.create_connection(("127.0.0.1", address.port)) as plain:
        plain.settimeout(PATIENCE_S)
        with parse(settings, 1).tls.wrap_socket(plain, server_hostname="localhost") as s:
            s.recv(1)
    with server(serve) as address:
        quiet = {"log_level": 0, "broker.address.family": "v4"}
        producer = Producer({**settings, **quiet, "bootstrap.servers": str(address)})
    del producer
    assert names == ["alice", "alice"]


def test_a_store_that_cannot_be_used_is_explained():
    with pytest.raises(Failed, match=r"trust: .*password is wrong"):
        settings_of(as_pkcs12().replace("changeit", "other"))
    with pytest.raises(Failed, match="trust is not usable PEM: it has no private key"):
        settings_of(as_pem().replace("=own", "=trust"))
    Path("my trust.jks").write_bytes(b"\xfe\xed\xfe\xed\0\0\0\2")
    with pytest.raises(Failed) as caught:
        settings_of("ssl.truststore.location=my trust.jks")
    assert "-srckeystore 'my trust.jks' -destkeystore 'my trust.p12'" in caught.value.message
