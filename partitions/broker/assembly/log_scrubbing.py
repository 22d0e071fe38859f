"""Slowly reads all of a broker's replicas, one after the other, to find corrupt data that no
consumer happens to read. This is called the *scrub*.

The reads run on the reader threads, so the event loop does not wait, and data from the disk does
not stay in the page cache. A damaged replica goes offline, as if a consumer had read it. The
scrub's position is saved now and then (from feature level 6 on), so that it resumes there after a
restart.
"""

from contextlib import closing, suppress
from functools import partial
from struct import Struct
from typing import NamedTuple

import structlog
from crc32c import crc32c

from metadata.cluster.live_settings import LiveSettings
from partitions.broker.ops.stored_data import ScrubStatistics
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage.scrub import LogScrub
from raftlog.boundary import PeriodicTask, boundary_of
from raftlog.errors import CorruptLog, ReadFailed, WouldBlock
from raftlog.seams import FileSystem, Reactor

log = structlog.get_logger()

POSITION_NAME = "scrub.position"
STEP_BYTES_MIN, STEP_BYTES_MAX = 32 * 1024, 1024 * 1024
"""The background search for corrupt data reads between these numbers of bytes at a time. For its
rate limit, each read counts as at least the minimum."""
FIRST_PASS_MS = 600_000
"""If no progress was saved, the first background search of all replicas for corrupt data begins at
most this long after the broker's start."""
RETRY_US = 1_000_000
"""The background search for corrupt data pauses this long after the broker's start, after it has
read all replicas, and after a failed read."""
SAVE_US = 10_000_000
_MAGIC = b"QScrb\x00\x00\x01"
_POSITION = Struct("<8sQQqq")


class Position(NamedTuple):
    """The progress of the scrub, which reads all replicas to find damaged data. It is saved across
    restarts."""

    group: int = 0
    """The Raft group whose replica is being checked, or 0 while no check is under way. Replicas are
    checked in the order of these ids."""
    offset: int = 0
    began_ms: int = 0
    """The current or last check of all replicas for corrupt data began at this wall-clock time."""
    finished_ms: int = 0
    """The last complete check of all replicas for corrupt data ended at this wall-clock time. It is
    0 if there was none."""


def encode_position(position: Position) -> bytes:
    """Serialize the progress of the background search for corrupt data, with a checksum, for the
    file `scrub.position`."""
    body = _POSITION.pack(_MAGIC, *position)
    return body + crc32c(body).to_bytes(4, "little")


def read_position(fs: FileSystem) -> Position:
    """Return the saved progress of the background search for corrupt data, or the starting position
    if its file is missing or damaged."""
    with suppress(OSError), closing(fs.open(POSITION_NAME)) as file:
        data = file.pread(_POSITION.size + 4, 0)
        if len(data) > _POSITION.size:
            position = Position(*_POSITION.unpack_from(data)[1:])
            if encode_position(position) == data:
                return position
    return Position()


