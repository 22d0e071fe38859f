"""Options and states of TCP connections, and this machine's addresses and ports."""

from __future__ import annotations

import select
import socket
import sys
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from raftlog.system import kernel
from raftlog.system.descriptors import poll_now

if TYPE_CHECKING:
    import ssl


def _set_tcp(sock: socket.socket, name: str, value: int) -> bool:
    """False if the system lacks the option. macOS also refuses any on a broken connection."""
    try:
        sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
    except (AttributeError, OSError):
        return False
    return True


def send_at_once(sock: socket.socket) -> None:
    """Switch off Nagle's algorithm."""
    _set_tcp(sock, "TCP_NODELAY", 1)


def keep_alive(sock: socket.socket, idle_s: int) -> None:
    """Probe the other side after this time without traffic, or else after the system's time."""
    with suppress(OSError):
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    if not _set_tcp(sock, "TCP_KEEPIDLE", idle_s):
        _set_tcp(sock, "TCP_KEEPALIVE", idle_s)


def limit_unacknowledged(sock: socket.socket, seconds: float) -> None:
    """End the connection if the other machine acknowledges nothing for this time.

    The portable way is keep-alive probes, which leave unacknowledged data to the system's limit.
    """
    if not _set_tcp(sock, "TCP_USER_TIMEOUT", int(seconds * 1000)):
        third_s = max(1, int(seconds / 3))
        keep_alive(sock, third_s)
        _set_tcp(sock, "TCP_KEEPINTVL", third_s)
        _set_tcp(sock, "TCP_KEEPCNT", 2)


_LAST_ACK: Final = slice(56, 60)
"""The field tcpi_last_ack_recv of Linux's `struct tcp_info`, in milliseconds."""


def unacknowledged_s(sock: socket.socket) -> float:
    """Seconds since the other machine last acknowledged data; inf if the system does not tell."""
    if sys.platform == "linux" and hasattr(socket, "TCP_INFO"):
        with suppress(OSError):
            info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _LAST_ACK.stop)
            return int.from_bytes(info[_LAST_ACK], sys.byteorder) / 1000
    return float("inf")


def has_closed(descriptor: int) -> bool:
    """True if the other side has closed a non-blocking connection. Nothing is read.

    On some systems, unread data hides the end.
    """
    if hasattr(select, "poll"):
        events = poll_now(descriptor, select.POLLIN | getattr(select, "POLLRDHUP", 0))
        if events != select.POLLIN:
            return bool(events)
    try:
        sock = socket.socket(fileno=descriptor)
        try:
            return not sock.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT)
        finally:
            sock.detach()
    except OSError as error:
        return not isinstance(error, BlockingIOError)


class CloseWatch:
    """Finds the connections that were closed by the other side, among many that are not read."""

    def __init__(self) -> None:
        self._watched: set[int] = set()
        has_epoll = hasattr(select, "epoll") and hasattr(select, "EPOLLRDHUP")
        self._epoll = select.epoll() if has_epoll else None
        self.descriptor = None if self._epoll is None else self._epoll.fileno()
        """Readable when `closed` has a result. If it is None, call that regularly."""

    def add(self, descriptor: int) -> None:
        if self._epoll is None:
            self._watched.add(descriptor)
        else:
            self._epoll.register(descriptor, select.EPOLLRDHUP)

    def remove(self, descriptor: int) -> None:
        if self._epoll is None:
            self._watched.discard(descriptor)
        else:
            with suppress(OSError):  # a closed descriptor is removed by the kernel
                self._epoll.unregister(descriptor)

    def closed(self) -> list[int]:
        if self._epoll is None:
            return list(filter(has_closed, self._watched))
        return [descriptor for descriptor, _ in self._epoll.poll(0)]

    def close(self) -> None:
        if self._epoll is not None:
            self._epoll.close()


def client_context(ca_file: str | None = None) -> ssl.SSLContext:
    """Verifies a server's chain and name in the same way on every Python.

    From 3.13 on, the default also refuses a CA without keyUsage, as `openssl req -x509` makes it
    and Java accepts it: a newer Python would lock users out.
    """
    import ssl

    context = ssl.create_default_context(cafile=ca_file)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def lowest_ephemeral_port() -> int:
    """Outgoing connections get no port below this one."""
    fields = kernel.read("/proc/sys/net/ipv4/ip_local_port_range").split()
    return int(fields[0]) if fields else 32768


def is_own_address(host: str) -> bool:
    """Whether one can listen there. Of 127.0.0.0/8, macOS has only 127.0.0.1."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as sock:
            sock.bind(socket.getaddrinfo(host, 0)[0][4] if "%" in host else (host, 0))
    except OSError:
        return False
    return True
