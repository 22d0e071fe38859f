"""Prepares spares: preallocated files that become the next segments of the write-ahead log.

A spare is a new file, or a recycled segment. Overwriting allocated pages costs a fraction of
extending a file, so a spare is filled up with zeros and synced. This work runs in background jobs.
Old segments are recycled strictly in order, each step durable before the next, so that a crash
never leaves a gap in the log.

A spare's header states its size and is written after the content and the size were synced. So a
file with such a header is fully allocated, even if the process was interrupted. On a
copy-on-write file system (ZFS, btrfs, APFS) that reserves nothing: each write takes new blocks.

A recycled segment keeps its old bytes until later writes replace them. Only an *erasure* overwrites
them with zeros. That follows the spare's header, because recovery refuses a zeroed segment.
"""

import errno
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from typing import Final

from raftlog.seams import File, FileSystem
from raftlog.volumes import usable_bytes
from raftlog.wal.closed_file import close_segment
from raftlog.wal.format import (
    SEGMENT_HEADER_BYTES,
    SPARE,
    decode_segment_header,
    encode_segment_header,
)
from raftlog.wal.recovery import file_name
from raftlog.wal.state import WalSegment

ZEROS: Final = bytes(1 << 20)
NO_SPACE: Final = (errno.ENOSPC, errno.EDQUOT)


