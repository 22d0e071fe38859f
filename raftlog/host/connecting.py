"""Outgoing connections, with a short time-out. The kernel repeats a lost SYN with a growing
back-off, which could delay a connection long after a network cut has ended."""

from __future__ import annotations

import socket
from errno import ECONNREFUSED, EINPROGRESS, ETIMEDOUT
from typing import Any

import trio
from trio.lowlevel import spawn_system_task, wait_writable

from raftlog.addresses import is_name, join
from raftlog.host.forks import keep_from_children

CONNECT_S = 1.0
"""Time-out for each address of a host name."""
RESOLVE_S = 1.0
"""After this time, the former addresses of a name are tried while the look-up goes on."""
RESOLVE_MAX_S = 120.0
"""For a resolver that never ends a look-up. glibc's gives up long before."""
PATIENCE_MAX = 4

Found = list[tuple[Any, ...]]
"""The result of getaddrinfo."""


class Unresolved(OSError):
    """A name has no address now. The text is a sentence that says why."""


async def resolve(host: str, port: int) -> Found:
    """The addresses of a host, however slow the name server is. Raises Unresolved."""
    reason = f"no answer within {RESOLVE_MAX_S:g} s"
    with trio.move_on_after(RESOLVE_MAX_S):
        try:
            return list(await trio.socket.getaddrinfo(host, port, type=socket.SOCK_STREAM))
        except (OSError, ValueError, RuntimeError) as error:
            # ValueError for an invalid name, RuntimeError if no thread can be started
            reason = str(getattr(error, "strerror", None) or error)
    raise Unresolved(f"the name {host} does not resolve: {reason}")


class Patience:
    """A factor for time-outs, so that retries outlast a slow link or machine: 1, 2, 4, and 1 again.

    It begins anew because a long attempt may wait for something that is gone.
    """

    def __init__(self, most: int = PATIENCE_MAX) -> None:
        self.factor = 1
        self._most = most

    def failed(self, took_s: float) -> None:
        """An attempt has failed. More time does not help one that was refused at once."""
        grows = took_s >= CONNECT_S and self.factor < self._most
        self.factor = 2 * self.factor if grows else 1

    def succeeded(self) -> None:
        self.factor = 1


class _Name:
    """The addresses of a host, and its latest look-up."""

    def __init__(self) -> None:
        self.found: Found = []
        self.problem = ""
        self.answered: trio.Event | None = None
        """Of the look-up that runs, or whose answer no attempt has used yet."""


class Connector:
    """Connects to host names. A look-up outlasts the attempt that began it, so that no answer is
    too late, and its addresses are kept in case the name server is unreachable."""

    def __init__(self) -> None:
        self._names: dict[tuple[str, int], _Name] = {}
        self.refused: set[tuple[str, int]] = set()
        """The hosts and ports that refused the latest attempt."""

    def look_up(self, host: str, port: int) -> trio.Event:
        """Begin the look-up for the next `connect`, unless there is one."""
        name = self._names.setdefault((host, port), _Name())
        if name.answered is None:
            name.answered = trio.Event()
            spawn_system_task(_look_up, name, name.answered, host, port)
        return name.answered

    def unresolved(self, host: str, port: int) -> str:
        """A sentence if the host's latest look-up has failed, or its first one still runs."""
        name = self._names.get((host, port))
        if name is None:
            return ""
        waits = not name.found and is_name(host)
        return name.problem or (f"waiting for the name server to resolve {host}" if waits else "")

    def why_not(self, host: str, port: int) -> str:
        """Why `connect` has returned None: a sentence that begins with the address."""
        problem = self.unresolved(host, port)
        return f"{join(host, port)} cannot be reached{problem and f': {problem}'}"

    async def connect(self, host: str, port: int, patience: int = 1) -> socket.socket | None:
        """Open a non-blocking connection; None if none of the host's addresses answers in time."""
        refusals = []
        for found in await self._resolve(host, port):
            try:
                sock = await _first_connection(found, patience)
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

    async def _resolve(self, host: str, port: int) -> Found:
        answered, name = self.look_up(host, port), self._names[host, port]
        with trio.move_on_after(RESOLVE_S if name.found else RESOLVE_MAX_S):
            await answered.wait()
        if answered.is_set() and name.answered is answered:
            name.answered = None
        return name.found


async def _look_up(name: _Name, answered: trio.Event, host: str, port: int) -> None:
    try:
        name.found, name.problem = await resolve(host, port), ""
    except Unresolved as error:
        name.problem = str(error)
    answered.set()


async def _first_connection(found: tuple[Any, ...], patience: int) -> socket.socket:
    """Begin an attempt every CONNECT_S, while the earlier ones go on. Raises OSError."""
    family, kind, protocol, _, address = found
    opened: list[socket.socket] = []
    errors: list[OSError] = []

    async def attempt(limit_s: float) -> None:
        try:
            opened.append(await _connect(socket.socket(family, kind, protocol), address, limit_s))
        except OSError as error:
            errors.append(error)
        nursery.cancel_scope.cancel()

    try:
        async with trio.open_nursery() as nursery:
            for left in range(patience, 0, -1):
                nursery.start_soon(attempt, left * CONNECT_S)
                await trio.sleep(CONNECT_S)
        if opened:
            return opened.pop(0)
        raise errors[0]
    finally:
        for sock in opened:
            sock.close()


async def _connect(sock: socket.socket, address: Any, limit_s: float) -> socket.socket:
    """Raises OSError."""
    keep_from_children(sock).setblocking(False)
    try:
        code = sock.connect_ex(address)
        if code in (0, EINPROGRESS):
            with trio.move_on_after(limit_s):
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
