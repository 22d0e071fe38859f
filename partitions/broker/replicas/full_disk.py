"""Refuses writes before the disk is full.

A failed write on a full disk ends the process, because it may be partly written. So each kind of
writer stops while its share of a minimum (`log.dirs.free.bytes.min`) is still free:

- At the minimum, clients stop (also those of the key-value store), as do imports and the copying of
  new replicas.
- At half of it, followers and the creation of replicas stop. Their Raft groups continue with the
  other replicas.
- At seven sixteenths, dead letters stop, on leaders and followers. Retention waits for them, so
  they may be what frees the disk.
- At three eighths, groups and transactions stop: all writes to internal topics, and transaction
  markers. They also leave what a start needs: one segment of the write-ahead log.
- At a quarter, work stops that frees more than it takes: compactions, short snapshots, and the
  key-value store's snapshots.

Votes, the metadata and trims are small, and are never refused. The same shares apply to a reserve
of inodes (`inodes`). If the broker's folders are on several file systems, the fullest one counts.

Free space is read every second, and whenever writes have taken half of what was left at the last
reading: an entry may grow both the write-ahead log and a segment. Bytes that are not durable yet
count as written. Nothing counts on the write-ahead log's preallocated files: zeros reserve no space
on a copy-on-write file system.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import NamedTuple

import structlog

from metadata.cluster.quorum.groups import STATE_DIRECTORIES
from partitions.broker.replicas.creation import PARTITIONS_DIRECTORY
from partitions.broker.replicas.inodes import InodeBudget
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import HEADER_BYTES, parse_header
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
"""Enough for the directory and the files of an empty replica, or for a new segment."""
_TRIM_BYTES_MAX = 4096
"""Even on a full disk, a follower accepts entries without records up to this size, such as a trim,
which frees space."""
_STEPS = 32
"""Admitted writes that are not durable yet are tracked in units of the minimum divided by this."""
_CLEARLY_MORE = 8
"""Refused writes resume only when the free space exceeds the minimum by 1/`_CLEARLY_MORE` of it."""
_FOLDERS = (PARTITIONS_DIRECTORY, "wal", *STATE_DIRECTORIES.values())
"""The folders whose free space counts. Others in the data directory are not the broker's, and may
be mount points of full file systems."""

# The multiples of the inode reserve at which each kind of write is refused.
_NEW_REPLICAS = 2
_CLIENTS = 1
_NEW_INTERNAL = 0.625  # the creation of internal topics
_FOLLOWERS = 0.5
_DEAD_LETTERS = 0.4375
_INTERNAL = 0.375  # writes to internal topics
_UPKEEP = 0.25  # the work that frees space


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
        """`directory` is the name for messages.

        `stop_replication(stop)` is called when entries from other leaders must be refused, and when
        they are accepted again. `fail(reason)` ends the broker if the directory cannot be read: it
        has then disappeared, and writes would be lost.
        """
        self._fs = fs
        self._reactor = reactor
        self._directory = directory
        self._free_bytes_min = free_bytes_min
        self._stop_replication = stop_replication
        self._fail = fail
        self._free_bytes = self._taken_bytes = 0
        """The free bytes at the last measurement, and the bytes admitted since."""
        self._pending_bytes = self._step_bytes = 0
        """Admitted bytes that are not durable yet. They collect in `_step_bytes`, and move to
        `_pending_bytes` when they reach 1/`_STEPS` of the minimum."""
        self._after_durable: Callable[[Callable[[], None]], None] = lambda callback: callback()
        self._backlog = WriteBacklog()
        self.start_bytes = 0
        """The free space that a start of the broker needs."""
        self.stops_coordinators = False
        """Whether the last write of a coordinator was refused, on a disk that is still low."""
        self._checks = 0
        self._inodes = InodeBudget()
        self._paths: list[str] = []
        """One path on each file system of the data directory, found by the first check."""
        self._fullest = ""
        """A path on the file system with the fewest free bytes."""
        self.full = False
        """Whether replicated entries are refused too: from half of the minimum, until all of it is
        free again."""
        self.low = False
        """Whether clients' writes are refused, because the free space is down to the minimum."""
        self.on_space: Callable[[], None] = lambda: None
        """Called every second while the disk is not `full`."""
        self.on_low: Callable[[], None] = lambda: None
        """Called whenever `low` or `full` changes."""
        self.check()

    def attach(self, engine: Engine) -> None:
        """Learn from `engine` when admitted writes are durable, and so show in the free space."""
        self._after_durable, self._backlog = engine.after_durable, engine.write_back.backlog

    def start(self) -> None:
        """Measure the free disk space now, and then every second."""
        if boundary_of(self._reactor).run("duty free space", self.check) and not self.full:
            self.on_space()  # it creates logs, so it is outside of the boundary
        self._reactor.call_at(self._reactor.now_us() + CHECK_US, self.start)

    def set_minimum(self, free_bytes_min: int) -> None:
        """Change the bytes that clients must leave free, and check the disk at once."""
        self._free_bytes_min = free_bytes_min
        self.check()

    def minimum(self) -> int:
        """Return how many bytes of the disk must stay free for clients' writes to be accepted."""
        return self._free_bytes_min

    def space(self, path: str | None = None) -> DiskSpace:
        """Return the space on the file system of `path`, by default the fullest; raises OSError."""
        volume = volume_of(self._fs, self._fullest if path is None else path)
        return DiskSpace(volume.total_bytes, volume.free_bytes, self._free_bytes_min)

    def take(self, size: int, by_coordinator: bool = False) -> None:
        """Admit a client's or a coordinator's write, or raise KAFKA_STORAGE_ERROR."""
        self._check_backlog()
        if not (self._admits_coordinator(size) if by_coordinator else self._admits(size)):
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, self._nearly_full())

    def take_dead_letters(self, size: int) -> None:
        """Admit a share group's batch of dead letters, or raise KAFKA_STORAGE_ERROR."""
        self._check_backlog()
        if not self._admits_dead_letters(size):
            raise KafkaError(
                ErrorCode.KAFKA_STORAGE_ERROR,
                f"the disk of {self._directory} is too full even for dead letters, and retention "
                "waits for them: add space, or free some with `quorate topic trim`",
            )

    def _check_backlog(self) -> None:
        if self._backlog.is_stuck and self._backlog.is_behind:
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, f"the disk of {self._directory} hangs")
        if self._backlog.is_full:
            text = f"the write-ahead log in {self._directory} has reached wal.max.bytes"
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, text)

    def _admits_dead_letters(self, size: int) -> bool:
        # They leave some space to the coordinator, which has to record that they are written.
        floor = self._internal_floor() + self._free_bytes_min // 16
        return self._allows(size, min(floor + size, self._free_bytes_min), _DEAD_LETTERS)

    def _admits_coordinator(self, size: int) -> bool:
        if self.takes_internal(size):
            self.stops_coordinators = False
        elif not self.stops_coordinators:
            self.stops_coordinators = True
            log.error("disk too full for groups and transactions", directory=self._directory)
        return not self.stops_coordinators

    def takes_internal(self, size: int) -> bool:
        """Admit `size` bytes of an internal topic or of transaction markers, if they fit."""
        return self._allows(size, self._internal_floor() + size, _INTERNAL)

    def _internal_floor(self) -> int:
        return max(self._free_bytes_min * 3 // 8, self.start_bytes)

    @property
    def shortage(self) -> str:
        """The limit that a `low` disk has reached, for messages; empty for any other disk."""
        if not self.low:
            return ""
        return "log.dirs.free.bytes.min" if self.is_tight else "too few free inodes: see `df -i`"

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
        """Admit a client's write to the key-value store and return "", or return why not."""
        return "" if self._admits(size) else self._nearly_full()

    def _admits(self, size: int) -> bool:
        """Admit a client's write of `size` bytes, if it fits.

        Refused writes can leave a disk just above its minimum of free space for good, so the disk
        is marked as `low` in that case too.
        """
        if not self.low and self._allows(size, self._free_bytes_min, _CLIENTS):
            return True
        if self.is_tight and not self._pending_bytes:
            self._set_low(True)
        return False

    def takes_command(self, size: int) -> bool:
        """Admit an entry of `size` bytes from the key-value store's leader, if it fits.

        The client's write may have been checked only against another broker's disk. Small entries
        are accepted with less free space than large ones, so that keys can still be deleted.
        """
        if size <= _TRIM_BYTES_MAX:
            return self._allows(size, self.upkeep_floor(), _UPKEEP)
        return not self._backlog.is_full and self.takes_replicated(size)

    def upkeep_floor(self) -> int:
        """Return the free bytes at which even work that frees space must stop."""
        return self._free_bytes_min // 4

    def takes_message(
        self,
        message: Message,
        size: int,
        *,
        is_new: bool,
        is_internal: bool,
        has_dead_letters: bool,
    ) -> bool:
        """Admit a leader's append or snapshot chunk if it fits; otherwise it must be dropped.

        `is_new` means that the replica is still being copied to this broker, `is_internal` that
        it belongs to a coordinator's topic, and `has_dead_letters` to a dead-letter topic.
        """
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
        if self.takes_replicated(size):
            return True
        if _has_only_markers(message):
            return self.takes_internal(size)
        return has_dead_letters and self._admits_dead_letters(size)

    def takes_replicated(self, size: int) -> bool:
        """Admit `size` bytes of replicated entries or of a new replica's files, if they fit.

        They must fit twice, because entries are also written to the write-ahead log.
        """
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
        """Return whether a periodic task may roll a segment, in order to compact or delete it."""
        if self.low:
            self.check()
        has_bytes = self._free_bytes - self._taken_bytes >= self.upkeep_floor() + REPLICA_BYTES
        return has_bytes and self._allows(0, 0, _UPKEEP)

    @property
    def is_tight(self) -> bool:
        """Whether the free space is below the minimum, or too close to it for a compaction."""
        return self._free_bytes < self._free_bytes_min + self._free_bytes_min // _CLEARLY_MORE

    def _allows(self, size: int, floor: int, inode_share: float) -> bool:
        """Admit a write if `floor` bytes and `inode_share` of the inode reserve stay free."""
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
        """Measure the free space, and decide `low` and `full`."""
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
        # Both flags clear at a higher level than they are set at, so that they do not flap.
        margin = self._free_bytes_min // _CLEARLY_MORE if self.low else 0
        lacks_inodes = inodes.is_below(_CLIENTS + (1 / _CLEARLY_MORE if self.low else 0))
        self._set_low(free < self._free_bytes_min + margin or lacks_inodes)
        floor = self._free_bytes_min if self.full else self._free_bytes_min // 2
        self._set_full(free < floor or inodes.is_below(_CLIENTS if self.full else _FOLLOWERS))

    def _folders(self) -> Iterator[str]:
        """Yield the broker's folders and every partition's: each may be a mount point or a link."""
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
