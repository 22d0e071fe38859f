"""Refuses writes of clients before the disk is full.

A failed write on a full disk ends the process, because it may be partly written. So Produce
requests are refused below a minimum of free space, and accepted again when there is clearly more.
Leaders on other brokers do not know about this disk: their appends are accepted down to half of the
minimum. Below that their groups continue with the other replicas, and this one catches up when
there is space.

Free space is checked every second and every CHECK_BYTES. In between, the size of produced batches
is subtracted, so that a fast producer cannot exceed the limit unnoticed.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

import structlog

from partitions.errors import ErrorCode, KafkaError
from raftlog.boundary import boundary_of
from raftlog.seams import FileSystem, Reactor

log = structlog.get_logger()

CHECK_US = 1_000_000
CHECK_BYTES = 32 * 1024 * 1024
_CLEARLY_MORE = 8
"""Writes are accepted again at the minimum plus this part of it (hysteresis)."""


class DiskSpace(NamedTuple):
    """The file system of a data directory, in bytes."""

    total: int
    free: int
    minimum: int
    """With less free space, writes of clients are refused."""


class DiskGuard:
    """Checks the free space of one data directory."""

    def __init__(
        self,
        fs: FileSystem,
        reactor: Reactor,
        directory: str,
        free_bytes_min: int,
        stop_replication: Callable[[bool], None],
        fail: Callable[[str], None],
    ) -> None:
        """`stop_replication(stop)` is called when entries of other leaders must be refused, and
        when they are accepted again. `directory` is for messages. `fail(reason)` ends the broker if
        the directory cannot be read: then it is missing, and writes would be lost."""
        self._fs = fs
        self._reactor = reactor
        self._directory = directory
        self._free_bytes_min = free_bytes_min
        self._stop_replication = stop_replication
        self._fail = fail
        self._room_bytes = self._unseen_bytes = 0
        """Free bytes above the minimum, and bytes until the next check."""
        self.full = False
        """Less than half of the minimum is free: entries of other leaders are refused as well."""
        self.low = False
        """Less than the minimum is free: writes of clients are refused."""
        self.on_room: Callable[[], None] = lambda: None
        """Called every second while there is enough space."""
        self.on_low: Callable[[], None] = lambda: None
        """Called when `low` changed."""
        self.check()

    def start(self) -> None:
        """Start to check every second."""
        if boundary_of(self._reactor).run("duty free space", self.check) and not self.full:
            self.on_room()  # it creates logs, so it is outside of the boundary
        self._reactor.call_at(self._reactor.now_us() + CHECK_US, self.start)

    def set_minimum(self, free_bytes_min: int) -> None:
        """Change the minimum."""
        self._free_bytes_min = free_bytes_min
        self.check()

    def space(self) -> DiskSpace:
        """Raises OSError if the file system cannot be read."""
        return DiskSpace(self._fs.total_bytes(), self._fs.free_bytes(), self._free_bytes_min)

    def take(self, size: int) -> None:
        """Account for a client's write of `size` bytes; raises KAFKA_STORAGE_ERROR if it must be
        refused."""
        if size > self._unseen_bytes and not self.low:
            self.check()
        if self.low or size > self._room_bytes:
            raise KafkaError(
                ErrorCode.KAFKA_STORAGE_ERROR,
                f"the disk of {self._directory} is nearly full: less than "
                f"{self._free_bytes_min} bytes (log.dirs.free.bytes.min) would stay free",
            )
        self._room_bytes -= size
        self._unseen_bytes -= size

    def check(self) -> None:
        """Read the free space from the file system."""
        try:
            free = self._fs.free_bytes()
        except OSError as error:
            self.low = True
            self._fail(
                f"the data directory {self._directory} is gone ({error.strerror or error}): was it "
                "removed or moved away, or its disk unmounted?"
            )
            return
        self._room_bytes = free - self._free_bytes_min
        self._unseen_bytes = min(self._room_bytes, CHECK_BYTES)
        margin = self._free_bytes_min // _CLEARLY_MORE if self.low else 0
        low = self._room_bytes < margin
        if low is not self.low:
            self.low = low
            self._tell(free)
            self.on_low()
        full = free < (self._free_bytes_min if self.full else self._free_bytes_min // 2)
        if full is not self.full:
            self.full = full
            self._stop_replication(full)

    def _tell(self, free: int) -> None:
        facts = {"directory": self._directory, "free_bytes": free}
        if self.low:
            log.error("disk nearly full, refusing writes", minimum=self._free_bytes_min, **facts)
        else:
            log.warning("disk has room again, accepting writes", **facts)
