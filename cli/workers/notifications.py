"""Workers notify their supervisor that they are ready for clients, and that their event loop runs.

They use the protocol of sd_notify(3), as under systemd (`partitions.server.host.systemd`).
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, suppress

import trio

from raftlog import system

MESSAGE_BYTES_MAX = 4096
CHECKS_MAX = 3
"""A worker hangs if it was silent for more checks than this."""


class NotificationSocket:
    """This is the socket to which all workers send their notifications."""

    def __init__(self) -> None:
        self._socket = system.NotifySocket()
        self.name = self._socket.name
        """Workers get this address in the variable NOTIFY_SOCKET."""

    async def run(self, receive: Callable[[int, list[str]], None]) -> None:
        """Call `receive` with the sender's process id and the lines of each message."""
        with closing(self._socket):
            while True:
                await trio.lowlevel.wait_readable(self._socket.sock)
                with suppress(BlockingIOError):
                    pid, data = self._socket.receive(MESSAGE_BYTES_MAX)
                    if pid:
                        receive(pid, data.decode("utf-8", "replace").split("\n"))


class WorkerWatchdog:
    """Decides whether a worker hangs, from its pings and regular checks.

    It counts checks instead of time: if the whole machine was suspended, no worker is blamed.
    """

    def __init__(self) -> None:
        self._silent_checks: int | None = None

    def pinged(self) -> None:
        """Record a watchdog ping, which shows that the worker's event loop runs."""
        self._silent_checks = 0

    def restarted(self) -> None:
        """Record that the worker has a new process, which is not watched before its first ping."""
        self._silent_checks = None

    def hangs(self) -> bool:
        """Count one periodic check, and return whether the worker was silent for too many in a
        row."""
        if self._silent_checks is None:
            return False
        self._silent_checks += 1
        return self._silent_checks > CHECKS_MAX
