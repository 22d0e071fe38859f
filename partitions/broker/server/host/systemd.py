"""Notifies the service manager, with systemd's sd_notify(3) protocol.

A notification is a datagram of `NAME=value` lines to the socket that $NOTIFY_SOCKET names. A
leading @ stands for the zero byte of an abstract socket. Without the variable, nothing is sent.
Lost messages are ignored.
"""

from collections.abc import Callable, Mapping

import structlog

from raftlog import system
from raftlog.seams import Reactor

log = structlog.get_logger()

SEND_LIMIT_S = 0.1
"""A blocked notification socket delays the event loop by at most this time."""
PINGS_PER_WATCHDOG_TIME = 3


class Notifier:
    """Sends this process's readiness, status and watchdog pings to systemd, if its environment
    asks."""

    def __init__(self, environment: Mapping[str, str], pid: int) -> None:
        self._address = environment.get("NOTIFY_SOCKET", "")
        self._warned = False
        meant = environment.get("WATCHDOG_PID", str(pid)) == str(pid)
        self._watchdog_us = _whole(environment.get("WATCHDOG_USEC", "")) if meant else 0

    def ready(self, status: str) -> None:
        """Tell systemd that the broker is ready and serves clients."""
        self._send(f"READY=1\nSTATUS={status}")

    def status(self, status: str) -> None:
        """Set the status text that `systemctl status` shows."""
        self._send(f"STATUS={status}")

    def stopping(self, status: str) -> None:
        """Tell systemd that the broker has begun to shut down."""
        self._send(f"STOPPING=1\nSTATUS={status}")

    def watch(self, reactor: Reactor, is_stuck: Callable[[], bool]) -> None:
        """Send periodic pings to systemd's watchdog, if it is enabled. No ping is sent while the
        event loop hangs, or while `is_stuck` reports that the Raft engine makes no progress."""
        if self._watchdog_us:
            if not is_stuck():
                self._send("WATCHDOG=1")
            due_us = reactor.now_us() + self._watchdog_us // PINGS_PER_WATCHDOG_TIME
            reactor.call_at(due_us, lambda: self.watch(reactor, is_stuck))

    def _send(self, text: str) -> None:
        if not self._address:
            return
        try:
            system.notify(self._address, text.encode(), SEND_LIMIT_S)
        except OSError as error:
            if not self._warned:
                self._warned = True
                log.warning(
                    "cannot notify the service manager", socket=self._address, reason=str(error)
                )


def _whole(text: str) -> int:
    return int(text) if text.isascii() and text.isdecimal() else 0
