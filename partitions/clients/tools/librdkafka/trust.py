"""Makes librdkafka trust each certificate of a trust store, as Java's clients and our own do.

Its OpenSSL only ends a chain at a root, or at a certificate that is marked as trusted. librdkafka
reads such marks from a file, but not from `ssl.ca.pem`.
"""

import base64
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from raftlog.system import regular_file

_PEM, _LOCATION = "ssl.ca.pem", "ssl.ca.location"
_CERTIFICATE: Final = re.compile(r"-----BEGIN CERTIFICATE-----([^-]+)-----END CERTIFICATE-----")
_TRUSTED_FOR_SERVERS: Final = bytes.fromhex("300c300a06082b06010505070301")
"""What `openssl x509 -addtrust serverAuth` appends to a certificate."""


@contextmanager
def with_trusted_issuers(settings: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield the settings with which to create a client during the `with` statement."""
    try:
        bodies = _CERTIFICATE.findall(settings.get(_PEM, ""))
        marked = [base64.b64decode(body) + _TRUSTED_FOR_SERVERS for body in bodies]
    except ValueError:  # librdkafka says what is wrong.
        marked = []
    if not marked or settings.get(_LOCATION):
        yield settings
        return
    block = b"-----BEGIN TRUSTED CERTIFICATE-----\n%b-----END TRUSTED CERTIFICATE-----\n"
    with regular_file(b"".join(block % base64.encodebytes(each) for each in marked)) as path:
        yield {name: value for name, value in settings.items() if name != _PEM} | {_LOCATION: path}
