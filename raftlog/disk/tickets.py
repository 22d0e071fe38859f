"""Lets another process prove to a node that it has write access to the node's data directory.

The proof is a *ticket*: a random position in `meta.properties`, at which that process holds a write
lock. Nothing is written, so it works on a full disk, and a killed process leaves nothing behind.
"""

import fcntl
import secrets
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from raftlog.disk.properties import FILE_NAME

DIGITS_MAX = 18
"""A ticket (a random file position, locked to prove write access) has at most this many decimal
digits, so that it is a valid position."""


@contextmanager
def ticket_in(directories: Iterable[Path]) -> Iterator[int]:
    """Lock a random position of `meta.properties` in each of `directories`, and yield that
    position.

    This *ticket* proves to a node that the caller may write to its data directory. Directories that
    are not formatted or not writable are skipped.
    """
    ticket = secrets.randbelow(10**DIGITS_MAX)
    with ExitStack() as files:
        for directory in directories:
            with suppress(OSError):
                file = files.enter_context((directory / FILE_NAME).open("r+b"))
                fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, ticket)
        yield ticket


def is_held(directory: Path, ticket: int) -> bool:
    """Return whether another process has a write lock at position `ticket` of the directory's
    `meta.properties`, which proves that it has write access."""
    with suppress(OSError), (directory / FILE_NAME).open("rb") as file:
        try:
            fcntl.lockf(file, fcntl.LOCK_SH | fcntl.LOCK_NB, 1, ticket)
        except BlockingIOError, PermissionError:
            return True
    return False
