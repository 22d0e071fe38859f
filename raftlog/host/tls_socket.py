"""Wraps a TLS connection so that it can be used like a non-blocking socket.

It needs no task of its own: whoever reads or writes the socket also drives TLS. Streams, and the
handshakes of `authentication`, see only one difference: received bytes may wait in `TlsSocket`
while the kernel has none.
"""

import socket
import ssl
import threading
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final, NoReturn
from weakref import WeakKeyDictionary

import trio
from trio.lowlevel import wait_readable

from raftlog import system
from raftlog.buffers import drop_bytes
from raftlog.errors import PeerFault
from raftlog.host import poller
from raftlog.host.forks import keep_from_children
from raftlog.host.tls_session import RECORD_BYTES, RECORD_OVERHEAD_BYTES, TlsSession
from raftlog.types import Buffer

HANDSHAKE_S: Final = 10.0
STEPS_WHEN_CROWDED: Final = 4
"""This many steps of handshakes share a turn of the event loop while established connections make
turns long. Otherwise it is one."""
_RECEIVE_BYTES: Final = 256 * 1024
_RECEIVE_BYTES_MIN: Final = RECORD_BYTES + RECORD_OVERHEAD_BYTES
PLAINTEXT_BYTES_MAX: Final = _RECEIVE_BYTES + RECORD_BYTES
"""The most that one read from the kernel yields, with the earlier record that it completes."""


class _Loop(threading.local):
    """The receive buffer and the handshake limits that all TLS connections of a thread share."""

    def __init__(self) -> None:
        self.received = memoryview(bytearray(_RECEIVE_BYTES))
        """Ciphertext is received into this buffer, and is decrypted before the next await."""
        self.handshakes = trio.CapacityLimiter(1)
        """A handshake takes milliseconds of CPU. This lets other tasks run between any two,
        even when a thousand clients connect at once."""
        self.queues: WeakKeyDictionary[ssl.SSLContext, trio.CapacityLimiter] = WeakKeyDictionary()
        """For each listener, the queue of the handshakes that it has not answered yet. Only the
        first of them competes for `handshakes`. So begun handshakes are finished first, and peers
        do not wait behind clients. The listener's limit on connections bounds the queue."""


_loop = _Loop()


class TlsSocket(socket.socket):
    """A connected socket whose methods take and return plaintext. Await `shake_hands` before
    use."""

    def __init__(
        self, sock: socket.socket, context: ssl.SSLContext, *, server: bool, host: str | None = None
    ) -> None:
        """Take over `sock`. `server` is true if this side accepted, and `host` is the name
        dialled."""
        family, kind, protocol = sock.family, sock.type, sock.proto
        super().__init__(family, kind, protocol, fileno=sock.detach())
        keep_from_children(self).setblocking(False)
        self.session = TlsSession(context, server=server, host=host)
        self._queue = _loop.queues.setdefault(context, trio.CapacityLimiter(1)) if server else None
        """Where the handshake waits for its turn; None once this side has sent something."""
        self._established = False
        self._unsent: list[Buffer] = []
        self._unsent_plain = 0
        """The plaintext size of the encrypted records that the kernel has not fully accepted
        yet."""

    async def shake_hands(self) -> None:
        """Complete the TLS handshake. Raises PeerFault and OSError.

        The waits for the other side may total HANDSHAKE_S. Those for our own turn do not count.
        """
        if self._queue is None:  # the side that has dialled begins
            await self._advance(b"")
        left_s = HANDSHAKE_S
        while not self._established:
            deadline = trio.current_time() + left_s
            with trio.move_on_at(deadline):
                await wait_readable(self)
            left_s = deadline - trio.current_time()
            try:  # also after the deadline, which may have passed while this process was busy
                received = super().recv(_RECEIVE_BYTES_MIN)
            except BlockingIOError:
                if left_s > 0:
                    continue
                problem = f"the TLS handshake did not finish within {HANDSHAKE_S:g} s"
                raise PeerFault(problem) from None
            if not received:
                self._left()
            self._established = await self._advance_in_turn(received)

    def _left(self) -> NoReturn:
        """Raise the error for a connection that was closed during the handshake.

        It is the client's fault only if it has sent something, because load balancers connect just
        to check that the port is open.
        """
        if self.session.handshake_bytes:
            raise PeerFault("the other side has closed the connection during the TLS handshake")
        raise ConnectionResetError("the connection was closed before the TLS handshake")

    async def _advance_in_turn(self, received: bytes) -> bool:
        if self._queue is None:
            return await self._advance(received)
        has_to_wait = not self._queue.available_tokens
        async with self._queue:
            if has_to_wait and system.has_closed(self.fileno()):  # saves the signature
                raise ConnectionResetError("the connection was closed before the TLS handshake")
            return await self._advance(received)

    async def _advance(self, received: bytes) -> bool:
        async with _loop.handshakes:
            polling = poller.current()
            polling.serve_priority_if_due()
            steps = STEPS_WHEN_CROWDED if polling.is_crowded else 1
            for limiter in (_loop.handshakes, self._queue):
                if limiter is not None:
                    limiter.total_tokens = steps
            try:
                return self.session.shake_hands(received)
            finally:
                output = self.session.take_output()
                if output:  # a few KiB, which an empty socket takes at once
                    self._queue = None
                    super().sendall(output)

    # --- reading

    def recv_into(self, buffer: Any, nbytes: int = 0, flags: int = 0) -> int:
        """Receive plaintext, and return its size or 0 at the end of the stream.

        Raises BlockingIOError if no TLS record is complete yet.
        """
        session, into = self.session, memoryview(buffer)
        into = into[:nbytes] if nbytes else into
        data = _loop.received[:0]
        if not session.buffered:
            size = min(max(len(into), _RECEIVE_BYTES_MIN), _RECEIVE_BYTES)
            data = _loop.received[: super().recv_into(_loop.received, size)]
            if not data:
                return 0
        count = session.decrypt(data, into)
        if not count and not session.ended:
            raise BlockingIOError
        return count

    def recv(self, bufsize: int, flags: int = 0) -> bytes:
        """Receive up to `bufsize` bytes of plaintext. Raises BlockingIOError if no record is
        complete."""
        data = bytearray(bufsize)
        return bytes(data[: self.recv_into(data)])

    # --- writing

    def sendmsg(self, buffers: Iterable[Buffer], *_: Any) -> int:  # type: ignore[override]
        """Encrypt and send. Returns the size of the plaintext whose ciphertext the kernel has taken
        completely.

        After BlockingIOError, call it again with the same bytes, which others may follow: some of
        them are encrypted already.
        """
        if not self._unsent:
            self._unsent_plain, records = self.session.encrypt(buffers)
            self._unsent = list(records)
        drop_bytes(self._unsent, super().sendmsg(self._unsent))
        if self._unsent:
            raise BlockingIOError
        return self._unsent_plain

    def sendall(self, data: Any, flags: int = 0) -> None:
        """Send a short handshake message, which the kernel takes at once if nothing else is
        queued."""
        self.sendmsg([data])

    def close(self) -> None:
        """Send a close_notify alert if possible, and close the connection."""
        if self._established and not self._unsent and self.fileno() >= 0:
            self.session.end()
            with suppress(OSError):  # it has gone before
                super().send(self.session.take_output())
        super().close()
