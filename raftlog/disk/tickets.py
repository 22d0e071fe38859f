"""A ticket shows a node that another process may write to its data directory.

It is a random position in the directory's properties file, at which that process holds a write
lock. Nothing is written, so it works on a full disk, and a killed process leaves nothing behind.
"""

from __future__ import annotations

import fcntl
import secrets
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from raftlog.disk.properties import FILE_NAME

DIGITS_MAX = 18
"""A number of so many digits is a valid position in a file."""


@contextmanager
def ticket_in(directories: Iterable[Path]) -> Iterator[int]:
    """Hold a new ticket in those of the directories that are formatted and writable."""
    ticket = secrets.randbelow(10**DIGITS_MAX)
    with ExitStack() as files:
        for directory in directories:
            with suppress(OSError):
                file = files.enter_context((directory / FILE_NAME).open("r+b"))
                fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, ticket)
        yield ticket


def is_held(directory: Path, ticket: int) -> bool:
    """Does another process hold this ticket in the directory?"""
    with suppress(OSError), (directory / FILE_NAME).open("rb") as file:
        try:
            fcntl.lockf(file, fcntl.LOCK_SH | fcntl.LOCK_NB, 1, ticket)
        except (BlockingIOError, PermissionError):
            return True
    return False
