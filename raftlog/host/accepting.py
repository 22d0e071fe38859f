"""Accepts connections, also when the process is out of file descriptors for a while."""

from __future__ import annotations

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

PAUSE_S: Final = 0.1
OURSELVES: Final = "this process:"
_OUT_OF_RESOURCES: Final = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)


async def accept(listener: socket.socket, lines: Complaints) -> tuple[socket.socket, str]:
    """The next connection to a non-blocking listener, and its peer as `host:port`. An IPv4 client
    has its IPv4 address also on an IPv6 listener.

    Without free resources it logs the reason, and tries again after a pause. Other errors mean that
    the client has gone.
    """
    while True:
        await wait_readable(listener)
        try:
            sock, address = listener.accept()
        except OSError as error:
            if error.errno in _OUT_OF_RESOURCES:
                lines.error("cannot accept connections", peer=OURSELVES, reason=str(error))
                await trio.sleep(PAUSE_S)
            continue
        if address:
            return keep_from_children(sock), f"{normal_host(address[0])}:{address[1]}"
        sock.close()  # macOS has no address for a client that has gone


class Newcomers:
    """Accepted connections that have not said yet what they want.

    If there are too many, the oldest is closed, and not the newest: honest clients need only a
    moment, so that silent ones cannot keep them out.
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
        """Count a connection. The block is cancelled, and left, if it has to make space."""
        if self.full:
            self._scopes.pop(0).cancel()
        with trio.CancelScope() as scope:
            self._scopes.append(scope)
            try:
                yield
            finally:
                if scope in self._scopes:
                    self._scopes.remove(scope)
