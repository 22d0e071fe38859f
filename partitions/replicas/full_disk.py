"""Refuses writes before the disk is full.

A failed write on a full disk ends the process, because it may be partly written. So each kind of
writer stops while its share of a minimum (`log.dirs.free.bytes.min`) is still free:

- At the minimum, clients stop (also those of the key-value store), as do imports and the copying of
  new replicas.
- At five eighths, the coordinators of groups and transactions stop, so that they leave replication
  its share. But replication may have taken the disk there, and groups must go on then too. So the
  internal topics may grow by another sixteenth, wherever above three eighths the disk stands.
- At half of it, followers and the creation of replicas stop. Their Raft groups continue with the
  other replicas.
- At three eighths, followers also refuse internal topics and transaction markers. They always leave
  what a start needs: one segment of the write-ahead log.
- At a quarter, work stops that frees more than it takes: compactions, short snapshots, and the
  key-value store's snapshots.

Votes, the metadata and trims are small, and are never refused. The same shares apply to a reserve
of inodes (`inodes`). If the broker's folders are on several file systems, the fullest one counts.

Free space is read every second, and whenever writes have taken half of what was left at the last
reading: an entry may grow both the write-ahead log and a segment. Bytes that are not durable yet
count as written. Nothing counts on the write-ahead log's preallocated files: zeros reserve no space
on a copy-on-write file system.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import NamedTuple

import structlog

from metadata.quorum.groups import STATE_DIRECTORIES
from partitions.errors import ErrorCode, KafkaError
from partitions.records import HEADER_BYTES, parse_header
from partitions.replicas.creation import PARTITIONS_DIRECTORY
from partitions.replicas.inodes import InodeBudget
from raftlog.boundary import boundary_of
from raftlog.engine import Engine
from raftlog.engine.network.frames import has_data
from raftlog.engine.pacing.write_back import WriteBacklog
from raftlog.messages import AppendRequest, Message, SnapshotChunk
from raftlog.seams import FileSystem, Reactor
from raftlog.types import EntryKind
from raftlog.volumes import one_per_volume, volume_of

log = structlog.get_logger()

CHECK_US = 1_000_000
CHECK_BYTES = 32 * 1024 * 1024
REPLICA_BYTES = 32 * 1024
"""This much space is enough for the directory and the files of an empty replica, or for a new
segment."""
_TRIM_BYTES_MAX = 4096
"""Even on a full disk, a follower accepts Raft entries without records up to this size, such as one
that advances the log start offset and so frees space."""
_STEPS = 32
"""Writes that were accepted but are not durable yet count as used disk space. They are tracked in
coarse units, whose size is `log.dirs.free.bytes.min` divided by this number."""
_CLEARLY_MORE = 8
"""Once writes were refused for lack of disk space, they resume only when the free space exceeds the
configured minimum by 1/`_CLEARLY_MORE` of that minimum (hysteresis)."""
_FOLDERS = (PARTITIONS_DIRECTORY, "wal", *STATE_DIRECTORIES.values())
"""Free space is measured only for these folders of a data directory. Other folders in it do not
belong to the broker, and may be mount points of file systems that are full."""
_NEW_REPLICAS, _CLIENTS, _NEW_INTERNAL, _FOLLOWERS, _INTERNAL, _UPKEEP = (
    2,
    1,
    0.625,
    0.5,
    0.375,
    0.25,
)
"""The broker keeps a number of inodes free as a reserve. Each kind of write is refused when the
free inodes fall to its multiple of that reserve: first the creation of replicas, then clients'
writes, then the creation of internal topics, replication, writes to internal topics, and last the
work that frees space, such as compaction."""
_ALLOWANCE = 16
"""Below the coordinators' share, the internal topics may still grow by the minimum divided by
this."""


class DiskSpace(NamedTuple):
    """The size and the free space of one file system of a data directory, in bytes."""

    total: int
    free: int
    minimum: int
    """Clients' writes are refused when the file system has fewer free bytes than this."""


