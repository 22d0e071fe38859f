"""A copy-on-write file system that keeps all changes in memory.

Opening a write-ahead log and its group logs changes files: torn ends are cut, unproven group
commits are copied, entries are written to their segments again. With this layer, tools can inspect
a directory with the production code and leave it unchanged. It needs memory for the written pages,
about the size of the write-ahead log's live segments.
"""

import errno
import os
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from raftlog.seams import File, FileSystem
from raftlog.types import Buffer
from raftlog.volumes import Volume, volume_of

PAGE_BYTES: Final = 64 * 1024


class _Node:
    """A file's content: the written pages on top of the underlying file `path`, if any.

    The underlying file is open only while this one is, because a directory may have many files.
    """

    __slots__ = ("_below", "_file", "_path", "changed", "handles", "pages", "size", "visible")

    def __init__(self, below: FileSystem, path: str | None) -> None:
        self._below = below
        self._path = path
        self._file: File | None = None
        self.handles = 0
        self.changed = path is None
        self.pages: dict[int, bytearray] = {}
        self.size = 0 if path is None else self._open().size()
        self.visible = self.size
        """Reads may take this many leading bytes from the real file beneath the in-memory changes.
        A truncation lowers the number for good."""

    def _open(self) -> File:
        if self._file is None:
            assert self._path is not None
            self._file = self._below.open(self._path)
        return self._file

    def release(self) -> None:
        """Close the underlying file."""
        if self._file is not None:
            self._file.close()
            self._file = None

    def page(self, number: int) -> bytearray:
        """Return a writable in-memory copy of the file's fixed-size block `number`. It is read from
        the real file at first use."""
        found = self.pages.get(number)
        if found is None:
            found = self.pages[number] = bytearray(self.read_below(number).ljust(PAGE_BYTES, b"\0"))
            self.changed = True
        return found

    def read_below(self, number: int) -> bytes:
        """Read the fixed-size block `number` from the real file on disk, without the bytes that an
        in-memory truncation has removed."""
        begin = number * PAGE_BYTES
        length = min(PAGE_BYTES, self.visible - begin)
        return self._open().pread(length, begin) if length > 0 else b""

    def truncate(self, size: int) -> None:
        """Truncate the file, or extend it with zeros."""
        self.changed = True
        if size < self.size:
            last, rest = divmod(size, PAGE_BYTES)
            for number in [number for number in self.pages if number > last]:
                del self.pages[number]
            if last in self.pages:
                self.pages[last][rest:] = bytes(PAGE_BYTES - rest)
            self.visible = min(self.visible, size)
        self.size = size


