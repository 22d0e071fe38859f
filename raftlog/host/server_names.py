"""Remembers the host names that TLS clients have asked a listener for (SNI, RFC 6066).

`ssl` reveals them only to an `sni_callback`. But once that is set, anybody can make the process
print a traceback, with a name that is not ASCII. So the name is read from the ClientHello.
"""

import io
import re
import ssl
from typing import Any, Final, cast

from raftlog.addresses import is_name

NAMES_MAX: Final = 64
_FIXED_BYTES: Final = 5 + 4 + 2 + 32
"""The headers of the record and of the ClientHello, its version, and its random bytes."""
_RECORD_BYTES_MAX: Final = 5 + 2**14
_SERVER_NAME_EXTENSION: Final = b"\0\0"
_WITHOUT_DOT: Final = re.compile(r"[\w-]+")


class ServerNames:
    """The names that clients have asked for most recently."""

    def __init__(self) -> None:
        self.recent: tuple[str, ...] = ()
        """The newest first. It is replaced whole, so that another thread can read it."""

    def add(self, name: str) -> None:
        if name:
            others = [each for each in self.recent if each != name]
            self.recent = (name, *others[: NAMES_MAX - 1])


class RecordingContext(ssl.SSLContext):
    """A context whose accepted sessions add their clients' names to `server_names`.

    It records for every user of `wrap_bio`: our `TlsSession`, and trio's `SSLStream`.
    """

    server_names: ServerNames | None = None

    def wrap_bio(self, incoming: ssl.MemoryBIO, *others: Any, **options: Any) -> ssl.SSLObject:
        session = super().wrap_bio(incoming, *others, **options)
        if self.server_names is not None:
            cast(_RecordingSession, session).record(incoming, self.server_names)
        return session


class _RecordingSession(ssl.SSLObject):
    """Looks at the received bytes before OpenSSL does, until the handshake is complete."""

    _recording: tuple[ssl.MemoryBIO, ServerNames] | None = None
    _first_bytes = b""

    def record(self, incoming: ssl.MemoryBIO, names: ServerNames) -> None:
        self._recording = incoming, names

    def do_handshake(self) -> None:
        if self._recording is None:
            super().do_handshake()
            return
        incoming, names = self._recording
        if received := incoming.read():
            incoming.write(received)  # A MemoryBIO cannot peek.
            self._first_bytes = (self._first_bytes + received)[:_RECORD_BYTES_MAX]
        super().do_handshake()  # It raises until the handshake is complete.
        names.add(server_name(self._first_bytes))
        self._recording, self._first_bytes = None, b""


RecordingContext.sslobject_class = _RecordingSession


def is_never_sent(host: str) -> bool:
    """Return whether clients may connect to this host without naming it.

    No client sends an IP address, and Java sends no name without a dot.
    """
    return not is_name(host) or _WITHOUT_DOT.fullmatch(host) is not None


def server_name(received: bytes) -> str:
    """Return the name in the first record that a client has sent, or "" if that has none."""
    record_end = 5 + int.from_bytes(received[3:5], "big")
    hello = io.BytesIO(received[_FIXED_BYTES:record_end])
    _vector(hello, 1)  # the session id
    _vector(hello, 2)  # the cipher suites
    _vector(hello, 1)  # the compression methods
    extensions = _vector(hello, 2)
    while kind := extensions.read(2):
        content = _vector(extensions, 2)
        if kind == _SERVER_NAME_EXTENSION:
            names = _vector(content, 2)
            names.read(1)  # the type, of which there is only one
            return _vector(names, 2).read().decode("ascii", "replace").lower()
    return ""


def _vector(source: io.BytesIO, length_bytes: int) -> io.BytesIO:
    """Read a field that begins with its length."""
    return io.BytesIO(source.read(int.from_bytes(source.read(length_bytes), "big")))
