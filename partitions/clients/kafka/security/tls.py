"""Sets up TLS on a blocking socket, and explains failed handshakes."""

import socket
import ssl
from typing import Final

CLOSED: Final = (ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError)
"""Errors that mean that the peer has closed the connection."""
_UNKNOWN_AUTHORITY: Final = (2, 18, 19, 20, 21)
"""OpenSSL's verification codes for a certificate whose issuer is not trusted."""
_OTHER_NAME: Final = (62, 64)
_NO_TLS: Final = (
    "this port does not respond in TLS; if it has none, set security.protocol to PLAINTEXT, or to "
    "SASL_PLAINTEXT for authentication"
)
_NOT_TLS: Final = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")
"""OpenSSL gives these reasons when a server responds with something other than TLS."""
_ADVICE: Final = {
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": "it wants a certificate from clients: set "
    "{prefix}ssl.certificate.location and {prefix}ssl.key.location",
    "TLSV1_ALERT_UNKNOWN_CA": "it does not trust the certificate in "
    "{prefix}ssl.certificate.location: use one of the {server}'s CA",
}


class TlsRefused(OSError):
    """The TLS handshake cannot succeed with these settings. The message says which one to
    change."""


def encrypted(plain: socket.socket, host: str, context: ssl.SSLContext) -> ssl.SSLSocket:
    """Do the TLS handshake, and return the socket that replaces `plain`.

    Failures raise OSError, which is a TlsRefused with advice if TLS itself has failed.
    """
    try:
        return context.wrap_socket(plain, server_hostname=host)
    except CLOSED as error:
        raise TlsRefused(_NO_TLS) from error
    except ssl.SSLError as error:
        raise TlsRefused(_NO_TLS if error.reason in _NOT_TLS else advice(error)) from error


def advice(error: ssl.SSLError, prefix: str = "", server: str = "cluster") -> str:
    """Explain a TLS error, and what to do about it. `prefix` is put before the names of
    settings."""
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
