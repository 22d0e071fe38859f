"""Postpones the truncation of files while a broker starts.

A start truncates every log to its checkpoint, and the replay of the write-ahead log then writes the
same bytes again. Freeing a disk block and allocating another can take milliseconds, for each of
thousands of files. So a file only appears to be truncated at first, and what was not overwritten is
really cut off at the end of the start. After a crash in between, that rest is there again, as it
may be after any truncation that was not synced.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from raftlog.seams import File
from raftlog.types import Buffer


class LateTruncations:
    """Tracks the files whose truncation is postponed, and that are longer than they seem."""

    def __init__(self) -> None:
        self.ends: dict[str, tuple[int, int]] = {}
        """The apparent and the real size of each file whose truncation is postponed, by path."""
        self.is_over = False

    def forget(self, path: str) -> None:
        """Drop the postponed truncation of a file that was removed."""
        self.ends.pop(path, None)

    def finish(self, open_file: Callable[[str], File], under: str = "") -> None:
        """Carry out the postponed truncations of the files whose paths begin with `under`."""
        for path in [path for path in self.ends if path.startswith(under)]:
            size, _ = self.ends.pop(path)
            file = open_file(path)
            try:
                file.truncate(size)
            finally:
                file.close()


class LateFile:
    """Wraps a File so that its truncation is postponed. Any call other than `pread`, `pwrite`,
    `size`, `truncate` and `close` carries out that truncation first."""

    __slots__ = ("_file", "_late", "_path", "close")

    def __init__(self, file: File, path: str, late: LateTruncations) -> None:
        self._file = file
        self._path = path
        self._late = late
        self.close = file.close

    def __getattr__(self, name: str) -> Any:
        self._cut()
        return getattr(self._file, name)

    def _cut(self) -> None:
        ends = self._late.ends.pop(self._path, None)
        if ends is not None:
            self._file.truncate(ends[0])

    def truncate(self, size: int) -> None:
        if not self._late.is_over:
            apparent, real = self._late.ends.get(self._path) or (self._file.size(),) * 2
            if size <= apparent:
                self._note(size, real)
                return
        self._cut()
        self._file.truncate(size)

    def _note(self, apparent: int, real: int) -> None:
        if apparent < real:
            self._late.ends[self._path] = apparent, real
        else:
            self._late.forget(self._path)

    def pwrite(self, buffers: Sequence[Buffer], offset: int) -> None:
        ends = self._late.ends.get(self._path)
        if ends is None or offset > ends[0]:
            self._cut()
            self._file.pwrite(buffers, offset)
            return
        (apparent, real), end = ends, offset + sum(map(len, buffers))
        if end == real:
            # If the last process ended with a failed sync, the size may not be on the disk, and a
            # sync saves it only if it has changed since. Cutting one byte seldom frees a block.
            self._file.truncate(real - 1)
        self._file.pwrite(buffers, offset)
        self._note(max(apparent, end), real)

    def pread(self, length: int, offset: int) -> bytes:
        ends = self._late.ends.get(self._path)
        length = length if ends is None else max(0, min(length, ends[0] - offset))
        return self._file.pread(length, offset)

    def size(self) -> int:
        ends = self._late.ends.get(self._path)
        return self._file.size() if ends is None else ends[0]
