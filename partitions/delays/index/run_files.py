"""Lists, writes and removes the files of one index, on the background thread."""

from __future__ import annotations

import errno
from collections.abc import Callable
from contextlib import closing
from functools import partial

from partitions.delays.index.run_format import SUFFIX
from partitions.storage.files import FileCache
from partitions.storage.removal import Garbage
from raftlog.errors import CorruptLog, DiskFailed
from raftlog.seams import Reactor
from raftlog.volumes import usable_bytes

Done = Callable[[BaseException | None], None]


class RunFiles:
    """A name is never used twice."""

    def __init__(self, files: FileCache, reactor: Reactor, directory: str) -> None:
        self.found: list[str] = []
        """The paths that `find` has found."""
        self._files = files
        self._reactor = reactor
        self._directory = directory
        self._number = 0

    def find(self, done: Done) -> None:
        """Look for the files of earlier starts. This comes before any other call."""
        self._reactor.offload(self._find, done, background=True)

    def _find(self) -> None:
        names = self._files.fs.listdir(self._directory)
        stems = [name.removesuffix(SUFFIX) for name in names if name.endswith(SUFFIX)]
        stems = [stem for stem in stems if stem.isascii() and stem.isdigit()]
        self.found = [f"{self._directory}/{stem}{SUFFIX}" for stem in stems]
        self._number = max(map(int, stems), default=0)

    def new_path(self) -> str:
        """The path for a new run."""
        self._number += 1
        return f"{self._directory}/{self._number}{SUFFIX}"

    def write(
        self, path: str, pieces: list[tuple[int, bytes]], needed_bytes: int, done: Done
    ) -> None:
        """Write and sync (position, bytes) one after the other, if the disk has `needed_bytes`
        free. `done` gets DiskFailed after a failed sync; OSError and CorruptLog are not final."""
        job = partial(self._write, path, pieces, needed_bytes)
        self._reactor.offload(job, done, background=True)

    def _write(self, path: str, pieces: list[tuple[int, bytes]], needed_bytes: int) -> None:
        fs = self._files.fs
        if usable_bytes(fs, path) < needed_bytes:
            raise OSError(errno.ENOSPC, f"the disk has less than {needed_bytes} bytes free")
        with closing(fs.open(path, create=True)) as file:
            for position, data in pieces:
                file.pwrite([data], position)
                _sync(path, file.sync)
        if pieces[-1][0] == 0:
            _sync(path, partial(fs.sync_directory, self._directory))

    def remove(self, paths: list[str]) -> None:
        """Remove files, after the writes that have begun."""
        for path in paths:
            self._files.forget(path)
        garbage = Garbage(paths)
        garbage.may_go = True
        assert self._files.remover is not None
        self._files.remover.add(garbage)


def is_passing(error: BaseException) -> bool:
    """May the job that has raised this be done again?"""
    return isinstance(error, OSError | CorruptLog)


def _sync(path: str, sync: Callable[[], None]) -> None:
    try:
        sync()
    except OSError as error:
        raise DiskFailed(f"{path}: {error}") from error
