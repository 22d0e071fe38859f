"""Workers notify their supervisor that they are ready for clients, and that their event loop runs.

They use the protocol of sd_notify(3), as under systemd (`partitions.broker.server.host.systemd`).
"""

from collections.abc import Callable
from contextlib import closing, suppress

import trio

from raftlog import system

MESSAGE_BYTES_MAX = 4096
CHECKS_MAX = 3
"""A broker process counts as hung if it has sent no watchdog ping for more than this many of the
supervisor's periodic checks in a row."""


class NotificationSocket:
    """The supervisor receives sd_notify(3) messages, such as readiness and watchdog pings, from all
    its broker processes on this socket."""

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
    """Detects a hung broker, by counting the supervisor's checks since its last watchdog ping.

    It counts checks instead of seconds, so that no broker counts as hung after the whole machine
    was suspended.
    """

    def __init__(self) -> None:
        self._silent_checks: int | None = None

    def pinged(self) -> None:
        """Record a watchdog ping, which shows that the worker's event loop runs."""
        self._silent_checks = 0

    def restarted(self) -> None:
        """Record that the broker's process was restarted. It cannot count as hung until it has sent
        its first watchdog ping."""
        self._silent_checks = None

    def hangs(self) -> bool:
        """Count one periodic check, and return whether the broker's process has sent no watchdog
        ping for more than `CHECKS_MAX` checks in a row."""
        if self._silent_checks is None:
            return False
        self._silent_checks += 1
        return self._silent_checks > CHECKS_MAX
