"""TLS over a blocking socket, and advice when it fails."""

from __future__ import annotations

import socket
import ssl
from typing import Final

CLOSED: Final = (ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError)
"""Errors at the end of a connection. Early releases of Python 3.11 raise the last one."""
_UNKNOWN_AUTHORITY: Final = (2, 18, 19, 20, 21)
"""OpenSSL's codes for certificates whose issuer is not trusted."""
_OTHER_NAME: Final = (62, 64)
_NO_TLS: Final = (
    "this port does not respond in TLS; if it has none, set security.protocol to PLAINTEXT, or to "
    "SASL_PLAINTEXT for authentication"
)
_NOT_TLS: Final = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")
"""OpenSSL's reasons when a server answers something else than TLS."""
_ADVICE: Final = {
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": "it wants a certificate from clients: set "
    "{prefix}ssl.certificate.location and {prefix}ssl.key.location",
    "TLSV1_ALERT_UNKNOWN_CA": "it does not trust the certificate in "
    "{prefix}ssl.certificate.location: use one of the {server}'s CA",
}


class TlsRefused(OSError):
    """No TLS with these settings. The text says why, and which one to change."""


def encrypted(plain: socket.socket, host: str, context: ssl.SSLContext) -> ssl.SSLSocket:
    """The socket with TLS, which replaces it. Raises OSError, as TlsRefused with advice."""
    try:
        return context.wrap_socket(plain, server_hostname=host)
    except CLOSED as error:
        raise TlsRefused(_NO_TLS) from error
    except ssl.SSLError as error:
        raise TlsRefused(_NO_TLS if error.reason in _NOT_TLS else advice(error)) from error


def advice(error: ssl.SSLError, prefix: str = "", server: str = "cluster") -> str:
    """Say what is wrong, and what to do. The names of this server's settings have the `prefix`."""
    if isinstance(error, ssl.SSLCertVerificationError):
        if error.verify_code in _UNKNOWN_AUTHORITY:
            return (
                f"its certificate is from an unknown authority: set {prefix}ssl.ca.location to the "
                f"certificate of the {server}'s CA"
            )
        if error.verify_code in _OTHER_NAME:
            return f"{error.verify_message.rstrip('.')}: connect to a name that it is valid for"
    known = _ADVICE.get(error.reason)
    if known is not None:
        return known.format(prefix=prefix, server=server)
    from raftlog.host.tls_session import explain  # with trio, which takes long to import

    return explain(error)
