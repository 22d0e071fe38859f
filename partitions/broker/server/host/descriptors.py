"""Manages the broker's file descriptors: raises the limit, divides it between log files and
clients, and keeps a few descriptors in reserve.

With that division (`partitions.broker.assembly.descriptor_budget`), opening a file should never
fail. If it does, because the system has no descriptors left or the limit was lowered, a reserved
descriptor is used. The partitions then keep as few files open as they can, and new clients are
refused until the reserve is full again.
"""

import resource
import time
from collections.abc import Callable
from typing import NoReturn

import structlog
import trio

from metadata.cluster.settings import BrokerSettings
from partitions.broker.assembly.descriptor_budget import RESERVE, divide, require_enough
from partitions.broker.storage.files import OPEN_FILES_MAX, FileLimits
from raftlog import system
from raftlog.disk.reserve import Reserve

log = structlog.get_logger()

LIMIT_MAX = 1 << 20
"""The broker uses at most this many file descriptors, also on systems without a limit."""
CHECK_S = 1.0
SHORTAGE_S = 60.0
"""After opening a file has failed for lack of file descriptors, the broker keeps as few log files
open as it can for this many seconds."""


def raise_limit() -> int:
    """Raise the soft limit on file descriptors to the hard one (`ulimit -Hn`), and return it."""
    system.raise_descriptor_limit(LIMIT_MAX)
    return _limit()


def _limit() -> int:
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return LIMIT_MAX if soft == resource.RLIM_INFINITY else min(soft, LIMIT_MAX)


class Descriptors:
    """Divides a running broker's file descriptors between partition files and client connections.
    It also holds a few spare ones, for when the system has none left."""

    def __init__(self, settings: BrokerSettings, peers: int, files: FileLimits) -> None:
        """Divide the process's file descriptors between their uses, and write the resulting limits
        on open log files into `files`. Raise Misconfigured if `ulimit -n` is too low."""
        self._settings = settings
        self._files = files
        self.reserve = Reserve(RESERVE, self._on_shortage)
        self._short_until = 0.0
        self.budget = divide(
            raise_limit(), settings, peers, settings.integer("log.cleaner.threads")
        )
        require_enough(self.budget)
        self.reserve.refill()
        self._limit_files()

    async def follow(self, needs: Callable[[], tuple[int, int, bool]]) -> NoReturn:
        """Divide the file descriptors between log files and clients again every second, because
        `prlimit` may change the limit, and the broker's other needs may change.

        `needs` returns the numbers of other brokers and of compactions, and whether there is an
        object store.
        """
        while True:
            self.budget = divide(_limit(), self._settings, *needs())
            self.reserve.refill()
            self._limit_files()
            await trio.sleep(CHECK_S)

    def _limit_files(self) -> None:
        is_short = time.monotonic() < self._short_until
        self._files.idle = OPEN_FILES_MAX if is_short else self.budget.idle_files
        self._files.pinned = 0 if is_short else self.budget.pinned_files

    def refusal(self, connections: int) -> str | None:
        """Check whether there is a file descriptor for one more client, when `connections` are
        already open. Return None if so, and otherwise a text that names the exhausted limit."""
        limit, clients, *_ = self.budget
        if connections >= clients:
            return f"{clients} of the {limit} file descriptors of this process (ulimit -n)"
        name = self.reserve.refill()
        return None if name is None else f"no file descriptors are left ({name})"

    def _on_shortage(self, limit: str) -> None:
        now = time.monotonic()
        if now >= self._short_until:
            log.error(
                "no file descriptors are left",
                limit=limit,
                action="The broker uses its reserve, and may refuse new clients. Raise the limit",
            )
        self._short_until = now + SHORTAGE_S
        self._limit_files()

    def close(self) -> None:
        """Close the file descriptors that are held in reserve."""
        self.reserve.close()
