"""Counts the bytes sent and received on this process's TCP connections, even a library's own."""

import fcntl
import os
import socket
import struct
import sys
import termios
from contextlib import suppress
from typing import Final, NamedTuple

_DESCRIPTORS: Final = "/proc/self/fd"
_TCP_INFO: Final = struct.Struct("=120xQQ")
"""`tcpi_bytes_acked` and `tcpi_bytes_received` in Linux's `tcp_info`."""
_LAST_DATA: Final = struct.Struct("=52xI")
"""`tcpi_last_data_recv`, in milliseconds."""


class TcpCounts(NamedTuple):
    """The peer's port and the traffic of one TCP connection. Sent bytes count once acknowledged."""

    port: int
    sent: int
    received: int


def has_tcp_counts() -> bool:
    """Return whether this system reports the bytes sent and received on each TCP connection."""
    return hasattr(socket, "TCP_INFO") and os.access(_DESCRIPTORS, os.R_OK)


def tcp_counts() -> dict[str, TcpCounts]:
    """Return the traffic of each open TCP connection, keyed by the kernel's name of its socket.

    The result is empty on a system that does not report traffic.
    """
    found = {}
    if has_tcp_counts():
        for number in os.listdir(_DESCRIPTORS):
            with suppress(OSError, struct.error):  # It is closed, or is not TCP.
                if (name := os.readlink(f"{_DESCRIPTORS}/{number}")).startswith("socket:"):
                    found[name] = _counts_of(int(number))
    return found


def traffic_of(sock: socket.socket) -> tuple[int, int] | None:
    """Return a connection's acknowledged and received bytes, or None if they are unknown."""
    if sys.platform == "linux" and hasattr(socket, "TCP_INFO"):
        with suppress(OSError, struct.error):
            info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
            sent, received = _TCP_INFO.unpack(info)
            return (sent, received) if received else None  # a sandbox may leave them at 0
    return None


def silence_us(sock: socket.socket) -> int:
    """Return the time since the kernel last received data on a connection, or 0 if unknown."""
    if sys.platform == "linux" and hasattr(socket, "TCP_INFO"):
        with suppress(OSError, struct.error):
            info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _LAST_DATA.size)
            return 1000 * int(_LAST_DATA.unpack(info)[0])
    return 0


def has_unread_bytes(sock: socket.socket) -> bool:
    """Return whether received bytes wait in the kernel, or False if unknown."""
    with suppress(OSError, ValueError):  # It is closed.
        return any(fcntl.ioctl(sock, termios.FIONREAD, bytes(4)))
    return False


def _counts_of(descriptor: int) -> TcpCounts:
    borrowed = socket.socket(fileno=descriptor)
    try:
        info = borrowed.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
        return TcpCounts(borrowed.getpeername()[1], *_TCP_INFO.unpack(info))
    finally:
        borrowed.detach()
