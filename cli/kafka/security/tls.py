"""TLS of the commands' own connections."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from cli.kafka.security import Refused

CLOSED: Final = (ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError)
"""Errors at the end of a connection. Early releases of Python 3.11 raise the last one."""
_UNKNOWN_AUTHORITY: Final = (2, 18, 19, 20, 21)
"""OpenSSL's codes for certificates whose issuer is not trusted."""
_OTHER_NAME: Final = (62, 64)
_NO_TLS: Final = (
    "this port does not respond in TLS; if it has none, set security.protocol to PLAINTEXT, or to "
    "SASL_PLAINTEXT for logins"
)
_NOT_TLS: Final = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")
"""OpenSSL's reasons when a server answers something else than TLS."""
_ADVICE: Final = {
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": "it wants a certificate from clients: set "
    "ssl.certificate.location and ssl.key.location",
    "TLSV1_ALERT_UNKNOWN_CA": "it does not trust the certificate in ssl.certificate.location: use "
    "one of the cluster's CA",
}


@contextmanager
def encrypted(
    plain: socket.socket, host: str, context: ssl.SSLContext | None
) -> Iterator[socket.socket]:
    """The socket with TLS if there is a context. Raises OSError, as Refused with advice."""
    if context is None:
        yield plain
        return
    try:
        secure = context.wrap_socket(plain, server_hostname=host)
    except CLOSED as error:
        raise Refused(_NO_TLS) from error
    except ssl.SSLError as error:
        raise Refused(_NO_TLS if error.reason in _NOT_TLS else advice(error)) from error
    with secure:
        yield secure


def advice(error: ssl.SSLError) -> str:
    """What is wrong, and what to do."""
    if isinstance(error, ssl.SSLCertVerificationError):
        if error.verify_code in _UNKNOWN_AUTHORITY:
            return (
                "its certificate is from an unknown authority: set ssl.ca.location to the "
                "certificate of the cluster's CA"
            )
        if error.verify_code in _OTHER_NAME:
            return f"{error.verify_message.rstrip('.')}: connect to a name that it is valid for"
    known = _ADVICE.get(error.reason)
    if known is not None:
        return known
    from raftlog.host.tls_session import explain  # with trio, which takes long to import

    return explain(error)
