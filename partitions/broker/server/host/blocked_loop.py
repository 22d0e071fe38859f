"""Disconnects the clients while the event loop is blocked in a file operation.

When a volume hangs, even a write to the page cache waits, for the file system's journal. The other
brokers elect new leaders at once, but clients would wait on their silent connections for a minute.

A thread looks at the loop's stack, which costs the loop nothing. It counts its own looks instead
of time, so a process that was stopped as a whole triggers nothing.
"""

import socket
import sys
import threading
import time
import traceback
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import dropwhile
from typing import Final

import structlog
import trio

from raftlog.host.forks import kept_sockets

log = structlog.get_logger()

LOOK_S = 1.0
LOOKS: Final = 10
REFUSE_S: Final = 0.05
BUSY_SHARE: Final = 0.2
"""A process that uses more of a core is computing, even if it is always seen in file operations."""
FILE_MODULES: Final = frozenset(
    {
        "cli.logs",
        "raftlog.disk.fs",
        "raftlog.system.direct_writes",
        "raftlog.system.files",
        "raftlog.system.page_cache",
    }
)
"""These make the system calls on files. They must not be compiled, or they would have no frames."""
_LIBRARY: Final = frozenset({"genericpath", "os", "shutil"})
_FRAMES_SHOWN: Final = 6


class BlockedLoopWatch:
    """Watches the event loop of the thread that creates it."""

    def __init__(
        self,
        listeners: Sequence[socket.socket],
        progress: Callable[[], int],
        has_peers: Callable[[], bool],
    ) -> None:
        """`progress()` changes while the loop runs. Unless `has_peers()`, clients have nowhere
        else to go, and stay connected. Both are called on the watching thread."""
        self._listeners = listeners
        self._progress = progress
        self._has_peers = has_peers
        self._loop = threading.get_ident()
        self._ended = threading.Event()
        self._addresses = {each.getsockname()[:2] for each in listeners}
        for each in listeners:
            each.setblocking(False)

    async def run(self) -> None:
        """Watch until cancelled."""
        try:
            threading.Thread(target=self._watch, name="blocked-loop", daemon=True).start()
        except RuntimeError as error:
            log.warning("a blocked event loop will not be noticed", reason=str(error))
        try:
            await trio.sleep_forever()
        finally:
            self._ended.set()

    def _watch(self) -> None:
        looks = 0
        while True:
            progress, used_s = self._progress(), time.process_time()
            if self._ended.wait(LOOK_S):
                return
            is_idle = time.process_time() - used_s < BUSY_SHARE * LOOK_S
            where = file_operation(self._loop) if is_idle and progress == self._progress() else ""
            looks = looks + 1 if where else 0
            if looks >= LOOKS and self._has_peers():
                self._turn_clients_away(where, progress)
                looks = 0

    def _turn_clients_away(self, where: str, progress: int) -> None:
        for sock in kept_sockets():
            with suppress(OSError):
                if self._is_clients(sock):
                    # Never `close`: the loop still uses the descriptor, whose number would be
                    # given to another file.
                    socket.socket.shutdown(sock, socket.SHUT_RDWR)
        with suppress(RuntimeError):  # on a further thread, as the log may be on the same volume
            threading.Thread(target=_complain, args=(where,), daemon=True).start()
        while not self._ended.wait(REFUSE_S) and progress == self._progress():
            for listener in self._listeners:
                with suppress(OSError):
                    while progress == self._progress():
                        listener.accept()[0].close()
        log.warning("event loop runs again, clients are served")

    def _is_clients(self, sock: socket.socket) -> bool:
        host, port = sock.getsockname()[:2]
        is_served = any((each, port) in self._addresses for each in (host, "0.0.0.0", "::"))
        return is_served and sock not in self._listeners


def _complain(where: str) -> None:
    log.error("disk hangs and blocks the event loop, clients are disconnected", where=where)


def file_operation(thread: int) -> str:
    """Return the innermost calls of `thread` if it is in a file operation, or else ""."""
    frame = sys._current_frames().get(thread)
    stack = traceback.walk_stack(frame) if frame else ()
    calls = [(each.f_globals.get("__name__"), each.f_code.co_name, line) for each, line in stack]
    own = list(dropwhile(lambda call: call[0] in _LIBRARY, calls))
    if not own or own[0][0] not in FILE_MODULES:
        return ""
    return " < ".join([f"{module}.{name}:{line}" for module, name, line in own[:_FRAMES_SHOWN]])
