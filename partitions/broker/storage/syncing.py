"""Tracks the unsynced files of a log, and makes the jobs that sync them.

Jobs run on a storage thread, one at a time per log; everything else runs on the event loop. A job
syncs the files that were dirty when it was created. It does not change the log's state in memory,
except that it lets those files be closed. An error in a job ends the process, unless it is
CorruptLog, which only takes the partition offline. That is raised if the log's directory is missing
after its files were synced, or if a batch that is needed for `log.snapshot` is damaged.

A job takes these steps in this order, so that a crash may come between any two:

1. Sync the segments' dirty `.log` and `.raft` files.
2. Write the files with the producers' state, which describe those segments.
3. Sync the directory, and its parent, so that new names are durable.
4. Update `log.catalog`, the summary of the `.raft` files, which must only describe durable bytes.
5. Replace the manifest (`log.snapshot`) atomically. From then on, a restart ignores the segments
   that the log has dropped.
6. Allow the files that the manifest no longer needs to be deleted.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from struct import Struct
from struct import error as StructError
from typing import NamedTuple

from partitions.broker.storage.closed_writes import ClosedWrites
from partitions.broker.storage.file_system import PartitionFile
from partitions.broker.storage.files import FileCache
from partitions.broker.storage.removal import UnusedFiles
from partitions.broker.storage.segment import Segment
from partitions.broker.storage.snapshot_manifest import (
    FORMER_NAME,
    MANIFEST_NAME,
    RECENT_NAME,
    encode_states,
)
from partitions.broker.storage.states.log_states import StatesSnapshot
from partitions.protocol.log_config import segment_name
from raftlog.errors import CorruptLog
from raftlog.seams import File
from raftlog.types import Buffer

PINNED_MAX = 2048
"""Once all logs of a broker together have this many unsynced files, a log that has DIRTY_MIN or
more of them begins no new segment until it has been synced."""
DIRTY_MIN = 6
"""A log with fewer unsynced files than this may always begin a new segment. One with more has to
wait for a sync if the whole broker has PINNED_MAX unsynced files."""
RECENT_BYTES = 64 * 1024
"""A log that was just opened may have written to the end of a file, but at most this many bytes. If
the file must be closed before it is synced, the sync reads that many back, to verify that no write
was lost."""
_DETAIL = Struct("<BQIQQQ")
_VERSION = 1


class Detail(NamedTuple):
    """The part of a checkpoint that is opaque to the write-ahead log: the partition log's identity,
    and its active segment's base offset, size, and size of the `.raft` file."""

    birth: tuple[int, int]
    base: int
    size: int
    side_size: int


def encode_detail(birth: tuple[int, int], base: int, size: int, side_size: int) -> bytes:
    """Encode the part of a checkpoint that only the partition's log interprets: the log's identity
    (`birth`), and its active segment's base offset, size, and size of the `.raft` file."""
    return _DETAIL.pack(_VERSION, *birth, base, size, side_size)


def decode_detail(data: bytes) -> Detail:
    """Decode the part of a checkpoint that only the partition's log interprets: the log's identity,
    and where its active segment ended. Raises CorruptLog."""
    try:
        version, index, term, base, size, side_size = _DETAIL.unpack(data)
    except StructError:
        version = 0
    if version != _VERSION:
        raise CorruptLog("a partition's checkpoint has a format that this release does not know")
    return Detail((index, term), base, size, side_size)


class _Work(NamedTuple):
    """What one sync job has to do, captured on the event loop when the job was made."""

    files: tuple[File, ...]
    names: bool
    created: int
    parent: int
    """If this is not 0, the job must also sync the parent directory, to make the name of the log's
    directory durable. It is the number to pass to `FileCache.sync_parent`."""
    producers: Callable[[], bytes] | None
    segment_tables: Sequence[StatesSnapshot]
    manifest: Callable[[], bytes] | None
    removed: UnusedFiles
    installs: int
    catalog: Callable[[], None] | None