class OverlayFile:
    """An open file whose changes stay in memory. It implements `raftlog.seams.File`."""

    def __init__(self, node: _Node, closed: Callable[[_Node], None]) -> None:
        self._node = node
        self._closed = closed
        self._open = True
        node.handles += 1

    def pwrite(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write the buffers at `offset` in memory, and leave the underlying file unchanged."""
        node = self._node
        for buffer in buffers:
            data = memoryview(buffer).cast("B")
            for number, begin, end, at in _pages(offset, len(data)):
                node.page(number)[begin:end] = data[at : at + end - begin]
            offset += len(data)
            node.size = max(node.size, offset if len(data) else 0)

    def pread(self, length: int, offset: int) -> bytes:
        """Read changed pages from memory, and all others from the underlying file."""
        node = self._node
        parts = []
        for number, begin, end, _ in _pages(offset, max(0, min(length, node.size - offset))):
            page = node.pages.get(number)
            content = page or node.read_below(number).ljust(PAGE_BYTES, b"\0")
            parts.append(bytes(content[begin:end]))
        return b"".join(parts)

    pread_nowait = pread_once = pread

    def sync(self) -> None:
        """Do nothing, because the overlay's changes never reach the disk."""

    def truncate(self, size: int) -> None:
        """Truncate or extend the file in memory."""
        self._node.truncate(size)

    def size(self) -> int:
        """Return the file's length in bytes, including the changes in memory."""
        return self._node.size

    def close(self) -> None:
        """Close the file. Changes stay in memory."""
        if self._open:
            self._open = False
            self._node.handles -= 1
            if not self._node.handles:
                self._closed(self._node)


def _pages(offset: int, length: int) -> Iterator[tuple[int, int, int, int]]:
    """Split a byte range by pages, and yield (page, start in it, end in it, position in the
    range)."""
    at = 0
    while at < length:
        number, begin = divmod(offset + at, PAGE_BYTES)
        end = min(PAGE_BYTES, begin + length - at)
        yield number, begin, end, at
        at += end - begin


class OverlayFileSystem:
    """A `raftlog.seams.FileSystem` that reads another one, and keeps all changes in memory."""

    def __init__(self, below: FileSystem) -> None:
        self._below = below
        self._files: dict[str, _Node] = {}
        self._directories: set[str] = {""}
        """The root, and the directories that were created only in memory."""
        self._hidden: set[str] = set()
        """Paths of the underlying file system that count as removed, with everything below them."""

    def open(self, path: str, *, create: bool = False) -> OverlayFile:
        """Open a file of the overlay. With `create`, a missing file is created only in memory."""
        path = _plain(path)
        node = self._files.get(path)
        if node is None:
            if self._seen_below(path):
                node = _Node(self._below, path)
            elif create and self.exists(_parent(path)):
                node = _Node(self._below, None)
            else:
                raise _missing(path)
            self._files[path] = node
        return OverlayFile(node, self._closed)

    def _closed(self, node: _Node) -> None:
        """Release a file whose last handle was closed, and forget it unless it was changed."""
        node.release()
        if not node.changed:
            for path in [path for path, known in self._files.items() if known is node]:
                del self._files[path]

    try_open = open

    def exists(self, path: str) -> bool:
        """Return whether a file or a directory exists at `path`, given the changes in memory."""
        path = _plain(path)
        return path in self._files or path in self._directories or self._seen_below(path)

    def modified_ms(self, path: str) -> int:
        """Return the modification time of the underlying file, which writes to the overlay do not
        change."""
        return self._below.modified_ms(path)

    def listdir(self, path: str) -> list[str]:
        """Return the sorted names in the directory, given the changes in memory."""
        path = _plain(path)
        if not self.exists(path):
            raise _missing(path)
        names = {
            _name(found)
            for found in (*self._files, *self._directories)
            if found and _parent(found) == path
        }
        if self._seen_below(path):
            listed = self._below.listdir(path)
            names.update(name for name in listed if self._seen_below(_join(path, name)))
        return sorted(names)

    def mkdir(self, path: str) -> None:
        """Make the directory in memory."""
        parts = _plain(path).split("/")
        for depth in range(1, len(parts) + 1):
            made = "/".join(parts[:depth])
            if not self.exists(made):
                self._directories.add(made)

    def rename(self, old: str, new: str) -> None:
        """Rename a file in memory."""
        old = _plain(old)
        file = self.open(old)
        node = self._files.pop(old)
        node.changed = True
        file.close()
        self._hidden.add(old)
        self._files[_plain(new)] = node

    def unlink(self, path: str) -> None:
        """Remove the file from the overlay, and leave the underlying file in place."""
        path = _plain(path)
        if not self.exists(path):
            raise _missing(path)
        self._remove(path)

    def rmtree(self, path: str) -> None:
        """Remove the directory and its content from the overlay, and leave the underlying one in
        place."""
        path = _plain(path)
        for found in [*self._files, *self._directories]:
            if found.startswith(f"{path}/"):
                self._remove(found)
        self._remove(path)

    def _remove(self, path: str) -> None:
        node = self._files.pop(path, None)
        if node is not None and not node.handles:
            node.release()
        self._directories.discard(path)
        self._hidden.add(path)

    def sync_directory(self, path: str) -> None:
        """Do nothing, because the overlay's changes never reach the disk."""

    def free_bytes(self) -> int:
        """Return the free bytes of the underlying file system."""
        return self._below.free_bytes()

    def total_bytes(self) -> int:
        """Return the size of the underlying file system in bytes."""
        return self._below.total_bytes()

    def volume(self, path: str) -> Volume:
        """Return the size and free space of the underlying file system that holds `path`."""
        return volume_of(self._below, path)

    def _seen_below(self, path: str) -> bool:
        parts = path.split("/")
        above = ("/".join(parts[:depth]) for depth in range(1, len(parts) + 1))
        return not any(part in self._hidden for part in above) and self._below.exists(path)


def _plain(path: str) -> str:
    return "/".join(part for part in path.split("/") if part)


def _parent(path: str) -> str:
    return path.rpartition("/")[0]


def _name(path: str) -> str:
    return path.rpartition("/")[2]


def _join(path: str, name: str) -> str:
    return f"{path}/{name}" if path else name


def _missing(path: str) -> FileNotFoundError:
    return FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
