"""Lists, writes and removes the files of a delay topic's index, on the background thread."""

import errno
from collections.abc import Callable
from contextlib import closing
from functools import partial

from partitions.broker.delays.index.run_format import SUFFIX
from partitions.broker.storage.files import FileCache
from partitions.broker.storage.removal import UnusedFiles
from raftlog.errors import DiskFailed
from raftlog.seams import Reactor
from raftlog.tasks import Call
from raftlog.volumes import usable_bytes


class RunFiles:
    """Manages the `.due` files of one partition. It never uses a file name twice."""

    def __init__(self, files: FileCache, reactor: Reactor, directory: str) -> None:
        self.found: list[str] = []
        """The paths of the runs that existed when `find` ran."""
        self._files = files
        self._reactor = reactor
        self._directory = directory
        self._number = 0

    async def find(self) -> None:
        """List the index files left by earlier runs of the broker. Call this before any other
        method."""
        await self._in_background(self._find)

    def _find(self) -> None:
        names = self._files.fs.listdir(self._directory)
        stems = [name.removesuffix(SUFFIX) for name in names if name.endswith(SUFFIX)]
        stems = [stem for stem in stems if stem.isascii() and stem.isdigit()]
        self.found = [f"{self._directory}/{stem}{SUFFIX}" for stem in stems]
        self._number = max(map(int, stems), default=0)

    def new_path(self) -> str:
        """Return an unused path for a new index file."""
        self._number += 1
        return f"{self._directory}/{self._number}{SUFFIX}"

    async def write(self, path: str, pieces: list[tuple[int, bytes]], needed_bytes: int) -> None:
        """Write and sync each (position, bytes) piece in order, if the disk has `needed_bytes`
        free.

        A failed sync raises DiskFailed, which is fatal. After OSError or CorruptLog, the write may
        be retried.
        """
        await self._in_background(partial(self._write, path, pieces, needed_bytes))

    async def _in_background(self, job: Callable[[], None]) -> None:
        offload = partial(self._reactor.offload, job, background=True)
        if (error := await Call[BaseException | None](offload)) is not None:
            raise error

    def _write(self, path: str, pieces: list[tuple[int, bytes]], needed_bytes: int) -> None:
        fs = self._files.fs
        if usable_bytes(fs, path) < needed_bytes:
            raise OSError(errno.ENOSPC, f"the disk has less than {needed_bytes} bytes free")
        with closing(fs.open(path, create=True)) as file:
            for position, data in pieces:
                file.pwrite([data], position)
                _sync(path, file.sync)
        # A piece at position 0 has the header, which completes the file. Make its name durable.
        if pieces[-1][0] == 0:
            _sync(path, partial(fs.sync_directory, self._directory))

    def remove(self, paths: list[str]) -> None:
        """Delete index files in the background, after the writes that have already begun."""
        for path in paths:
            self._files.forget(path)
        garbage = UnusedFiles(paths)
        garbage.may_go = True
        assert self._files.remover is not None
        self._files.remover.add(garbage)


def _sync(path: str, sync: Callable[[], None]) -> None:
    try:
        sync()
    except OSError as error:
        raise DiskFailed(f"{path}: {error}") from error
