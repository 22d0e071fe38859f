"""Damages one file in the data directory of a node, which must be down."""

import os
import stat
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Final

NO_FILES: Final = "no files"
"""Reported when there is no file to damage, as when a replaced node has not started yet."""
LARGEST: Final = 10
"""Only this many of the largest files are damaged: damage to small ones would rarely be noticed."""
BLOCK_BYTES: Final = 1 << 20


def rot(directory: Path, random: Random) -> str:
    """Flip a bit in a random large file, and return its name and position."""
    if (found := _large_file(directory, random)) is None:
        return NO_FILES
    path, size = found
    at = int(random.random() * size)  # A seed gives the same place in a file of a similar size.
    with path.open("r+b") as file:
        file.seek(at)
        (byte,) = file.read(1)
        file.seek(at)
        file.write(bytes([byte ^ 1 << random.randrange(8)]))
    return f"{path.relative_to(directory)} at {at}"


def truncate(directory: Path, random: Random) -> str:
    """Truncate a random large file, and return its name and new size."""
    if (found := _large_file(directory, random)) is None:
        return NO_FILES
    path, size = found
    size = int(random.random() * size)
    os.truncate(path, size)
    return f"{path.relative_to(directory)} to {size}"


def _large_file(directory: Path, random: Random) -> tuple[Path, int] | None:
    """Pick one of the largest files, and return it with its `_used_bytes`."""
    sizes = {path: _used_bytes(path) for path in _own_files(directory)}
    largest = sorted(filter(sizes.get, sizes), key=lambda path: (-sizes[path], path))[:LARGEST]
    if not largest:
        return None
    path = random.choice(largest)
    return path, sizes[path]


def _own_files(directory: Path) -> Iterator[Path]:
    """Yield the writable files that exist only in the directory: no link leads out of it."""
    paths = (parent / name for parent, _, names in directory.walk() for name in names)
    found = {path: path.lstat() for path in paths}
    names = Counter((each.st_dev, each.st_ino) for each in found.values())
    for path, each in found.items():
        is_own = stat.S_ISREG(each.st_mode) and each.st_nlink == names[each.st_dev, each.st_ino]
        if is_own and os.access(path, os.R_OK | os.W_OK):
            yield path


def _used_bytes(path: Path) -> int:
    """Return the file's size without the preallocated zeros at its end."""
    zeros = bytes(BLOCK_BYTES)
    with path.open("rb") as file:
        for start in reversed(range(0, path.stat().st_size, BLOCK_BYTES)):
            file.seek(start)
            block = file.read(BLOCK_BYTES)
            if block != zeros and (data := block.rstrip(b"\0")):
                return start + len(data)
    return 0
