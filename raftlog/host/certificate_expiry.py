"""Says for how long a client may stay connected: until its certificate expires."""

import socket
from datetime import UTC, datetime
from math import inf
from typing import Final

from raftlog.engine.network.certificates import parse_certificate
from raftlog.errors import PeerFault
from raftlog.host.tls_socket import TlsSocket

EXPIRED: Final = "the client's certificate has expired: renew it"


def seconds_valid(sock: socket.socket) -> float:
    """Return the time until the other side's certificate expires, which is infinite without one.

    Raise PeerFault if it has expired: OpenSSL does not check again when it resumes a session.
    """
    certificate = sock.session.certificate() if isinstance(sock, TlsSocket) else None
    if certificate is None:
        return inf
    left_s = (parse_certificate(certificate).expires - datetime.now(UTC)).total_seconds()
    if left_s <= 0:
        raise PeerFault(EXPIRED)
    return left_s
