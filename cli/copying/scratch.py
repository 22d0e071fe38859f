"""Keeps the object listings of a long backup history in a temporary file, to save memory."""

import os
import tempfile
import weakref
from typing import IO, Final

from partitions.clients.copy.model import CopyUnavailable

MEMORY_BYTES = 4 * 1024 * 1024
"""The compressed listings of a backup's objects stay in memory up to this many bytes. Only what
exceeds that is written to a temporary file."""
_LENGTH_BYTES: Final = 4


class ScratchFile:
    """Stores blocks of a backup's long object listings in a temporary file, to save memory. The
    file has no name, so a killed command leaves nothing behind."""

    def __init__(self) -> None:
        self._file: IO[bytes] | None = None
        self._end = 0
        self._offered_bytes = 0

    def put(self, block: bytes) -> int | None:
        """Write a block to the file and return its position, or return None if the caller must keep
        it in memory.

        A failed write also gives None, because a full or read-only disk must not prevent a restore.
        """
        self._offered_bytes += len(block)
        if self._offered_bytes <= MEMORY_BYTES:
            return None
        position, framed = self._end, len(block).to_bytes(_LENGTH_BYTES) + block
        try:
            if self._file is None:
                self._file = tempfile.TemporaryFile(buffering=0)  # noqa: SIM115
                weakref.finalize(self, self._file.close)
            if os.pwrite(self._file.fileno(), framed, position) < len(framed):
                return None
        except OSError:
            return None
        self._end += len(framed)
        return position

    def get(self, position: int) -> bytes:
        """Read the block at a position that `put` has returned."""
        assert self._file is not None
        try:
            length = int.from_bytes(os.pread(self._file.fileno(), _LENGTH_BYTES, position))
            return os.pread(self._file.fileno(), length, position + _LENGTH_BYTES)
        except OSError as error:
            folder = tempfile.gettempdir()
            raise CopyUnavailable(
                f"cannot read a temporary file in {folder}: {error.strerror}"
            ) from error
