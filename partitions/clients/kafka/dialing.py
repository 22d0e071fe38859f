"""Resolves host names and opens TCP connections, both with timeouts.

A slow DNS server is not the broker's fault. So `resolve` can be given more time than the
connection, and its result is cached even if it arrives after the timeout.
"""

import math
import socket
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any

from raftlog.addresses import Address

PORT_MAX = 65535
KEPT_S = 30.0
"""A host name's addresses are cached for this many seconds after a DNS lookup."""
SLOW_S = 2.0
_lock = threading.Lock()
_lookups: dict[str, _Lookup] = {}


def reason_of(error: OSError) -> str:
    """Return the reason for a failed connection in lower case, for use inside a sentence."""
    return (error.strerror or str(error)).lower()


def dial(address: Address, limit_s: float) -> socket.socket:
    """Connect within `limit_s`, including attempts for all addresses of the name.

    Raises OSError, for example TimeoutError, also for an invalid name or port.
    """
    if not 0 < address.port <= PORT_MAX:
        raise OSError(f"invalid port {address.port}: it must be from 1 to {PORT_MAX}")
    found = resolve(address.host, limit_s)
    deadline = time.monotonic() + limit_s
    failure = OSError("its name has no address")
    for number, (family, kind, protocol, _, (host, _, *rest)) in enumerate(found):
        try:
            with ExitStack() as stack:
                connection = stack.enter_context(socket.socket(family, kind, protocol))
                # an address that never answers leaves time for the others
                connection.settimeout(left_s(deadline) / (len(found) - number))
                connection.connect((host, address.port, *rest))
                connection.settimeout(left_s(deadline))
                stack.pop_all()
                return connection
        except OSError as error:
            failure = error
    raise failure


def left_s(deadline: float) -> float:
    """Return the seconds until `deadline` on the monotonic clock, or raise TimeoutError if it has
    passed."""
    left = deadline - time.monotonic()
    if left <= 0:
        raise TimeoutError
    return left


class _Lookup:
    """Resolves one host name in a thread, which cannot be cancelled and so outlives a timeout."""

    def __init__(self, host: str, former: list[Any]) -> None:
        self.found = former
        self.error: OSError | None = None
        self.ended = threading.Event()
        self.expires = math.inf
        self.is_told = False
        # Not from a pool: the interpreter waits for a pool's threads at exit.
        try:
            threading.Thread(target=self._run, args=[host], daemon=True).start()
        except RuntimeError:  # No thread can be started, so only the resolver's own timeout holds.
            self._run(host)

    def _run(self, host: str) -> None:
        try:
            self.found = _lookup(host, 0)
        except OSError as error:
            self.error = error
        self.expires = 0.0 if self.error else time.monotonic() + KEPT_S
        self.ended.set()


def resolve(host: str, limit_s: float, on_slow: Callable[[str], None] | None = None) -> list[Any]:
    """Return a host's addresses, as `getaddrinfo` does for port 0, or raise OSError.

    While an expired name is resolved again, its previous addresses are returned. `on_slow` is
    called once with the name if the lookup takes longer than SLOW_S.
    """
    try:
        return _lookup(host, socket.AI_NUMERICHOST)
    except OSError:
        pass  # not an IP address, so a name
    with _lock:
        lookup = _lookups.get(host)
        if lookup is None or lookup.expires < time.monotonic():
            lookup = _lookups[host] = _Lookup(host, lookup.found if lookup else [])
    if not lookup.found and not lookup.ended.wait(min(limit_s, SLOW_S)):
        with _lock:
            if on_slow and limit_s > SLOW_S and not lookup.is_told:
                lookup.is_told = True
                on_slow(host)
        if not lookup.ended.wait(max(0.0, limit_s - SLOW_S)):
            raise OSError(f"the name server does not answer within {limit_s:g} s")
    if lookup.error is not None and not lookup.found:
        raise lookup.error
    return lookup.found


def _lookup(host: str, flags: int) -> list[Any]:
    try:
        return socket.getaddrinfo(host, 0, 0, socket.SOCK_STREAM, socket.IPPROTO_TCP, flags)
    except ValueError as error:
        raise OSError(f"invalid host name: {error}") from error
