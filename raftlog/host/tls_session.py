"""Encrypts and decrypts for one side of a TLS connection, without touching its socket.

OpenSSL works on two memory buffers. They never shrink, so they are filled and emptied 16 KiB at a
time: an idle connection then holds tens of kilobytes, not the size of its largest message.

Rules:

- After `shake_hands` has returned True, `decrypt` and `encrypt` may be called in any order.
- Plaintext that did not fit into the caller's buffer stays in the session, so check `buffered`
  before waiting for the socket.
- A failed handshake raises `PeerFault`. Later errors are `ssl.SSLError`, which is an OSError like
  those of the socket.
"""

import ssl
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice
from typing import Any, Final

from raftlog.errors import PeerFault
from raftlog.types import Buffer

RECORD_BYTES: Final = 16 * 1024
"""One TLS record carries at most this many bytes of plaintext."""
RECORD_OVERHEAD_BYTES: Final = 256
BATCH_RECORDS: Final = 16
"""Up to this many TLS records are encrypted before the first of them is sent."""
HANDSHAKE_BYTES_MAX: Final = 64 * 1024
"""The other side may send at most this many bytes before the TLS handshake is complete."""
CONTROL_BYTES_MAX: Final = 4 * 1024
"""Replies to TLS control messages, such as key updates, wait for the next write. If more than this
many bytes of them pile up, the connection is closed."""
HANDSHAKE_RECORD: Final = 0x16
"""Every TLS connection begins with this byte."""
_CHUNK_BYTES: Final = RECORD_BYTES + RECORD_OVERHEAD_BYTES


class NotTls(PeerFault):
    """A client or peer has sent plaintext to a port that expects a TLS handshake."""

    start = b""
    """The first bytes, which may tell what it speaks instead."""


class TlsSession:
    """The TLS state of one connection. The caller moves the ciphertext to and from the socket."""

    __slots__ = (
        "_incoming",
        "_outgoing",
        "_server",
        "_tls",
        "ended",
        "handshake_bytes",
    )

    def __init__(self, context: ssl.SSLContext, *, server: bool, host: str | None = None) -> None:
        """Begin a session. `server` is true if this side accepted, and `host` is the name
        dialled."""
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server, host)
        self._server = server
        self.handshake_bytes = 0
        """Received during the handshake."""
        self.ended = False
        """True once the other side has closed its direction with a close_notify alert."""

    # --- handshake

    def shake_hands(self, data: Buffer) -> bool:
        """Advance the handshake with received bytes, and return whether it is complete.

        Pass empty bytes at first. After every call, even one that raises PeerFault, send what
        `take_output` returns.
        """
        if self._server and not self.handshake_bytes and data and data[0] != HANDSHAKE_RECORD:
            refusal = NotTls("the other side does not use TLS")
            refusal.start = bytes(data[:4])
            raise refusal
        self.handshake_bytes += len(data)
        if self.handshake_bytes > HANDSHAKE_BYTES_MAX:
            raise PeerFault(f"the TLS handshake is larger than {HANDSHAKE_BYTES_MAX} bytes")
        self._incoming.write(data)
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            return False
        except ssl.SSLError as error:
            raise PeerFault(explain(error)) from error
        return True

    def take_output(self) -> bytes:
        """Return the ciphertext that waits to be sent: handshake messages, or a closing alert."""
        return self._outgoing.read()

    def end(self) -> None:
        """Queue a close_notify alert for the other side. Send what `take_output` returns
        afterwards."""
        # unwrap raises until the other side's close_notify arrives, which nobody waits for.
        with suppress(OSError):  # it has not said the same yet, and nobody waits for that
            self._tls.unwrap()

    def certificate(self) -> bytes | None:
        """Return the other side's verified certificate in DER form, or None if it presented
        none."""
        return self._tls.getpeercert(binary_form=True)

    def alternative_names(self) -> tuple[tuple[str, str], ...]:
        """Return the subject alternative names of the other side's certificate, as (kind, name)."""
        certificate: Any = self._tls.getpeercert() or {}
        return tuple(certificate.get("subjectAltName", ()))

    def common_name(self) -> str:
        """Return the last common name in the other side's verified certificate, or "" without
        one."""
        certificate: Any = self._tls.getpeercert() or {}
        parts = [pair for part in certificate.get("subject", ()) for pair in part]
        return str(dict(parts).get("commonName", ""))

    # --- data

    @property
    def buffered(self) -> bool:
        """Whether the session has something that the socket will not report: data, or its end."""
        return bool(self._incoming.pending or self._tls.pending()) or self.ended

    def decrypt(self, data: memoryview, into: memoryview) -> int:
        """Decrypt `data` into `into`, and return the plaintext's size: 0 if no record is
        complete."""
        incoming, at, fed, count = self._incoming, 0, 0, RECORD_BYTES
        space, size = len(into), len(data)
        read: Any = self._tls.read  # with a buffer it returns a count, which its stub does not say
        while at < space:
            # Top the buffer up if it lacks a record like the last one: a part of a record raises an
            # exception, which is slow. Do it no sooner, because each write moves what is unread,
            # and librdkafka sends many records of a few bytes.
            unread = incoming.pending
            if fed < size:
                if unread < count + RECORD_OVERHEAD_BYTES:
                    fed += incoming.write(data[fed : fed + _CHUNK_BYTES - unread])
            elif not unread and not self._tls.pending():
                break
            try:
                count = read(RECORD_BYTES, into[at:])
            except ssl.SSLWantReadError:
                continue
            if not count:
                self.ended = True
                break
            at += count
        incoming.write(data[fed:])
        if self._outgoing.pending > CONTROL_BYTES_MAX:
            raise ssl.SSLError(
                "the other side of the TLS connection sent too many control messages"
            )
        return at

    def encrypt(self, buffers: Iterable[Buffer]) -> tuple[int, list[bytes]]:
        """Encrypt the start of `buffers`, and return the plaintext bytes taken and the records to
        send."""
        taken, out = 0, []
        for record in islice(_records(buffers), BATCH_RECORDS):
            self._tls.write(record)
            out.append(self._outgoing.read())
            taken += len(record)
        return taken, out