class DiskGuard:
    """Tracks the free space of one data directory, and admits or refuses each write."""

    def __init__(
        self,
        fs: FileSystem,
        reactor: Reactor,
        directory: str,
        free_bytes_min: int,
        stop_replication: Callable[[bool], None],
        fail: Callable[[str], None],
    ) -> None:
        """`stop_replication(stop)` is called when entries from other leaders must be refused,
        and when they are accepted again. `directory` is the name for messages. `fail(reason)`
        ends the broker if the directory cannot be read: it has then disappeared, and writes
        would be lost."""
        self._fs = fs
        self._reactor = reactor
        self._directory = directory
        self._free_bytes_min = free_bytes_min
        self._stop_replication = stop_replication
        self._fail = fail
        self._free_bytes = self._taken_bytes = 0
        """These are the disk's free bytes when they were last measured, and the bytes of the writes
        admitted since then."""
        self._pending_bytes = self._step_bytes = 0
        """Together these count the bytes of admitted writes that are not durable yet. Bytes collect
        in `_step_bytes`, and move to `_pending_bytes` when they reach 1/`_STEPS` of the minimum
        free space."""
        self._after_durable: Callable[[Callable[[], None]], None] = lambda callback: callback()
        self._backlog = WriteBacklog()
        self.start_bytes = 0
        """The free space that a start of the broker needs."""
        self._allowance_used = self._allowance_from = 0
        """The bytes that internal topics have taken below the coordinators' share, and the free
        space before they did."""
        self.stops_coordinators = False
        """Whether the last write of a coordinator was refused, on a disk that is still low."""
        self._checks = 0
        self._inodes = InodeBudget()
        self._paths: list[str] = []
        """This has one path on each file system of the data directory. The first check fills it."""
        self._fullest = ""
        """This is a path on the file system that has the fewest free bytes."""
        self.full = False
        """This is true while the free disk space is below half of `log.dirs.free.bytes.min`, so
        that even entries replicated from other brokers are refused."""
        self.low = False
        """This is true while the free disk space is down to `log.dirs.free.bytes.min`, so that
        clients' writes are refused."""
        self.on_space: Callable[[], None] = lambda: None
        """This callback runs every second while the disk has enough free space to accept replicated
        entries."""
        self.on_low: Callable[[], None] = lambda: None
        """This callback runs whenever the broker starts or stops refusing clients' writes (`low`)
        or replicated entries (`full`) for lack of disk space."""
        self.check()

    def attach(self, engine: Engine) -> None:
        """Give this object the Raft engine, from which it learns when the writes that it has
        allowed have become durable, and so show in the measured free space."""
        self._after_durable, self._backlog = engine.after_durable, engine.write_back.backlog

    def start(self) -> None:
        """Measure the free disk space now, and then every second."""
        if boundary_of(self._reactor).run("duty free space", self.check) and not self.full:
            self.on_space()  # it creates logs, so it is outside of the boundary
        self._reactor.call_at(self._reactor.now_us() + CHECK_US, self.start)

    def set_minimum(self, free_bytes_min: int) -> None:
        """Change the number of bytes that clients have to leave free, and check the disk at
        once."""
        self._free_bytes_min = free_bytes_min
        self.check()

    def minimum(self) -> int:
        """Return how many bytes of the disk must stay free for clients' writes to be accepted."""
        return self._free_bytes_min

    def space(self, path: str | None = None) -> DiskSpace:
        """Return the space on the file system of `path`, or by default on the one with the fewest
        free bytes. Raises OSError if it cannot be read."""
        volume = volume_of(self._fs, self._fullest if path is None else path)
        return DiskSpace(volume.total_bytes, volume.free_bytes, self._free_bytes_min)

    def take(self, size: int, by_coordinator: bool = False) -> None:
        """Account for a client's or a coordinator's write of `size` bytes; raises
        KAFKA_STORAGE_ERROR if it must be refused."""
        if self._backlog.is_stuck and self._backlog.is_behind:
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, f"the disk of {self._directory} hangs")
        if self._backlog.is_full:
            text = f"the write-ahead log in {self._directory} has reached wal.max.bytes"
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, text)
        if not (self._admits_coordinator(size) if by_coordinator else self._admits(size)):
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, self._nearly_full())

    def _admits_coordinator(self, size: int) -> bool:
        has_allowance = (self._allowance_used + size) * _ALLOWANCE <= self._free_bytes_min
        floor = self._coordinators_floor()
        if (self._free_bytes > floor and self._allows(size, floor, _INTERNAL)) or (
            has_allowance and self.takes_internal(size)
        ):
            self.stops_coordinators = False
        elif not self.stops_coordinators:
            self.stops_coordinators = True
            log.error("disk too full for groups and transactions", directory=self._directory)
        return not self.stops_coordinators

    def _coordinators_floor(self) -> int:
        return self._free_bytes_min * 5 // 8

    def takes_internal(self, size: int) -> bool:
        """Return whether the disk has space for `size` bytes of an internal topic or of transaction
        markers, and count them as used if so."""
        floor = max(self._free_bytes_min * 3 // 8, self.start_bytes)
        if not self._allows(size, floor + size, _INTERNAL):
            return False
        self._allowance_used += size
        return True

    def _nearly_full(self) -> str:
        if not self._inodes.admits_write(_CLIENTS + 1 / _CLEARLY_MORE):
            return (
                f"the disk of {self._directory} is nearly full: fewer than "
                f"{self._inodes.reserve} inodes would stay free"
            )
        return (
            f"the disk of {self._directory} is nearly full: less than "
            f"{self._free_bytes_min} bytes (log.dirs.free.bytes.min) would stay free"
        )

    def refusal(self, size: int) -> str:
        """Admit a client's write of `size` bytes to the key-value store and return an empty string,
        or return the reason for refusing it."""
        return "" if self._admits(size) else self._nearly_full()

    def _admits(self, size: int) -> bool:
        """Return whether the disk has space for a client's write of `size` bytes, and count the
        bytes as used if so.

        Refused writes can leave a disk just above its minimum of free space for good, so the disk
        is marked as `low` in that case too.
        """
        if not self.low and self._allows(size, self._free_bytes_min, _CLIENTS):
            return True
        if self.is_tight and not self._pending_bytes:
            self._set_low(True)
        return False

    def takes_command(self, size: int) -> bool:
        """Return whether the disk has space for a Raft entry of `size` bytes from the leader of the
        embedded key-value store, and count the bytes as used if so.

        The client's write may have been checked only against another broker's disk. Small entries
        are accepted with less free space than large ones, so that keys can still be deleted.
        """
        if size <= _TRIM_BYTES_MAX:
            return self._allows(size, self.upkeep_floor(), _UPKEEP)
        return not self._backlog.is_full and self.takes_replicated(size)

    def upkeep_floor(self) -> int:
        """Return the free bytes at which even work that frees space, such as compaction, has to
        stop."""
        return self._free_bytes_min // 4

    def takes_message(
        self, message: Message, size: int, *, is_new: bool, is_internal: bool
    ) -> bool:
        """Return whether the disk has space for a leader's Raft append or snapshot chunk of `size`
        bytes, and count the bytes as used if so. Otherwise the message must be dropped. `is_new`
        means that the replica is still being copied to this broker, and `is_internal` that it
        belongs to a coordinator's topic."""
        half = self._free_bytes_min // 2
        if not (self.low or is_new) and self._allows(size, half + size, _FOLLOWERS):
            return True
        is_whole = type(message) is SnapshotChunk and message.done and not message.cursor
        if not has_data(message):
            return size <= _TRIM_BYTES_MAX or self._allows(size, half // 2, _UPKEEP)
        if is_new:
            # The last one passes the minimum, so that the broker reports why the copy stands.
            return not self.low and self._allows(
                size, max(half + size, self._free_bytes_min - size), _CLIENTS
            )
        if is_whole:
            return self._allows(size, half // 2, _UPKEEP)
        if is_internal:
            return self.takes_internal(size)
        return self.takes_replicated(size) or (
            _has_only_markers(message) and self.takes_internal(size)
        )

    def takes_replicated(self, size: int) -> bool:
        """Return whether the disk has space for `size` bytes of replicated entries or of a new
        replica's files, and count them as used if so. Twice that size has to fit, because entries
        are also written to the write-ahead log."""
        if not self.full and self._allows(size, self._free_bytes_min // 2 + size, _FOLLOWERS):
            return True
        if self.low and not self._pending_bytes:
            self._set_full(True)
        return False

    def has_inodes_for_replica(self, *, is_internal: bool) -> bool:
        """Return whether enough inodes are free to create another replica."""
        if self._inodes.reserve:
            self.check()
        return not self._inodes.is_below(_NEW_INTERNAL if is_internal else _NEW_REPLICAS)

    def has_space_to_roll(self) -> bool:
        """Return whether there is space to roll a segment, which periodic tasks do in order to
        compact or delete it."""
        if self.low:
            self.check()
        has_bytes = self._free_bytes - self._taken_bytes >= self.upkeep_floor() + REPLICA_BYTES
        return has_bytes and self._allows(0, 0, _UPKEEP)

    @property
    def is_tight(self) -> bool:
        """Whether the free disk space is below `log.dirs.free.bytes.min`, or so close to it that no
        compaction fits above it."""
        return self._free_bytes < self._free_bytes_min + self._free_bytes_min // _CLEARLY_MORE

    def _allows(self, size: int, floor: int, inode_share: float) -> bool:
        """Admit a write of `size` bytes and count it as used space, if at least `floor` bytes and
        `inode_share` times the inode reserve stay free. Return whether it was admitted."""
        inodes = self._inodes
        if inodes.writes >= inodes.unchecked_until:
            self.check()
            if not inodes.admits_write(inode_share):
                return False
        unseen = self._taken_bytes + size
        # Read the file system again only when the last reading may no longer cover this write.
        # Bytes count twice, because they go to the write-ahead log and to a segment.
        if unseen > CHECK_BYTES or 2 * (unseen + self._pending_bytes) > self._free_bytes - floor:
            self.check()
            if size + 2 * self._pending_bytes > self._free_bytes - floor:
                return False
        inodes.writes += 1
        self._taken_bytes += size
        self._step_bytes += size
        if self._step_bytes * _STEPS >= self._free_bytes_min:
            step, self._step_bytes = self._step_bytes, 0
            self._pending_bytes += step
            self._after_durable(partial(self._is_durable, step, self._checks))
        return True

    def _is_durable(self, size: int, checks: int) -> None:
        self._pending_bytes -= size
        if checks != self._checks:
            self._taken_bytes += size  # The last check may have come before the write.

    def check(self) -> None:
        """Measure the free space of the data directory's file systems, and decide whether to refuse
        clients' writes (`low`) and replicated entries (`full`)."""
        try:
            self._paths = self._paths or one_per_volume(self._fs, self._folders)
            volumes = {path: volume_of(self._fs, path) for path in self._paths}
        except OSError as error:
            self.low = True
            self._fail(
                f"the data directory {self._directory} is gone ({error.strerror or error}): was it "
                "removed or moved away, or its disk unmounted?"
            )
            return
        free, self._fullest = min([(each.free_bytes, path) for path, each in volumes.items()])
        self._free_bytes, self._taken_bytes = free, 0
        inodes = self._inodes
        inodes.update(volumes.values())
        if inodes.has_unseen_writes:
            self._after_durable(partial(inodes.are_durable, inodes.writes))
        self._checks += 1
        # What a compaction frees may be written again.
        self._allowance_used = max(0, min(self._allowance_used, self._allowance_from - free))
        if not self._allowance_used:
            self._allowance_from = min(free, self._coordinators_floor())
        # Both flags clear at a higher level than they are set at, so that they do not flap.
        margin = self._free_bytes_min // _CLEARLY_MORE if self.low else 0
        lacks_inodes = inodes.is_below(_CLIENTS + (1 / _CLEARLY_MORE if self.low else 0))
        self._set_low(free < self._free_bytes_min + margin or lacks_inodes)
        floor = self._free_bytes_min if self.full else self._free_bytes_min // 2
        self._set_full(free < floor or inodes.is_below(_CLIENTS if self.full else _FOLLOWERS))

    def _folders(self) -> Iterator[str]:
        """Yield the broker's folders and every partition's, since each may be a mount point or a
        link."""
        yield from _FOLDERS
        with suppress(OSError):  # The start reports that.
            for name in self._fs.listdir(PARTITIONS_DIRECTORY):
                yield f"{PARTITIONS_DIRECTORY}/{name}"

    def _set_low(self, low: bool) -> None:
        if low is not self.low:
            self.low, self.stops_coordinators = low, False
            self._tell(self._free_bytes)
            self.on_low()

    def _set_full(self, full: bool) -> None:
        if full is not self.full:
            self.full = full
            self._stop_replication(full)
            self.on_low()

    def _tell(self, free: int) -> None:
        facts: dict[str, object] = {"directory": self._directory, "free_bytes": free}
        if self._fullest:
            facts["fullest"] = self._fullest
        if self._inodes.reserve:
            facts |= {"free_inodes": self._inodes.free, "reserved_inodes": self._inodes.reserve}
        if self.low:
            log.error("disk nearly full, refusing writes", minimum=self._free_bytes_min, **facts)
        else:
            log.warning("disk has free space again, accepting writes", **facts)


def _has_only_markers(message: Message) -> bool:
    return type(message) is AppendRequest and all(
        len(entry.payload) >= HEADER_BYTES and parse_header(entry.payload).control
        for entry in message.entries
        if entry.kind is EntryKind.DATA
    )
