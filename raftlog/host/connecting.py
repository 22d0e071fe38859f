"""Resolves host names and opens outgoing connections, with a short timeout.

The kernel repeats a lost SYN with a growing backoff. Without the timeout, that could delay a
connection long after a network partition has healed.
"""

import os
import socket
from errno import ECONNREFUSED, EHOSTUNREACH, EINPROGRESS, ENETUNREACH, ETIMEDOUT
from typing import Any

import trio
from trio.lowlevel import spawn_system_task, wait_writable

from raftlog.addresses import is_name, join
from raftlog.host.forks import keep_from_children
from raftlog.interruptions import raise_if_from_signal

CONNECT_S = 1.0
"""Each address of a host name gets this many seconds to accept a connection."""
RESOLVE_S = 1.0
"""If a DNS lookup takes longer than this, the cached addresses are tried while it continues."""
RESOLVE_MAX_S = 120.0
"""A DNS lookup is abandoned after this time, in case the resolver hangs. glibc gives up long
before."""
PATIENCE_MAX = 4
_LIKELY_CAUSES = {
    ECONNREFUSED: "is that node stopped, or listening on another address?",
    ETIMEDOUT: "is a firewall in the way, or that machine down?",
    EHOSTUNREACH: "is a firewall in the way, or that machine down?",
    ENETUNREACH: "is the address right, and this machine's network up?",
}

Found = list[tuple[Any, ...]]
"""The addresses of a host, as getaddrinfo returns them."""


class Unresolved(OSError):
    """A host name does not resolve to a usable address at present. The message says why."""


async def resolve(host: str, port: int) -> Found:
    """Look up the addresses of a host, waiting up to RESOLVE_MAX_S. Raises Unresolved."""
    reason = f"no answer within {RESOLVE_MAX_S:g} s"
    with trio.move_on_after(RESOLVE_MAX_S):
        try:
            return list(await trio.socket.getaddrinfo(host, port, type=socket.SOCK_STREAM))
        except (OSError, ValueError, RuntimeError) as error:
            # ValueError for an invalid name, RuntimeError if no thread can be started
            reason = str(getattr(error, "strerror", None) or error)
    raise Unresolved(f"the name {host} does not resolve: {reason}")


class Patience:
    """A multiplier for timeouts, so that retries outlast a slow link or machine: 1, 2, 4, 1, 2...

    It returns to 1 because a long attempt may be waiting for a peer that no longer exists.
    """

    def __init__(self, most: int = PATIENCE_MAX) -> None:
        self.factor = 1
        self._most = most

    def failed(self, took_s: float) -> None:
        """Adjust the timeout multiplier after a connection attempt that failed in `took_s` seconds.

        A slow failure doubles the multiplier. It returns to 1 after a quick failure, or if it was
        at its maximum.
        """
        grows = took_s >= CONNECT_S and self.factor < self._most
        self.factor = 2 * self.factor if grows else 1

    def succeeded(self) -> None:
        self.factor = 1


class _Name:
    """The cached addresses of a host, and the state of its latest DNS lookup."""

    def __init__(self) -> None:
        self.found: Found = []
        self.problem = ""
        self.answered: trio.Event | None = None
        """Set when the current DNS lookup finishes; None once the answer has been used."""


class Connector:
    """Opens TCP connections to host names, and caches their addresses in case DNS is unreachable.

    A lookup continues after the attempt that began it, so that even a slow answer is used.
    """

    def __init__(self) -> None:
        self._names: dict[tuple[str, int], _Name] = {}
        self.refused: set[tuple[str, int]] = set()
        """The hosts and ports that refused the latest attempt to connect (ECONNREFUSED)."""
        self.errors: dict[tuple[str, int], str] = {}
        """Why the latest failed attempt has failed, by host and port."""

    def look_up(self, host: str, port: int) -> trio.Event:
        """Start the DNS lookup for the next `connect` unless one is pending, and return an event
        that is set when the lookup finishes."""
        name = self._names.setdefault((host, port), _Name())
        if name.answered is None:
            name.answered = trio.Event()
            spawn_system_task(_look_up, name, name.answered, host, port)
        return name.answered

    def unresolved(self, host: str, port: int) -> str:
        """Return a message if the host's latest lookup failed or its first still runs, and else
        ""."""
        name = self._names.get((host, port))
        if name is None:
            return ""
        waits = not name.found and is_name(host)
        return name.problem or (f"waiting for the name server to resolve {host}" if waits else "")

    def why_not(self, host: str, port: int) -> str:
        """Return a message, beginning with the address, that explains why `connect` returned
        None."""
        problem = self.unresolved(host, port)
        return f"{join(host, port)} cannot be reached{problem and f': {problem}'}"

    async def connect(self, host: str, port: int, patience: int = 1) -> socket.socket | None:
        """Open a non-blocking connection, or return None if no address of the host accepts in
        time."""
        refusals = []
        for found in await self._resolve(host, port):
            try:
                sock = await _first_connection(found, patience)
            except OSError as error:  # also if there is no descriptor for the socket
                raise_if_from_signal(error)
                refusals.append(error.errno == ECONNREFUSED)
                self.errors[host, port] = _explain(error)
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


def _explain(error: OSError) -> str:
    if not error.errno:
        return str(error)
    text, cause = os.strerror(error.errno), _LIKELY_CAUSES.get(error.errno)
    return f"{text}: {cause}" if cause else text


async def _look_up(name: _Name, answered: trio.Event, host: str, port: int) -> None:
    try:
        name.found, name.problem = await resolve(host, port), ""
    except Unresolved as error:
        name.problem = str(error)
    answered.set()


async def _first_connection(found: tuple[Any, ...], patience: int) -> socket.socket:
    """Connect to one resolved address, and start another parallel attempt every CONNECT_S seconds,
    up to `patience` attempts.

    The first attempt that finishes gives the result: its socket is returned, or its OSError is
    raised.
    """
    family, kind, protocol, _, address = found
    opened: list[socket.socket] = []
    errors: list[OSError] = []

    async def attempt(limit_s: float) -> None:
        try:
            opened.append(await _connect(socket.socket(family, kind, protocol), address, limit_s))
        except OSError as error:
            raise_if_from_signal(error)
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
    """Connect `sock` within `limit_s` seconds, or close it and raise OSError."""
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