def _records(buffers: Iterable[Buffer]) -> Iterator[Buffer]:
    """Regroup `buffers` into pieces of one TLS record each. Only pieces that span buffers are
    copied."""
    parts: list[Buffer] = []
    bytes_left = RECORD_BYTES
    for buffer in buffers:
        if len(buffer) < bytes_left:
            parts.append(buffer)
            bytes_left -= len(buffer)
            continue
        rest = memoryview(buffer)
        while len(rest) >= bytes_left:
            parts.append(rest[:bytes_left])
            rest = rest[bytes_left:]
            yield _joined(parts)
            parts, bytes_left = [], RECORD_BYTES
        if rest:
            parts.append(rest)
            bytes_left -= len(rest)
    if parts:
        yield _joined(parts)


def _joined(parts: list[Buffer]) -> Buffer:
    return parts[0] if len(parts) == 1 else b"".join(parts)


_NOT_ACCEPTED: Final = (
    "it does not accept the certificate of this side: does it trust the CA, and is the host name "
    "that it connects to in the certificate?"
)
_INVALID_PURPOSE: Final = 26
"""OpenSSL's X509_V_ERR_INVALID_PURPOSE."""
_USAGES: Final = (
    "; its extended key usage must have serverAuth for a server, clientAuth for a client, and both "
    "for a broker's peer"
)
_REASONS: Final = {
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "it has sent no certificate, which is required here",
    "UNSUPPORTED_PROTOCOL": "it has none of the accepted TLS versions",
    "NO_SHARED_CIPHER": "it has none of the accepted cipher suites",
    "WRONG_VERSION_NUMBER": "the other side does not use TLS",
    "TLSV1_ALERT_UNKNOWN_CA": "it does not trust the certificate of this side: is the CA in its "
    "truststore?",
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "it says that the certificate of this side has expired",
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN": _NOT_ACCEPTED,
    "SSLV3_ALERT_BAD_CERTIFICATE": _NOT_ACCEPTED,
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": "it requires a certificate, and this side has sent none",
}


def explain(error: ssl.SSLError) -> str:
    """Translate OpenSSL's error about a failed handshake into a message for the operator."""
    if isinstance(error, ssl.SSLCertVerificationError):
        advice = _USAGES if error.verify_code == _INVALID_PURPOSE else ""
        return f"its certificate is refused: {error.verify_message}{advice}"
    reason = error.reason or str(error)
    return _REASONS.get(reason, f"the TLS handshake failed: {reason.replace('_', ' ').lower()}")


def listed_names(session: TlsSession) -> str:
    """Format the subject alternative names of the other side's certificate for an error message."""
    names = [f"{kind}:{name}" for kind, name in session.alternative_names()]
    return ", ".join(names) or "no alternative name"
