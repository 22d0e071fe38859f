"""Spare files, which are allocated ahead or made from segments that are no longer needed.

Overwriting allocated pages costs a fraction of extending a file, so a spare is filled with zeros
and synced. This work runs in background jobs. Old segments are recycled strictly in order, each
step durable before the next, so that a crash never leaves a gap in the log.

A spare's header states its size and is written after the content and the size were synced. So a
file with such a header is fully allocated, even if the process was interrupted.
"""

from __future__ import annotations

import errno
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import closing
from typing import Final

from raftlog.seams import File, FileSystem
from raftlog.volumes import usable_bytes
from raftlog.wal.closed_file import close_segment
from raftlog.wal.format import SPARE, encode_segment_header
from raftlog.wal.recovery import file_name
from raftlog.wal.state import WalSegment

ZEROS: Final = bytes(1 << 20)
NO_SPACE: Final = (errno.ENOSPC, errno.EDQUOT)


class Spares:
    """The spare files of one log, and the retired segments waiting to become spares."""

    def __init__(self, fs: FileSystem, directory: str, part_bytes: int, wanted: int) -> None:
        self._fs = fs
        self._directory = directory
        self._segment_bytes = part_bytes
        self._wanted = wanted
        self._ready: deque[tuple[str, File]] = deque()
        self._retired: deque[tuple[int, WalSegment]] = deque()
        self._surplus: list[tuple[str, File]] = []
        self._busy = False
        self.next_number = 1
        self.failed = ""
        """Why the last allocation failed for lack of space; "" when it did not."""

    def __len__(self) -> int:
        return len(self._ready)

    @property
    def retired(self) -> int:
        """Number of retired segments that `job` has not processed yet."""
        return len(self._retired)

    @property
    def retired_bytes(self) -> int:
        """The size of their files, and of the spares that are being removed."""
        retired = sum(segment.capacity for _, segment in self._retired.copy())
        return retired + len(self._surplus) * self._segment_bytes

    def confirm(self, spares: Iterable[tuple[str, int]]) -> None:
        """Finish the release that a killed process was at. Otherwise a loss of power could bring
        that segment back after later ones are gone. The spares come with their sizes."""
        for name, size in spares:
            with closing(self._fs.open(f"{self._directory}/{name}")) as file:
                file.pwrite([encode_segment_header(SPARE._replace(size=size))], 0)
                file.sync()
        self._fs.sync_directory(self._directory)

    def adopt(self, name: str, size: int) -> None:
        """Reuse a spare of an earlier process if the `size` in its header is that of a segment."""
        file = self._fs.open(f"{self._directory}/{name}")
        if len(self._ready) < self._wanted and file.size() == size == self._segment_bytes:
            self._ready.append((name, file))
            return
        file.close()
        self._fs.unlink(f"{self._directory}/{name}")

    def take(self, bytes_needed: int) -> tuple[str, File] | None:
        """Take a spare with space for `bytes_needed`, or None."""
        if self._ready and bytes_needed <= self._segment_bytes:
            return self._ready.popleft()
        return None

    def new_name(self) -> str:
        """The name for a new file."""
        self.next_number += 1
        return file_name(self.next_number - 1)

    def retire(self, segment: WalSegment, release_round: int) -> None:
        """Recycle `segment` once `release_round`, the first write that can do without it, is
        durable."""
        close_segment(self._fs, self._directory, segment)
        self._retired.append((release_round, segment))

    def job(
        self, durable: int, keep: int = 0, *, allocate: bool = True
    ) -> Callable[[], None] | None:
        """The background job that is due now, or None. Run one job at a time."""
        if self._busy:
            return None
        keep = max(keep, self._wanted)
        released = [segment for number, segment in self._retired if number <= durable]
        surplus = self._surplus = [self._ready.pop() for _ in range(len(self._ready) - keep)]
        lacking = self._wanted - len(self._ready) if allocate else 0
        if self.failed and usable_bytes(self._fs, self._directory) < 2 * self._segment_bytes:
            lacking = 0
        if not released and not surplus and lacking <= 0:
            return None
        names = [self.new_name() for _ in range(lacking)]
        self._busy = True

        def work() -> None:
            try:
                while surplus:
                    name, file = surplus.pop()
                    file.close()
                    self._fs.unlink(f"{self._directory}/{name}")
                for segment in released:
                    self._release(segment, keep)
                    self._retired.popleft()
                for name in names[: max(0, self._wanted - len(self._ready))]:
                    self._allocate(name)
            finally:
                self._busy = False

        return work

    def _release(self, segment: WalSegment, keep: int) -> None:
        if len(self._ready) < keep and segment.capacity <= self._segment_bytes:
            segment.file = self._fs.open(f"{self._directory}/{segment.name}")
            try:
                self._fill(segment.file, segment.file.size())
            except OSError as error:
                if error.errno not in NO_SPACE:
                    raise
                self.failed = str(error)
            else:
                self._seal(segment.file)
                self._ready.append((segment.name, segment.file))
                return
        segment.file.close()
        self._fs.unlink(f"{self._directory}/{segment.name}")
        self._fs.sync_directory(self._directory)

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
        """Make the content and the size durable, then the header that states the size."""
        file.sync()
        file.pwrite([encode_segment_header(SPARE._replace(size=self._segment_bytes))], 0)
        file.sync()

    def _fill(self, file: File, start: int) -> None:
        """A spare leaves space for one segment: a start needs that for its copy of the last one."""
        if (
            start < self._segment_bytes
            and usable_bytes(self._fs, self._directory) < 2 * self._segment_bytes - start
        ):
            raise OSError(errno.ENOSPC, "the rest of the disk is needed for a start")
        for at in range(start, self._segment_bytes, len(ZEROS)):
            file.pwrite([memoryview(ZEROS)[: self._segment_bytes - at]], at)

    def close(self) -> None:
        """Close the files. The next start finds retired segments again."""
        for _, file in (*self._ready, *self._surplus):
            file.close()
        for _, segment in self._retired:
            segment.file.close()
        self._ready.clear()
        self._retired.clear()