class BrokerScrub:
    """Searches for corrupt data in the background: it reads the logs of all replicas of one broker
    at a limited rate, and takes damaged replicas offline."""

    def __init__(
        self, reactor: Reactor, fs: FileSystem, live: LiveSettings, manager: ReplicaManager
    ) -> None:
        self.position = read_position(fs)
        self.read_bytes = self.passes = self.corrupt = 0
        self._reactor = reactor
        self._fs = fs
        self._live = live
        self._manager = manager
        self._started_ms = 0
        self._groups: list[int] = []
        """The replicas of these Raft groups have yet to be checked for corrupt data in the current
        round. The next one is at the end of the list."""
        self._current: tuple[PartitionReplica, LogScrub] | None = None
        self._task = PeriodicTask(reactor, "scrub", self._step)
        """Not scheduled before `start`, nor while a disk read is in flight."""
        self._saved_us = 0
        self._is_saving = False

    def statistics(self) -> ScrubStatistics:
        """Return the counters and the progress of the background search for corrupt data, for the
        metrics."""
        left = len(self._groups) + (self._current is not None) if self.position.group else 0
        finished_ms = self.position.finished_ms
        return ScrubStatistics(self.read_bytes, self.passes, self.corrupt, left, finished_ms)

    def start(self) -> None:
        """Start the background search for corrupt data, from where it was when its progress was
        last saved."""
        self._started_ms = self._reactor.wall_ms()
        self._list_groups()
        self._task.after(RETRY_US)

    def settings_changed(self) -> None:
        """Wake the background search for corrupt data, because its configured rate or interval may
        have changed."""
        if self._task.is_due:
            self._task.after(0)

    def _step(self, failure: ReadFailed | None = None) -> None:
        rate = self._live.integer("log.scrub.bytes.per.second")
        if failure is not None:
            self._task.after(RETRY_US)
        elif not rate:
            self._task.after(FIRST_PASS_MS * 1000)
        elif not self.position.group:
            self._begin_if_due()
        elif (current := self._next()) is None:
            self._finish()
        else:
            self._read(*current, rate)

    def _begin_if_due(self) -> None:
        now_ms, interval_ms = self._reactor.wall_ms(), self._live.integer("log.scrub.interval.ms")
        began_ms = self.position.began_ms
        if not 0 < began_ms <= now_ms:
            began_ms = min(self._started_ms, now_ms) - max(0, interval_ms - FIRST_PASS_MS)
        if now_ms < began_ms + interval_ms:
            self._task.after(min(began_ms + interval_ms - now_ms, FIRST_PASS_MS) * 1000)
            return
        self.position = self.position._replace(group=1, offset=0, began_ms=now_ms)
        self._list_groups()
        self._task.after(0)

    def _list_groups(self) -> None:
        groups = [group for group in self._manager.replicas if group >= self.position.group]
        self._groups = sorted(groups, reverse=True)

    def _next(self) -> tuple[PartitionReplica, LogScrub] | None:
        """Return the next replica to check for corrupt data, with the `LogScrub` that reads its
        log, or None when all have been checked. Replicas that were deleted, or are being replaced
        by a snapshot, are skipped."""
        if self._current is not None:
            replica, scrub = self._current
            if not scrub.is_over and self._manager.is_steady(replica):
                return self._current
        self._current = None
        while self._groups and self._current is None:
            found = self._manager.replicas.get(group := self._groups.pop())
            if found is not None and self._manager.is_steady(found):
                offset = self.position.offset if group == self.position.group else 0
                self._current = found, LogScrub(found.log, offset)
        return self._current

    def _read(self, replica: PartitionReplica, scrub: LogScrub, rate: int) -> None:
        size, current, self._current = 0, self._current, None  # if it fails, the next one follows
        try:
            with replica.log.files.nowait():
                size = scrub.step(min(max(rate, STEP_BYTES_MIN), STEP_BYTES_MAX))
        except WouldBlock as blocked:
            self._current = current
            blocked.wait(self._task.later(self._step))
            return
        except CorruptLog as error:
            self.corrupt += 1
            scrub.is_over = True
            replica.group_handle.take_offline(str(error))
        self._current = current
        self.read_bytes += size
        self.position = self.position._replace(group=replica.group, offset=scrub.offset)
        if self._reactor.now_us() >= self._saved_us + SAVE_US:
            self._save()
        self._task.after(max(size, STEP_BYTES_MIN) * 1_000_000 // rate)

    def _finish(self) -> None:
        self.passes += 1
        self.position = Position(0, 0, self.position.began_ms, self._reactor.wall_ms())
        self._save()
        self._task.after(RETRY_US)

    def _save(self) -> None:
        """Save, in the background, how far the search for corrupt data has come. There is no fsync:
        if the file is lost, some data is only read again."""
        if not self._is_saving and self._manager.files.tables.has_catalogs():
            self._saved_us, self._is_saving = self._reactor.now_us(), True
            saved = partial(self._saved, self.position)
            self._reactor.offload(partial(self._write, self.position), saved, background=True)

    def _write(self, position: Position) -> None:
        with closing(self._fs.open(POSITION_NAME, create=True)) as file:
            file.pwrite([encode_position(position)], 0)

    def _saved(self, position: Position, error: BaseException | None) -> None:
        self._is_saving = False
        if isinstance(error, OSError):
            log.warning("the scrub's position could not be saved", reason=str(error))
        elif isinstance(error, Exception):
            boundary_of(self._reactor).contain("duty scrub", error)
        elif error is not None:
            raise error
        elif position.finished_ms != self.position.finished_ms:
            self._save()
