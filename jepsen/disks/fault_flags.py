"""Fault flags of a disk, in a few bytes of memory that two processes share."""

import mmap
from pathlib import Path
from typing import Final

ERROR: Final = 0
"""A test controls a node's disk through a few bytes of shared memory. While the byte at this index
is 1, the node's next sync fails, which resets the byte."""
FULL: Final = 1
"""A test controls a node's disk through a few bytes of shared memory. While the byte at this index
is 1, the disk is full: files cannot grow."""
SLOW: Final = 2
"""A test controls a node's disk through a few bytes of shared memory. The byte at this index holds
the delay of each sync and each read from the disk, in hundredths of a second."""
MET: Final = 3
"""The bytes from this index on report back to the test: the node sets the byte at `MET + flag` when
the fault `flag` (`ERROR`, `FULL` or `SLOW`) has affected one of its file operations."""
COUNT: Final = 6


def map_flags(path: Path) -> mmap.mmap:
    """Map the file of fault flags into shared memory. In a new file, all flags are clear."""
    with path.open("a+b") as file:
        file.truncate(COUNT)
        return mmap.mmap(file.fileno(), COUNT)
