"""Finds the process that listens on a TCP port, or that owns one end of a connection."""

import os
import socket
import struct
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Final

from raftlog.system import kernel

Address = tuple[str, int]


def listener_of(port: int) -> int | None:
    """Return the id of the process that listens on a TCP port, or None if none can be found."""
    if not kernel.has_proc():
        pids = kernel.output("lsof", "-nP", "-t", f"-iTCP:{port}", "-sTCP:LISTEN").split()
        return int(pids[0]) if pids else None
    rows = [
        line.split()
        for table in ("tcp", "tcp6")
        for line in kernel.read(f"/proc/net/{table}").splitlines()[1:]
    ]
    inodes = [int(row[9]) for row in rows if row[3] == "0A" and row[1].endswith(f":{port:04X}")]
    running = sorted(int(name) for name in kernel.names("/proc") if inodes and name.isdecimal())
    return next((pid for pid in running if _has_socket(pid, inodes)), None)


def _has_socket(pid: int, inodes: Collection[int]) -> bool:
    wanted = {f"socket:[{inode}]" for inode in inodes}
    for name in kernel.names(f"/proc/{pid}/fd"):
        with suppress(OSError):  # closed meanwhile
            if os.readlink(f"/proc/{pid}/fd/{name}") in wanted:
                return True
    return False


def is_listening(address: Address) -> bool:
    """Return whether a process listens on a loopback address. Outside Linux this connects to it."""
    try:
        return _socket_inode(address, ("0.0.0.0", 0)) is not None
    except AttributeError, OSError:
        try:
            socket.create_connection(address, 1).close()
        except OSError:
            return False
        return True


def owner_of(end: Address, other: Address, leaders: Collection[int]) -> int | None:
    """Return which of `leaders` owns the `end` of a connection on IPv4 loopback, or None.

    Each of `leaders` must lead a process group of its own. A socket of one of its descendants
    counts as its own.
    """
    try:
        inode = _socket_inode(end, other)
    except AttributeError, OSError:
        return _owner_by_lsof(end, other, leaders)
    if not kernel.has_proc():
        return _owner_by_lsof(end, other, leaders)
    if inode is None or _is_ours(inode):  # the most frequent case, and the fastest check
        return None
    owners = (pid for pid in leaders if any(_has_socket(each, [inode]) for each in _family(pid)))
    return next(owners, None)


def tells_owners() -> bool:
    """Return whether this system lets `owner_of` find the process behind a connection."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = server.getsockname()
        with suppress(AttributeError, OSError):
            if _socket_inode(address, ("0.0.0.0", 0)) is not None and kernel.has_proc():
                return True
        return bool(
            kernel.output("lsof", "-nP", "-t", "-a", f"-p{os.getpid()}", f"-iTCP:{address[1]}")
        )


def _owner_by_lsof(end: Address, other: Address, leaders: Collection[int]) -> int | None:
    groups, group = ",".join(map(str, leaders)), None
    if groups:
        for line in kernel.output("lsof", "-nP", "-Fgn", "-a", f"-g{groups}", "-iTCP").splitlines():
            if line.startswith("g"):
                group = int(line[1:])
            elif line == f"n{end[0]}:{end[1]}->{other[0]}:{other[1]}":
                return group
    return None


def _is_ours(inode: int) -> bool:
    for name in kernel.names("/proc/self/fd"):
        with suppress(OSError):  # closed meanwhile
            if os.fstat(int(name)).st_ino == inode:
                return True
    return False


def _family(pid: int) -> Iterator[int]:
    """Yield `pid`, and the ids of all descendants of that process."""
    yield pid
    for task in kernel.names(f"/proc/{pid}/task"):
        for child in kernel.read(f"/proc/{pid}/task/{task}/children").split():
            yield from _family(int(child))


_NETLINK_SOCK_DIAG: Final = 4
_SOCK_DIAG_BY_FAMILY: Final = 20
_NLM_F_REQUEST: Final = 1
_HEADER: Final = struct.Struct("=IHHII")
"""A netlink header has the message's length, type, flags, sequence number and port id."""
_WANTED: Final = struct.Struct("=BBBBI")
"""A sock_diag request begins with the family, protocol, extensions, padding and socket states."""
_ENDS: Final = struct.Struct("!HH16s16sIQ")
"""sock_diag identifies a socket by two ports, two addresses, an interface and a cookie."""
_INODE: Final = struct.Struct("=68xI")
"""The inode in a sock_diag response, after the netlink header."""
_ANY: Final = 0xFFFFFFFF


def _socket_inode(end: Address, other: Address) -> int | None:
    """Return the inode of the IPv4 socket at this `end` of a connection, or None if there is none.

    Raises AttributeError or OSError without Linux's sock_diag. That is used because it is fast,
    while /proc/net/tcp lists all sockets of the last minute.
    """
    addresses = socket.inet_aton(end[0]), socket.inet_aton(other[0])
    request = _WANTED.pack(socket.AF_INET, socket.IPPROTO_TCP, 0, 0, _ANY)
    request += _ENDS.pack(end[1], other[1], *addresses, 0, _ANY << 32 | _ANY)
    header = _HEADER.pack(_HEADER.size + len(request), _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST, 0, 0)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
        kernel.send(header + request)
        answer = kernel.recv(4096)
    if _HEADER.unpack_from(answer)[1] != _SOCK_DIAG_BY_FAMILY:
        return None
    found: int = _INODE.unpack_from(answer, _HEADER.size)[0]
    return found
