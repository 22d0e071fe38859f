"""Sets options of TCP connections, and queries their state and this machine's addresses."""

import select
import socket
import sys
from contextlib import suppress
from enum import Enum
from typing import TYPE_CHECKING, Final, NamedTuple

from raftlog.system import kernel
from raftlog.system.descriptors import poll_now

if TYPE_CHECKING:
    import ssl


def _set_tcp(sock: socket.socket, name: str, value: int) -> bool:
    """Set a TCP option, and return False if the system lacks or refuses it.

    macOS refuses every option on a broken connection.
    """
    try:
        sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
    except AttributeError, OSError:
        return False
    return True


def send_at_once(sock: socket.socket) -> None:
    """Switch off Nagle's algorithm."""
    _set_tcp(sock, "TCP_NODELAY", 1)


class KeepAlive(NamedTuple):
    """How the kernel finds out that the other machine of a connection is gone."""

    idle_s: int
    """The silence before the first probe. Probes also keep a firewall's entry alive."""
    interval_s: int
    timeout_s: int
    """The time without an acknowledgement, of probes or of data, that closes the connection."""


class ConnectionKind(Enum):
    """The kinds of TCP connections, each with its keepalive; None means the machine's timings."""

    OWN_PROTOCOL = KeepAlive(idle_s=5, interval_s=1, timeout_s=10)
    """Brokers, and the store's members and clients. Both ends notice the loss, and reconnect."""
    ETCD_CLIENT = KeepAlive(idle_s=30, interval_s=30, timeout_s=300)
    """A client that only watches sends nothing. If we closed its connection during an outage, it
    would miss our reset, and wait forever. So the timeout is longer than ordinary outages."""
    KAFKA_CLIENT = None
    """As in Kafka, operators tune these with the kernel's `tcp_keepalive_*` settings."""


def keep_alive(sock: socket.socket, kind: ConnectionKind) -> None:
    """Turn on TCP keepalive, with as many of the timings of `kind` as the system can set."""
    with suppress(OSError):
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    if kind.value is None:
        return
    idle_s, interval_s, timeout_s = kind.value
    if not _set_tcp(sock, "TCP_KEEPIDLE", idle_s):
        _set_tcp(sock, "TCP_KEEPALIVE", idle_s)  # its name on macOS
    _set_tcp(sock, "TCP_KEEPINTVL", interval_s)
    _set_tcp(sock, "TCP_KEEPCNT", (timeout_s - idle_s) // interval_s)
    _set_tcp(sock, "TCP_USER_TIMEOUT", timeout_s * 1000)


_NOTSENT_LOWAT: Final = 25
"""Linux's TCP_NOTSENT_LOWAT, which builds of Python for old C libraries lack."""


def limit_unsent(sock: socket.socket, size: int) -> None:
    """Make the kernel queue only about `size` bytes beyond those in flight, where it can."""
    if not _set_tcp(sock, "TCP_NOTSENT_LOWAT", size) and sys.platform == "linux":
        with suppress(OSError):
            sock.setsockopt(socket.IPPROTO_TCP, _NOTSENT_LOWAT, size)


_LAST_ACK: Final = slice(56, 60)
"""`tcpi_last_ack_recv` in Linux's `struct tcp_info`, in milliseconds."""


def unacknowledged_s(sock: socket.socket) -> float:
    """Return the seconds since the other machine last acknowledged data, or inf if that is
    unknown."""
    if sys.platform == "linux" and hasattr(socket, "TCP_INFO"):
        with suppress(OSError):
            info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _LAST_ACK.stop)
            return int.from_bytes(info[_LAST_ACK], sys.byteorder) / 1000
    return float("inf")


def has_closed(descriptor: int) -> bool:
    """Return whether the other side has closed a non-blocking connection, without consuming data.

    On some systems, unread data hides the close.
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
        """Readable when the other side has closed a watched connection. It is None without epoll;
        call `closed` regularly then."""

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
    """Return a client's TLS context that verifies servers in the same way on every Python version.

    From 3.13 on, the default also refuses a CA without keyUsage, which `openssl req -x509` creates
    and Java accepts. A newer Python would thus lock users out.
    """
    import ssl

    context = ssl.create_default_context(cafile=ca_file)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def lowest_ephemeral_port() -> int:
    """Return the lowest port that the kernel gives to outgoing connections, or 32768 if unknown."""
    fields = kernel.read("/proc/sys/net/ipv4/ip_local_port_range").split()
    return int(fields[0]) if fields else 32768


def is_own_address(host: str) -> bool:
    """Return whether this machine can listen on `host`. Of 127.0.0.0/8, macOS has only
    127.0.0.1."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as sock:
            sock.bind(socket.getaddrinfo(host, 0)[0][4] if "%" in host else (host, 0))
    except OSError:
        return False
    return True
