"""Reads the certificates and keys that a client's settings name.

librdkafka and the commands' own connections then get the same PEM, in memory, whatever form the
files have.
"""

import os
import re
import warnings
from collections.abc import Mapping
from typing import Final

from metadata.input.files import InvalidFile
from partitions.clients.tools.errors import Invalid

_BLOCK: Final = re.compile(
    r"-----BEGIN (?:TRUSTED )?([A-Z0-9 ]+)-----((?>[^-]+|-(?!--))*+)-----END "
)
_CERTIFICATE, _KEY = "CERTIFICATE", "PRIVATE KEY"
_INLINE: Final = {
    "ssl.ca.pem": _CERTIFICATE,
    "ssl.certificate.pem": _CERTIFICATE,
    "ssl.key.pem": _KEY,
}


def with_contents(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the settings with certificate and key files replaced by their contents, in
    `ssl.ca.pem`, `ssl.certificate.pem` and `ssl.key.pem`. Raises Invalid if one cannot be used."""
    found = dict(settings)
    password = found.pop("ssl.truststore.password", "")
    if not found.get("security.protocol", "").lower().endswith("ssl"):
        return found
    for name, kind in _INLINE.items():
        if found.get(name):
            found[name] = _needed(found[name], kind, name, "it")
    if authorities := found.pop("ssl.ca.location", ""):
        if authorities == "probe" or os.path.isdir(os.path.expanduser(authorities)):
            found["ssl.ca.location"] = os.path.expanduser(authorities)
        else:
            name = "ssl.ca.location or ssl.truststore.location"
            text = _read(name, authorities, password)
            found["ssl.ca.pem"] = _needed(text, _CERTIFICATE, name, authorities)
    _own(found)
    return found


def _own(found: dict[str, str]) -> None:
    password = found.get("ssl.keystore.password") or found.get("ssl.key.password", "")
    for name in ("ssl.keystore.location", "ssl.certificate.location", "ssl.key.location"):
        if not (path := found.pop(name, "")):
            continue
        text = _read(name, path, password)
        if name != "ssl.key.location":
            found["ssl.certificate.pem"] = _needed(text, _CERTIFICATE, name, path)
        if name != "ssl.certificate.location" or _blocks(text, _KEY):
            found["ssl.key.pem"] = _needed(text, _KEY, name, path)
    found.pop("ssl.keystore.password", None)


def _read(name: str, path: str, password: str) -> str:
    from metadata.input.certificates import read_pem

    try:
        return read_pem(path, lambda data: _from_pkcs12(data, path, password))
    except InvalidFile as error:
        raise Invalid(f"client setting {name}: {error}") from error


def _from_pkcs12(data: bytes, path: str, password: str) -> str:
    from cryptography.hazmat.primitives import serialization
    from cryptography.hazmat.primitives.serialization import pkcs12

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


def _needed(text: str, kind: str, name: str, location: str) -> str:
    if found := _blocks(text, kind):
        return found
    cause = f"{location} is not usable PEM: it has no {kind.lower()}"
    raise Invalid(f"client setting {name}: {cause}")


def _blocks(text: str, kind: str) -> str:
    """Extract the PEM blocks of one kind, restoring the line breaks that Java's properties drop."""
    found = []
    for label, body in _BLOCK.findall(text):
        if label.endswith(kind):
            lines = re.findall(".{1,64}", "".join(body.split()))
            content = body.strip() if ":" in body else "\n".join(lines)  # headers: it is encrypted
            found.append(f"-----BEGIN {label}-----\n{content}\n-----END {label}-----\n")
    return "".join(found)