class Spares:
    """The preallocated files of one WAL, and the retired segments that wait to be reused or
    removed."""

    def __init__(self, fs: FileSystem, directory: str, part_bytes: int, wanted: int) -> None:
        self._fs = fs
        self._directory = directory
        self._segment_bytes = part_bytes
        self.wanted = wanted
        self._ready: deque[tuple[str, File]] = deque()
        self._retired: deque[tuple[int, WalSegment]] = deque()
        self._surplus: list[tuple[str, File]] = []
        self._unerased: list[tuple[str, File]] = []
        """Spares that may be used again once they are overwritten."""
        self.erased_through = 0
        """The segments up to this sequence number are overwritten when they are recycled."""
        self._busy = False
        self.next_number = 1
        self.failed = ""
        """The error of the last allocation if that ran out of disk space; otherwise ""."""

    def __len__(self) -> int:
        return len(self._ready)

    @property
    def retired(self) -> int:
        """The number of old WAL segments that are no longer needed, but not yet reused or
        removed."""
        return len(self._retired)

    @property
    def retired_bytes(self) -> int:
        """The disk space of the WAL files that are no longer needed, but not yet reused or removed:
        old segments, and surplus preallocated files."""
        retired = sum(segment.capacity for _, segment in self._retired.copy())
        return retired + (len(self._surplus) + len(self._unerased)) * self._segment_bytes

    @property
    def is_erasing(self) -> bool:
        """Whether a spare or a retired segment still has to be overwritten."""
        oldest = self._retired[0][1].sequence if self._retired else self.erased_through + 1
        return bool(self._unerased) or oldest <= self.erased_through

    def erase(self, sequence: int) -> None:
        """Have the next jobs overwrite all spares, and the segments up to `sequence` once they are
        retired. No job may be running."""
        self.erased_through = sequence
        self._unerased += self._ready
        self._ready.clear()

    def confirm(self, spares: Iterable[tuple[str, int]]) -> None:
        """Write and sync the header of each preallocated WAL file again. `spares` lists them as
        (name, size).

        A killed process may have turned an old segment into such a file without syncing the new
        header. A power loss could then bring that segment back after later ones were removed.
        """
        for name, size in spares:
            with closing(self._fs.open(f"{self._directory}/{name}")) as file:
                file.pwrite([encode_segment_header(SPARE._replace(size=size))], 0)
                file.sync()
        self._fs.sync_directory(self._directory)

    def adopt(self, name: str, size: int) -> None:
        """Keep a WAL file that an earlier process preallocated, or remove it if it is surplus or
        has the wrong size."""
        file = self._fs.open(f"{self._directory}/{name}")
        if len(self._ready) < self.wanted and file.size() == size == self._segment_bytes:
            self._ready.append((name, file))
            return
        file.close()
        self._fs.unlink(f"{self._directory}/{name}")

    def take(self, bytes_needed: int) -> tuple[str, File] | None:
        """Take a preallocated WAL file with space for `bytes_needed`. Return its name and the open
        file, or None if there is none."""
        if self._ready and bytes_needed <= self._segment_bytes:
            return self._ready.popleft()
        return None

    def new_name(self) -> str:
        """Reserve and return an unused name for a new WAL file."""
        self.next_number += 1
        return file_name(self.next_number - 1)

    def retire(self, segment: WalSegment, release_round: int) -> None:
        """Queue `segment` for reuse or removal once group commit `release_round` is durable.

        That is the first group commit whose header says that recovery does not need the segment. If
        the file went earlier, a crash would leave a log whose beginning seems to be lost.
        """
        close_segment(self._fs, self._directory, segment)
        self._retired.append((release_round, segment))

    def is_too_short(self, segment: WalSegment) -> bool:
        """Return whether the segment's file is not worth filling up with zeros, and so is removed
        when it is recycled.

        That is a segment that began without a spare, and has mostly references. The zeros would
        cost nearly as much as the copies that those have saved.
        """
        return segment.capacity < min(self._segment_bytes, segment.referenced_bytes)

    def job(
        self, durable: int, keep: int = 0, *, allocate: bool = True
    ) -> Callable[[], None] | None:
        """Return a blocking job that reuses or removes old WAL segments, and preallocates files for
        future ones.

        Return None if there is nothing to do, or the previous job has not finished. `durable` is
        the last durable group commit. Up to `keep` preallocated files are kept, even if that is
        more than the configured number.
        """
        if self._busy:
            return None
        keep = max(keep, self.wanted)
        released = [segment for number, segment in self._retired if number <= durable]
        surplus = self._surplus = [self._ready.pop() for _ in range(len(self._ready) - keep)]
        lacking = self.wanted - len(self._ready) if allocate else 0
        if self.failed and usable_bytes(self._fs, self._directory) < 2 * self._segment_bytes:
            lacking = 0
        if not released and not surplus and not self._unerased and lacking <= 0:
            return None
        names = [self.new_name() for _ in range(lacking)]
        self._busy = True

        def work() -> None:
            try:
                while surplus:
                    name, file = surplus.pop()
                    file.close()
                    self._fs.unlink(f"{self._directory}/{name}")
                while self._unerased:
                    self._erase(*self._unerased[-1])
                    self._unerased.pop()
                for segment in released:
                    self._release(segment, keep)
                    self._retired.popleft()
                for name in names[: max(0, self.wanted - len(self._ready))]:
                    self._allocate(name)
            finally:
                self._busy = False

        return work

    def _release(self, segment: WalSegment, keep: int) -> None:
        fits = segment.capacity <= self._segment_bytes and not self.is_too_short(segment)
        if fits and len(self._ready) < keep:
            segment.file = self._fs.open(f"{self._directory}/{segment.name}")
            try:
                self._fill(segment.file, _cut_to_durable(segment))
            except OSError as error:
                if error.errno not in NO_SPACE:
                    raise
                self.failed = str(error)
            else:
                self._seal(segment.file)
                if segment.sequence <= self.erased_through:
                    self._erase(segment.name, segment.file)
                else:
                    self._ready.append((segment.name, segment.file))
                return
        segment.file.close()
        self._fs.unlink(f"{self._directory}/{segment.name}")
        self._fs.sync_directory(self._directory)

    def _erase(self, name: str, file: File) -> None:
        """Overwrite a spare behind its header, or remove it if the disk has no space for that."""
        try:
            self._write_zeros(file, SEGMENT_HEADER_BYTES)
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
            self.failed = str(error)
            file.close()
            self._fs.unlink(f"{self._directory}/{name}")
            self._fs.sync_directory(self._directory)
        else:
            file.sync()
            self._ready.append((name, file))

    def _allocate(self, name: str) -> None:
        path = f"{self._directory}/{name}"
        file = None
        try:
            file = self._fs.open(path, create=True)
            self._fill(file, 0)
            self._seal(file)
        except OSError as error:
            if file is not None:
                file.close()
            if error.errno not in NO_SPACE:
                raise
            self.failed = f"no space for another {self._segment_bytes} bytes: {error}"
            if file is not None:
                self._fs.unlink(path)
            return
        self._fs.sync_directory(self._directory)
        self.failed = ""
        self._ready.append((name, file))

    def _seal(self, file: File) -> None:
        """Sync a preallocated WAL file, and only then write and sync the header that states its
        size."""
        file.sync()
        file.pwrite([encode_segment_header(SPARE._replace(size=self._segment_bytes))], 0)
        file.sync()

    def _fill(self, file: File, start: int) -> None:
        """Fill the file with zeros from `start` to the size of a WAL segment.

        Raises ENOSPC unless space for another segment would remain, because recovery after a crash
        needs that to copy the last segment.
        """
        if (
            start < self._segment_bytes
            and usable_bytes(self._fs, self._directory) < 2 * self._segment_bytes - start
        ):
            raise OSError(errno.ENOSPC, "the remaining disk space is reserved for the next restart")
        self._write_zeros(file, start)

    def _write_zeros(self, file: File, start: int) -> None:
        for at in range(start, self._segment_bytes, len(ZEROS)):
            file.pwrite([memoryview(ZEROS)[: self._segment_bytes - at]], at)

    def close(self) -> None:
        """Close the preallocated files and the old segments. The next start finds the old segments
        that were not yet reused or removed."""
        for _, file in (*self._ready, *self._surplus, *self._unerased):
            file.close()
        for _, segment in self._retired:
            segment.file.close()
        self._ready.clear()
        self._unerased.clear()
        self._retired.clear()


def _cut_to_durable(segment: WalSegment) -> int:
    """Truncate a retired segment to the blocks that are known to be on the disk; return its size.

    An earlier process may have failed to sync the others, and writes to them would be lost too.
    """
    allocated, size = 0, segment.file.size()
    with suppress(ValueError):
        if header := decode_segment_header(segment.file.pread(SEGMENT_HEADER_BYTES, 0)):
            allocated = header.size
    durable = min(size, max(segment.end, allocated))
    if durable < size:
        segment.file.truncate(durable)
    return durable
