"""Keeps spare file descriptors, so that a node can still open its files at the process's limit."""

import errno
import os
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from raftlog import system
from raftlog.disk.fs import OsFile, OsFileSystem
from raftlog.interruptions import raise_if_from_signal

RETRY_S = 0.01
RETRIES_MAX = 30_000
"""If closing spare descriptors does not help, opening a file is retried this often, which takes
five minutes. Then it counts as a failed write."""
_NAMES = {errno.EMFILE: "ulimit -n", errno.ENFILE: "fs.file-max"}


class Reserve:
    """A stock of open descriptors, which are closed one by one when a file cannot be opened.

    The reserve is empty until the event loop calls `refill`. `retry` may be called on any thread.
    """

    def __init__(self, size: int, on_shortage: Callable[[str], None], for_loop: int = 0) -> None:
        """Create an empty reserve for `size` spare file descriptors, which are closed to make room
        when a file cannot be opened.

        `on_shortage` is called with the name of the system limit that was hit. Other threads wait
        rather than take the last `for_loop` descriptors, because the shortage may only end if the
        event loop keeps running.
        """
        self._size = size
        self._on_shortage = on_shortage
        self._for_loop = for_loop
        self._loop = 0
        self._spare: list[int] = []
        self._refilled = threading.Event()

    def refill(self) -> str | None:
        """Open spare descriptors until the reserve is full. Call this on the event loop's thread.

        Return the name of the system limit that prevents that, such as "ulimit -n", or None on
        success.
        """
        self._loop = threading.get_ident()
        return self.take_back()

    @property
    def is_low(self) -> bool:
        """Whether the spare descriptors are used up, except for the last few, which only the event
        loop's thread may take."""
        return len(self._spare) <= self._for_loop

    def take_back(self) -> str | None:
        """Open spare descriptors until the reserve is full, like `refill` but on any thread.

        Call this right after closing a file, so that the reserve gets the freed descriptor before
        other code does.
        """
        try:
            while self._loop and len(self._spare) < self._size:
                self._spare.append(system.spare_descriptor())
                self._refilled.set()
        except OSError as error:
            raise_if_from_signal(error)
            return _NAMES.get(error.errno or 0, str(error))
        return None

    def retry[T](self, call: Callable[[], T]) -> T:
        """Run `call` and return its result. While it fails for lack of a file descriptor, close a
        spare one or wait, and retry."""
        for _ in range(RETRIES_MAX):
            try:
                return call()
            except OSError as error:
                if error.errno not in _NAMES or not self._loop:
                    raise
                self._make_space(_NAMES[error.errno])
        return call()

    def retry_briefly[T](self, call: Callable[[], T]) -> T:
        """Run `call`, and close spare descriptors to retry it while it fails for lack of one.

        This is for calls that are allowed to fail, so it never waits, and leaves half of the spare
        descriptors.
        """
        while len(self._spare) > self._size // 2:
            try:
                return call()
            except OSError as error:
                if error.errno not in _NAMES:
                    raise
                self._make_space(_NAMES[error.errno])
        return call()

    def _make_space(self, limit: str) -> None:
        self._on_shortage(limit)
        if not self.is_low or threading.get_ident() == self._loop:
            with suppress(IndexError):
                os.close(self._spare.pop())
                return
        self._refilled.clear()
        self._refilled.wait(RETRY_S)  # Nothing tells when somebody else frees one.

    def close(self) -> None:
        """Close all spare descriptors."""
        self._loop = 0
        while self._spare:
            os.close(self._spare.pop())


class ReserveFileSystem(OsFileSystem):
    """A file system that closes one of the spare descriptors in its `Reserve` and retries, when the
    process has reached its limit on open files."""

    def __init__(self, root: str | os.PathLike[str], reserve: Reserve, *, sync: bool) -> None:
        super().__init__(root, sync=sync)
        self._take_back = reserve.take_back
        self._retry = reserve.retry
        self._retry_briefly = reserve.retry_briefly

    def open(self, path: str, *, create: bool = False) -> OsFile:
        return self._lent(self._retry(partial(super().open, path, create=create)))

    def try_open(self, path: str) -> OsFile:
        return self._lent(self._retry_briefly(partial(super().try_open, path)))

    def _lent(self, file: OsFile) -> OsFile:
        file.on_closed = self._take_back
        return file

    def listdir(self, path: str) -> list[str]:
        return self._borrowing(partial(super().listdir, path))

    def rmtree(self, path: str) -> None:
        self._borrowing(partial(super().rmtree, path))

    def sync_directory(self, path: str) -> None:
        self._borrowing(partial(super().sync_directory, path))

    def _borrowing[T](self, call: Callable[[], T]) -> T:
        try:
            return self._retry(call)
        finally:
            self._take_back()
