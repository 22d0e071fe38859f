"""Derives a TLS key and certificate from the password of `SyncObjConf`.

All members derive the same certificate, and trust no other. So TLS encrypts their traffic, and only
those who know the password can complete a handshake. Every value here is part of the protocol:
members whose certificates differ in one byte refuse each other.

Whoever connects sees the public key, and can guess passwords offline at the cost of scrypt.
"""

from datetime import UTC, datetime
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from metadata.store.tls import MEMBER_URI

_SALT: Final = b"quorate syncobj password"
_NAME: Final = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "SyncObjConf password")])


def derive(password: str) -> tuple[str, str]:
    """Return the private key and its self-signed certificate, both as PEM."""
    seed = Scrypt(_SALT, length=32, n=2**15, r=8, p=1).derive(password.encode())
    key = Ed25519PrivateKey.from_private_bytes(seed)
    names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier(MEMBER_URI)])
    certificate = (
        x509.CertificateBuilder()
        .subject_name(_NAME)
        .issuer_name(_NAME)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(datetime(1970, 1, 1, tzinfo=UTC))
        .not_valid_after(datetime(9999, 1, 1, tzinfo=UTC))
        .add_extension(names, critical=False)
        .sign(key, algorithm=None)
    )
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return private.decode(), certificate.public_bytes(Encoding.PEM).decode()
