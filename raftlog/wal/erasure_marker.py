"""Keeps the file `erase`, which says that the write-ahead log still has to erase old entries.

So an erasure that a crash or a stop has interrupted is repeated after the next start. Releases
before 0.14.0 ignore the file.
"""

from typing import Final

from raftlog.seams import FileSystem
from raftlog.wal.spare_files import NO_SPACE

NAME: Final = "erase"


def is_marked(fs: FileSystem, directory: str) -> bool:
    """Return whether an erasure is due in the write-ahead log in `directory`."""
    return fs.exists(f"{directory}/{NAME}")


def mark(fs: FileSystem, directory: str) -> None:
    """Create the file durably, unless the disk has no space even for that. Raises OSError."""
    try:
        fs.open(f"{directory}/{NAME}", create=True).close()
    except OSError as error:
        if error.errno not in NO_SPACE:
            raise
    else:
        fs.sync_directory(directory)


def unmark(fs: FileSystem, directory: str) -> None:
    """Remove the file. If a power loss brings it back, that only costs another erasure."""
    if is_marked(fs, directory):
        fs.unlink(f"{directory}/{NAME}")
