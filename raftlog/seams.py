"""The interfaces to time and the disk, which simulations replace to inject faults.

`Reactor` has the clock, random numbers, deferred calls and storage threads. `FileSystem` is the
disk. raftlog.host implements them on trio and the operating system; raftlog.testing implements them
on a virtual clock and a virtual disk. All callbacks run on the one loop thread and never re-enter
each other: a callback runs to its end before the next one starts.
"""

from collections.abc import Callable, Sequence
from random import Random
from typing import Protocol

from raftlog.types import Buffer


class Timer(Protocol):
    """The handle of a scheduled callback."""

    def cancel(self) -> None:
        """Cancel the callback; does nothing if it has run already."""


class Reactor(Protocol):
    """A process's event loop: time, randomness, timers and threads for blocking work."""

    random: Random

    def now_us(self) -> int:
        """Return the monotonic time, which never goes back and is unrelated to the wall clock."""

    def wall_ms(self) -> int:
        """Return milliseconds since 1970 UTC. Raft's safety never depends on this clock."""

    def call_at(self, when_us: int, callback: Callable[[], None]) -> Timer:
        """Run `callback` once `now_us() >= when_us`.

        Even timers that are due at once take turns with the readable sockets.
        """

    def call_soon(self, callback: Callable[[], None]) -> None:
        """Run `callback` at the end of this iteration, after the events that are ready now.

        This does not yield to the sockets: if the callback defers another, that one may run before
        any socket is read, and so on for several rounds. Long work therefore continues with
        `raftlog.time_slices.call_after_sockets`. Simulations do not show the difference.
        """

    def offload(
        self,
        job: Callable[[], object],
        done: Callable[[BaseException | None], None],
        *,
        background: bool = False,
    ) -> None:
        """Run `job` on the storage thread, and then `done(error or None)` on the event loop.

        Jobs of one thread run in the order given, one at a time. With `background`, a second thread
        is used, so that syncs of segment files do not delay those of the write-ahead log.
        """

    def offload_read(
        self, job: Callable[[], object], done: Callable[[BaseException | None], None]
    ) -> None:
        """Run the read `job` on a thread of its own, and then `done(error or None)` on the loop.

        Such jobs run concurrently, finish in any order, and may hang. The caller limits their
        number. Only brokers use this method.
        """


class File(Protocol):
    """An open file, read and written at explicit offsets. Every method may raise OSError."""

    def pwrite(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write all of `buffers` one after another at `offset`, or raise."""

    def pread(self, length: int, offset: int) -> bytes:
        """Read `length` bytes at `offset`. Fewer are returned only at the end of the file."""

    def pread_nowait(self, length: int, offset: int) -> bytes | None:
        """Read like `pread` if all bytes are in the page cache; otherwise return None at once."""

    def pread_once(self, length: int, offset: int) -> bytes:
        """Read like `pread`, but do not leave the bytes in the page cache."""

    def sync(self) -> None:
        """Make all writes so far durable, with fdatasync. A failed sync must not be retried."""

    def truncate(self, size: int) -> None:
        """Shorten the file to `size` bytes, or extend it with zeros."""

    def size(self) -> int:
        """Return the file's current length in bytes."""

    def close(self) -> None:
        """Close the file without a sync."""


class DirectFile(File, Protocol):
    """A file with direct I/O, which bypasses the page cache. A FileSystem need not offer it."""

    def pwrite_direct(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write like `pwrite`, but wait for the disk, and keep whole blocks out of the cache.

        The bytes are still not durable before a `sync`.
        """


class FileSystem(Protocol):
    """One directory tree. Paths are relative to its root, with '/'; '..' is refused."""

    def open(self, path: str, *, create: bool = False) -> File:
        """Open a file to read and write; without `create`, it may raise FileNotFoundError."""

    def try_open(self, path: str) -> File:
        """Open an existing file without waiting for a free descriptor, for a read that may fail."""

    def exists(self, path: str) -> bool:
        """Return whether a file or a directory exists at `path`."""

    def modified_ms(self, path: str) -> int:
        """Return when the file was last written, in milliseconds since 1970."""

    def listdir(self, path: str) -> list[str]:
        """Return the names in a directory, sorted."""

    def mkdir(self, path: str) -> None:
        """Make the directory and its parents; existing ones are fine."""

    def rename(self, old: str, new: str) -> None:
        """Replace `new` by `old` atomically (durable after sync_directory of the parent)."""

    def unlink(self, path: str) -> None:
        """Remove a file."""

    def rmtree(self, path: str) -> None:
        """Remove a directory and all below it."""

    def sync_directory(self, path: str) -> None:
        """Make creations, renames and removals in the directory durable."""

    def free_bytes(self) -> int:
        """Return how many bytes of the file system are available to this process."""

    def total_bytes(self) -> int:
        """Return the capacity of the file system in bytes."""
