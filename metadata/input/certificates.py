"""Reads certificates and keys from PEM, DER or PKCS12 files."""

import io
import os
import ssl
from collections.abc import Callable
from typing import Final

from metadata.input.files import CERTIFICATES, InvalidFile, expanded, read_bytes, read_text
from metadata.input.text import shell_word

_JAVA_STORES: Final = {b"\xfe\xed\xfe\xed": "JKS", b"\xce\xce\xce\xce": "JCEKS"}
_DER_SEQUENCE: Final = (b"\x30\x80", b"\x30\x81", b"\x30\x82", b"\x30\x83")
_TO_PKCS12: Final = "-deststoretype PKCS12"
_PKCS12_VERSION: Final = b"\x02\x01\x03"


def read_pem(path: str, pkcs12: Callable[[bytes], str] | None = None) -> str:
    """Return a file's certificates and keys as PEM, detecting the format from the content.

    A caller that has the password of a PKCS12 store passes `pkcs12`, which converts the store.
    Raises InvalidFile.
    """
    data = read_bytes(path, CERTIFICATES)
    if data[:4] in _JAVA_STORES:
        raise InvalidFile(path, _refusal(path, _JAVA_STORES[data[:4]], to_pem=pkcs12 is None))
    if data.startswith(_DER_SEQUENCE):
        content = data[2 + (data[1] & 0x7F) :]
        if content.startswith(_PKCS12_VERSION):
            if pkcs12 is None:
                raise InvalidFile(path, _refusal(path, "PKCS12", to_pem=True))
            return pkcs12(data)
        if content.startswith(_DER_SEQUENCE):
            return ssl.DER_cert_to_PEM_cert(data)
    if b"-----BEGIN " not in data.replace(b"\0", b""):  # so that UTF-16 gets its own error below
        cause = "the file is not in PEM format, nor a DER certificate or a key store"
        raise InvalidFile(path, cause)
    file = io.BytesIO(data)
    file.name = path
    text = read_text(file, CERTIFICATES, errors="replace")  # Around the blocks may be any text.
    return text.encode("ascii", "replace").decode()


def _refusal(path: str, form: str, *, to_pem: bool) -> str:
    commands = conversion(path, form, to_pem=to_pem)
    return f"it is a {form} store, and not in PEM format. Convert it with {commands}"


def conversion(path: str, form: str, *, to_pem: bool) -> str:
    """Return the shell commands that convert a key store to PKCS12 or to PEM, for a message."""
    old = str(expanded(path))
    stem, extension = os.path.splitext(old)
    stem += "-new" if extension.lower() in (".p12", ".pem") else ""
    store, steps = shell_word(old), []
    if form != "PKCS12":
        new = shell_word(f"{stem}.p12")
        steps += [
            f"`keytool -importkeystore -srckeystore {store} -destkeystore {new} {_TO_PKCS12}`"
        ]
        store = new
    if to_pem:
        steps += [f"`openssl pkcs12 -in {store} -out {shell_word(f'{stem}.pem')}`"]
    return ", then ".join(steps)