class PinnedSegment:
    """A segment file that stays open because the write-ahead log refers to its batches. It
    implements `raftlog.storage.PinnedFile`."""

    __slots__ = ("_created", "_file", "_files", "_state", "path")

    def __init__(self, state: SyncState, file: File, path: str) -> None:
        self.path = path
        self._state = state
        self._files = state.files
        self._file = file
        self._created = state.created

    @property
    def has_durable_name(self) -> bool:
        """Was the directory synced since the file was created?"""
        return self._created <= self._state.durably_created

    def sync(self) -> None:
        self._file.sync()
        if not self.has_durable_name:
            self._state.sync_directory(self._created)

    def release(self) -> None:
        self._files.release(self._file)


def parent_of(path: str) -> str:
    """Return the directory that holds `path`; '' is the root."""
    return path.rpartition("/")[0]


class SyncState:
    """Writes and syncs the files of one log."""

    __slots__ = (
        "created",
        "durably_created",
        "files",
        "path",
        "_catalog",
        "_closed",
        "_dirty",
        "_has_failed_manifest",
        "_installed",
        "_installs",
        "_manifests",
        "_manifests_done",
        "_names_dirty",
        "_parent_dirty",
    )

    def __init__(self, files: FileCache, path: str, has_durable_names: bool = False) -> None:
        """Unless `has_durable_names`, the first job syncs the log's directory."""
        self.files = files
        self.path = path
        self._dirty: dict[str, File] = {}
        self._names_dirty = not has_durable_names
        self._parent_dirty = files.note_directory()
        self._closed = False
        self._installs = self._installed = 0
        """`_installs` counts the received snapshots that have replaced the log in memory, and
        `_installed` those that have on disk. A sync job compares them with the count at its
        creation, so that it writes no metadata of a log that has been replaced."""
        self._manifests = self._manifests_done = 0
        """`_manifests` counts the sync jobs that were created to write `log.snapshot`, and
        `_manifests_done` those of them that have finished."""
        self._has_failed_manifest = False
        """Whether a damaged batch has kept a job from writing `log.snapshot`. Later jobs then leave
        `log.catalog` alone: an update would drop entries about tiered storage whose effect was
        never saved."""
        self._catalog: Callable[[], None] | None = None
        self.created, self.durably_created = 1, int(has_durable_names)
        """`created` counts the files that this log has created, and `durably_created` how many of
        them a sync of the directory has covered. All files that the log was opened with count as
        one."""

    def write(self, path: str, buffers: Sequence[Buffer], position: int) -> None:
        """Write to a file and mark it as dirty."""
        file = self._dirty.get(path) or self.touch(path, 0)
        if not position:
            self._names_dirty = True
            self.created += 1
        file.pwrite(buffers, position)

    def write_direct(self, path: str, buffers: Sequence[Buffer], position: int) -> None:
        """Append to a segment's file that the caller syncs right afterwards. The write may be
        queued for that sync, which does it with direct I/O; see `write_queue`."""
        file = self._dirty.get(path) or self.touch(path, 0)
        if not position or not isinstance(file, PartitionFile):
            self.write(path, buffers, position)
        elif (queue := file.queue(buffers, position)) is not None:
            self.files.fs.queues[path] = queue

    def write_early(self, path: str, size: int) -> None:
        """Ask the kernel to begin writing back a segment that has grown to `size`; see
        `early_writes`."""
        if self.files.early is not None and isinstance(self._dirty[path], PartitionFile):
            self.files.early.add(path, size)

    def _cancel_early(self, paths: Iterable[str]) -> None:
        if self.files.early is not None:
            for path in paths:
                self.files.early.cancel(path)

    def finish_writes(self, path: str) -> None:
        """Block until the file's queued writes are done, so that other processes can read them."""
        queue = self.files.fs.queues.get(path)
        if queue is not None:
            queue.finish()
            del self.files.fs.queues[path]

    def touch(self, path: str, recent_bytes: int = RECENT_BYTES) -> File:
        """Mark the file at `path` for the next sync job, and return it; see `FileCache.pin`."""
        file = self._dirty.get(path)
        if file is None:
            file = self._dirty[path] = self.files.pin(path, recent_bytes)
        return file

    def pin(self, path: str) -> PinnedSegment | None:
        """Return a handle that keeps a segment's file open after a write, so that the write-ahead
        log can sync it without waiting for the log's next sync job. Return None if the file has no
        unsynced writes, or if too many files are open."""
        file = self._dirty.get(path)
        if file is None or isinstance(file, ClosedWrites):
            return None
        self._cancel_early((path,))
        return PinnedSegment(self, self.files.pin(path), path)

    def sync_directory(self, created: int) -> None:
        """Sync the log's directory, which makes durable the names of the first `created` files that
        the log has created. Any thread may call this."""
        self.files.fs.sync_directory(self.path)
        self.durably_created = max(self.durably_created, created)

    def may_create(self) -> bool:
        """Return whether the limits on unsynced files allow this log another segment now."""
        return len(self._dirty) < DIRTY_MIN or self.files.pinned < PINNED_MAX

    def create(self, path: str, buffers: Sequence[Buffer]) -> int:
        """Write a new file (an old one is overwritten); returns its size."""
        size = sum(map(len, buffers))
        self.touch(path, 0).truncate(0)
        self.write(path, buffers, 0)
        return size

    def cut(self, path: str, position: int, size: int) -> None:
        """Truncate a file that has `size` bytes to `position` bytes."""
        if position < size:
            self.touch(path, 0).truncate(position)

    def names_changed(self) -> None:
        """Make the log's next sync job also sync its directory, because another process has created
        files there."""
        self._names_dirty = True

    def remove(self, segment: Segment) -> None:
        """Delete a segment's files now. The log's next sync job makes the deletion durable."""
        self.forget(segment)
        self._names_dirty = True
        for path in segment.all_paths():
            if self.files.fs.exists(path):
                self.files.fs.unlink(path)

    def forget(self, segment: Segment) -> None:
        """Close a segment's files."""
        self._forget(segment.all_paths())

    def _forget(self, paths: Sequence[str]) -> None:
        self._cancel_early(paths)
        for path in paths:
            self.files.fs.queues.pop(path, None)
            file = self._dirty.pop(path, None)
            if file is not None:
                self.files.release(file)
            self.files.forget(path)

    def also(self, catalog: Callable[[], None] | None) -> None:
        """Give the next sync job a function that updates `log.catalog`. The job calls it after it
        has synced the segments' files, and before it writes `log.snapshot`."""
        self._catalog = catalog

    @property
    def owes_manifest(self) -> bool:
        """Whether a sync job that writes `log.snapshot` has been created, and has not finished
        yet."""
        return self._manifests_done < self._manifests

    def job(
        self,
        manifest: Callable[[], bytes] | None = None,
        garbage: Sequence[str] = (),
        producers: Callable[[], bytes] | None = None,
        segment_tables: Sequence[StatesSnapshot] = (),
    ) -> Job:
        """Return a job for the storage thread that makes all writes so far durable.

        If `manifest` is given, the job then replaces `log.snapshot` with its result, and has the
        files `garbage` deleted. If `producers` is given, its result replaces `log.producers`. Both
        functions are called on the storage thread. Each of `segment_tables` is written as the
        `.producers` file of the segment that begins at its offset.
        """
        self._manifests += manifest is not None
        self._cancel_early(self._dirty)
        for path in garbage:
            self.files.close(path)
        removed = UnusedFiles(garbage)
        if self.files.remover is not None:
            self.files.remover.add(removed)
        work = _Work(
            tuple(self._dirty.values()),
            self._names_dirty,
            self.created,
            self._parent_dirty,
            producers,
            segment_tables,
            manifest,
            removed,
            self._installs,
            self._catalog,
        )
        self._dirty, self._catalog = {}, None
        self._names_dirty, self._parent_dirty = False, 0
        return partial(self._run, work)

    def _run(self, work: _Work) -> None:
        try:
            for file in work.files:
                self._sync(file)
            if not self._closed:
                self._sync_names(work)
        finally:
            for file in work.files:
                self.files.release(file)

    def _sync(self, file: File) -> None:
        if not (self._closed and isinstance(file, ClosedWrites)):  # it is opened by its name
            file.sync()

    def _sync_names(self, work: _Work) -> None:
        if work.producers is not None:
            # Its name need not be durable: with an older table, a start only reads more headers.
            if self.files.fs.exists(recent := f"{self.path}/{RECENT_NAME}"):
                self.files.fs.rename(recent, f"{self.path}/{FORMER_NAME}")
            self._write_new(RECENT_NAME, f"{RECENT_NAME}.new", work.producers())
        if work.installs == self._installed:
            for table in work.segment_tables:
                # A start removes an unfinished file of this name, in earlier releases too.
                name = f"{segment_name(table.offset)}.producers"
                self._write_new(name, f"{RECENT_NAME}.new", encode_states(table))
        if work.names or work.segment_tables:
            self.sync_directory(work.created)
        if work.parent:
            self.files.sync_parent(parent_of(self.path), work.parent)
        is_current = work.installs == self._installs and not self._has_failed_manifest
        if work.catalog is not None and is_current:
            work.catalog()
        # After an install the segments are removed, and so is the entry to record.
        if work.manifest is not None and work.installs == self._installed:
            try:
                manifest = work.manifest()
            except CorruptLog:
                self._has_failed_manifest = True
                raise
            self._write_manifest(manifest, "trim")
            self._unlink(work.removed)
        self._manifests_done += work.manifest is not None

    def _unlink(self, garbage: UnusedFiles) -> None:
        garbage.may_go = True
        if self.files.remover is None:
            list(garbage.remove(self.files.fs))

    def close(self) -> None:
        """Keep the log's sync jobs that have not begun from changing its directory. The directory
        may be removed once the running jobs have finished."""
        self._closed = True
        self._forget(list(self._dirty))

    def install_job(self, manifest: Callable[[], bytes]) -> Job:
        """Return a job that syncs the received files of a snapshot, and then writes its `manifest`.
        That atomic rename is the moment at which the new log replaces the old one on disk."""
        self._names_dirty = True
        return partial(self._install, self.job(), manifest)

    def _install(self, sync: Job, manifest: Callable[[], bytes]) -> None:
        sync()
        if not self._closed:
            data = manifest()  # This may still refuse the snapshot.
            self._installed += 1
            self._write_manifest(data, "install")

    def installed(self, paths: Sequence[str]) -> None:
        """Delete `paths`, the files of a log that a leader's snapshot has just replaced."""
        self._installs += 1
        self._names_dirty = True  # The sidecar of the new log is made without `write`.
        self._forget(paths)
        garbage = UnusedFiles(paths)
        self._unlink(garbage)
        if self.files.remover is not None:
            self.files.remover.add(garbage)

    def _write_manifest(self, manifest: bytes, suffix: str) -> None:
        self._write_new(MANIFEST_NAME, f"{MANIFEST_NAME}.{suffix}", manifest)
        self.files.fs.sync_directory(self.path)

    def _write_new(self, name: str, unfinished: str, data: bytes) -> None:
        fs = self.files.fs
        file = fs.open(f"{self.path}/{unfinished}", create=True)
        try:
            file.truncate(0)
            file.pwrite([data], 0)
            file.sync()
        finally:
            file.close()
        fs.rename(f"{self.path}/{unfinished}", f"{self.path}/{name}")


Job = Callable[[], None]
