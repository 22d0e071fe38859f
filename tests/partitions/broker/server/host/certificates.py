"""Certificates and settings for a listener with TLS."""

import ssl

import trustme

from metadata.cluster.settings import BrokerSettings, load_settings

AUTHORITY = trustme.CA()
SERVER = AUTHORITY.issue_cert("localhost")
KEY = SERVER.private_key_pem.bytes().decode()
CHAIN = SERVER.cert_chain_pems[0].bytes().decode()
CA = AUTHORITY.cert_pem.bytes().decode()


def settings(**changes: str) -> BrokerSettings:
    """Of a broker with a listener CLIENTS with TLS; `__` is a dot in the name of a setting."""
    given = {
        "node.id": "1",
        "log.dirs": "/d",
        "listeners": "CLIENTS://127.0.0.1:1",
        "peer.secret": "of-the-brokers-only",
        "listener.security.protocol.map": "CLIENTS:SSL",
        "ssl.keystore.key": KEY,
        "ssl.keystore.certificate.chain": CHAIN,
        "ssl.truststore.certificates": CA,
    }
    given |= {name.replace("__", "."): text for name, text in changes.items()}
    return load_settings(flags={name: text for name, text in given.items() if text})


def client_context(leaf: trustme.LeafCert | None = None) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    AUTHORITY.configure_trust(context)
    if leaf is not None:
        leaf.configure_cert(context)
    return context
