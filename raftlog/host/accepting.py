"""Accepts connections, and survives a temporary lack of file descriptors or memory."""

import errno
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import trio
from trio.lowlevel import wait_readable

from raftlog.addresses import normal_host
from raftlog.host.forks import keep_from_children
from raftlog.host.limited_log import Complaints
from raftlog.interruptions import raise_if_from_signal

PAUSE_S: Final = 0.1
PER_TURN_MAX: Final = 64
"""Setting up this many connections holds up the event loop for some milliseconds."""
OURSELVES: Final = "this process:"
_OUT_OF_RESOURCES: Final = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)


class Acceptor:
    """Accepts the connections of a non-blocking listener.

    Each wait lets the event loop take a turn, which is long on a busy server. So up to `per_turn`
    connections that are waiting already are accepted without one.
    """

    def __init__(
        self, listener: socket.socket, lines: Complaints, per_turn: int = PER_TURN_MAX
    ) -> None:
        self._listener = listener
        self._lines = lines
        self._per_turn = per_turn
        self._left = 0

    async def accept(self) -> tuple[socket.socket, str]:
        """Accept the next connection, and return it with its `host:port`.

        An IPv4 client is given its IPv4 address even on an IPv6 listener. If the process lacks
        descriptors or memory, that is logged, and the accept is retried after a pause. Other errors
        mean that no client is waiting any more, and are ignored.
        """
        while True:
            if not self._left:
                await wait_readable(self._listener)
                self._left = self._per_turn
            self._left -= 1
            try:
                sock, address = self._listener.accept()
            except OSError as error:
                raise_if_from_signal(error)
                self._left = 0
                if error.errno in _OUT_OF_RESOURCES:
                    reason = str(error)
                    self._lines.error("cannot accept connections", peer=OURSELVES, reason=reason)
                    await trio.sleep(PAUSE_S)
                continue
            if address:
                return keep_from_children(sock), f"{normal_host(address[0])}:{address[1]}"
            sock.close()  # macOS has no address for a client that has gone


async def accept(listener: socket.socket, lines: Complaints) -> tuple[socket.socket, str]:
    """Accept one connection in this turn of the event loop.

    This is for ports whose limit a burst would reach before its first connections have had a turn,
    such as those with `Newcomers`.
    """
    return await Acceptor(listener, lines, per_turn=1).accept()


class Newcomers:
    """Limits the number of accepted connections that have not yet completed their handshake.

    At the limit the oldest is closed, and not the newest. Honest clients need only a moment, so
    silent connections cannot keep them out.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._scopes: list[trio.CancelScope] = []

    def __len__(self) -> int:
        return len(self._scopes)

    @property
    def full(self) -> bool:
        return len(self._scopes) >= self._limit

    @contextmanager
    def one(self) -> Iterator[None]:
        """Count a connection as being in its handshake during the `with` block. The block is
        cancelled if too many newer connections arrive."""
        if self.full:
            self._scopes.pop(0).cancel()
        with trio.CancelScope() as scope:
            self._scopes.append(scope)
            try:
                yield
            finally:
                if scope in self._scopes:
                    self._scopes.remove(scope)
