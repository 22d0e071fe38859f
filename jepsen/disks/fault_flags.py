"""Fault flags of a disk, in a few bytes of memory that two processes share."""

from __future__ import annotations

import mmap
from pathlib import Path
from typing import Final

ERROR: Final = 0
"""1: the next sync fails, and resets the flag."""
FULL: Final = 1
"""1: files cannot grow."""
SLOW: Final = 2
"""The duration of each sync and of each read from the disk, in hundredths of a second."""
MET: Final = 3
"""The node sets the byte this far after a flag when a call has met that fault."""
COUNT: Final = 6


def map_flags(path: Path) -> mmap.mmap:
    """Map the file into memory. A new file has only zeros."""
    with path.open("a+b") as file:
        file.truncate(COUNT)
        return mmap.mmap(file.fileno(), COUNT)
