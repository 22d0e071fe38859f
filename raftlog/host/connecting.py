"""Outgoing connections, with a short time-out. The kernel repeats a lost SYN with a growing
back-off, which could delay a connection long after a network cut has ended."""

from __future__ import annotations

import socket
from errno import ECONNREFUSED, EINPROGRESS, ETIMEDOUT
from typing import Any

import trio
from trio.lowlevel import wait_writable

from raftlog.host.forks import keep_from_children

CONNECT_S = 1.0
"""Time-out for each address of a host name."""
RESOLVE_S = 1.0

_Found = list[tuple[Any, ...]]
"""The result of getaddrinfo."""


class Connector:
    """Connects to host names, and caches their addresses in case the name server is unreachable."""

    def __init__(self) -> None:
        self._known: dict[tuple[str, int], _Found] = {}
        self.refused: set[tuple[str, int]] = set()
        """The hosts and ports that refused the latest attempt."""

    async def connect(self, host: str, port: int) -> socket.socket | None:
        """Open a non-blocking connection; None if none of the host's addresses answers in time."""
        refusals = []
        for family, kind, protocol, _, address in await self._resolve(host, port):
            try:
                sock = await _connect(socket.socket(family, kind, protocol), address)
            except OSError as error:  # also if there is no descriptor for the socket
                refusals.append(error.errno == ECONNREFUSED)
            else:
                self.refused.discard((host, port))
                return sock
        if any(refusals):
            self.refused.add((host, port))
        else:
            self.refused.discard((host, port))
        return None

    async def _resolve(self, host: str, port: int) -> _Found:
        with trio.move_on_after(RESOLVE_S):
            try:
                found = await trio.socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
                self._known[host, port] = list(found)
            except (OSError, UnicodeError, RuntimeError):
                pass  # UnicodeError for an invalid name, RuntimeError if no thread can be started
        return self._known.get((host, port), [])


async def _connect(sock: socket.socket, address: Any) -> socket.socket:
    """Raises OSError."""
    keep_from_children(sock).setblocking(False)
    try:
        code = sock.connect_ex(address)
        if code in (0, EINPROGRESS):
            with trio.move_on_after(CONNECT_S):
                await wait_writable(sock)
            # check the socket even after the time-out: this process may have been late
            if _is_connected(sock):
                return sock
            code = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) or ETIMEDOUT
    except BaseException:
        sock.close()
        raise
    sock.close()
    raise OSError(code, "no connection")


def _is_connected(sock: socket.socket) -> bool:
    try:
        sock.getpeername()
    except OSError:
        return False
    return True
