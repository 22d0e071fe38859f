"""Certificates and keys in the forms that people have them: PEM, DER and PKCS12."""

from __future__ import annotations

import io
import os
import shlex
import ssl
import warnings
from contextlib import suppress
from typing import Final

from metadata.input.files import CERTIFICATES, InvalidFile, expanded, read_bytes, read_text

_JAVA_STORES: Final = {b"\xfe\xed\xfe\xed": "JKS", b"\xce\xce\xce\xce": "JCEKS"}
_DER_SEQUENCE: Final = (b"\x30\x80", b"\x30\x81", b"\x30\x82", b"\x30\x83")
_PKCS12_VERSION: Final = b"\x02\x01\x03"


class NeedsCryptography(InvalidFile):
    """The file is PKCS12, and the library for that is not installed."""


def read_pem(path: str, password: str = "") -> str:
    """The content of a file as PEM, whatever its name says. `password` is that of a PKCS12 store,
    whose key is returned unencrypted. Raises InvalidFile."""
    data = read_bytes(path, CERTIFICATES)
    if data[:4] in _JAVA_STORES:
        raise InvalidFile(path, _conversion(path, _JAVA_STORES[data[:4]]))
    if data.startswith(_DER_SEQUENCE):
        content = data[2 + (data[1] & 0x7F) :]
        if content.startswith(_PKCS12_VERSION):
            return _from_pkcs12(data, path, password)
        if content.startswith(_DER_SEQUENCE):
            return ssl.DER_cert_to_PEM_cert(data)
    with suppress(InvalidFile):
        text = read_text(io.BytesIO(data), CERTIFICATES, latin1=True)
        if "-----BEGIN " in text:
            return text.encode("ascii", "replace").decode()  # around the blocks may be any text
    raise InvalidFile(path, "it is not in PEM format, and no PKCS12 store or DER certificate")


def _conversion(path: str, form: str) -> str:
    old = str(expanded(path))
    new = f"{os.path.splitext(old)[0]}{'-new' * old.endswith('.p12')}.p12"
    return (
        f"it is a {form} store. Convert it with `keytool -importkeystore -srckeystore "
        f"{shlex.quote(old)} -destkeystore {shlex.quote(new)} -deststoretype PKCS12`, and use "
        "the new file"
    )


def _from_pkcs12(data: bytes, path: str, password: str) -> str:
    try:
        from cryptography.hazmat.primitives import serialization
        from cryptography.hazmat.primitives.serialization import pkcs12
    except ModuleNotFoundError:
        cause = "it is a PKCS12 store, which needs the extra `secure` (docs/start/install.md)"
        raise NeedsCryptography(path, cause) from None
    try:
        with warnings.catch_warnings(action="ignore"):  # about BER, which older tools write
            key, own, others = pkcs12.load_key_and_certificates(data, password.encode() or None)
    except ValueError:
        cause = "its password is wrong, or it is damaged" if password else "it needs a password"
        raise InvalidFile(path, f"this PKCS12 store cannot be opened: {cause}") from None
    pem = serialization.Encoding.PEM
    parts = [each.public_bytes(pem) for each in (own, *others) if each is not None]
    if key is not None:
        plain = serialization.NoEncryption()
        parts.insert(0, key.private_bytes(pem, serialization.PrivateFormat.PKCS8, plain))
    return b"".join(parts).decode()
