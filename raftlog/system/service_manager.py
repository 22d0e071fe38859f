"""Sends and receives the notifications of a service manager such as systemd; see sd_notify(3)."""

import os
import socket
import struct
import tempfile
from typing import Final

_CREDENTIALS: Final = struct.Struct("3i")
_SENDER: Final = b"\nMAINPID="


def _has_credentials() -> bool:
    return hasattr(socket, "SO_PASSCRED") and hasattr(socket, "SCM_CREDENTIALS")


def notify(name: str, message: bytes, timeout_s: float) -> None:
    """Send a datagram to the Unix socket `name`, which is abstract if it begins with @. Raises
    OSError."""
    if not _has_credentials():
        message += b"%s%d" % (_SENDER, os.getpid())
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
        sock.settimeout(timeout_s)
        sock.connect("\0" + name[1:] if name.startswith("@") else name)
        sock.send(message)


class NotifySocket:
    """A Unix socket that receives the messages of `notify`, each with its sender's process id.

    On Linux any user can send to the abstract socket, so the kernel supplies the sender. Elsewhere
    the socket is in a directory that only this user can enter, so the id in the message is trusted.
    """

    def __init__(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.sock.setblocking(False)
        self._directory = None
        if _has_credentials():
            self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
            self.sock.bind("")  # the kernel picks an abstract name
            self.name: str = "@" + self.sock.getsockname()[1:].decode("ascii")
        else:
            self._directory = tempfile.TemporaryDirectory()
            self.name = f"{self._directory.name}/s"
            self.sock.bind(self.name)

    def receive(self, bytes_max: int) -> tuple[int, bytes]:
        """Return the sender's process id (0 if unknown) and the next message. Raises
        BlockingIOError."""
        data, ancillary, _, _ = self.sock.recvmsg(bytes_max, socket.CMSG_SPACE(_CREDENTIALS.size))
        if self._directory is not None:
            message, found, pid = data.rpartition(_SENDER)
            return (int(pid), message) if found and pid.isdigit() else (0, data)
        for level, kind, value in ancillary:
            if (level, kind) == (socket.SOL_SOCKET, socket.SCM_CREDENTIALS):
                return _CREDENTIALS.unpack(value)[0], data
        return 0, data

    def close(self) -> None:
        self.sock.close()
        if self._directory is not None:
            self._directory.cleanup()
