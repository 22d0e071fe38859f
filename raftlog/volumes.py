"""What is left of the file system that holds a path: its bytes, and its inodes.

A folder of a data directory may be a mount point, or a link to another disk. So whoever asks for
free space names the folder that it writes to.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from raftlog.seams import FileSystem

RESERVED_INODES_MIN: Final = 32
RESERVED_INODES_MAX: Final = 50_000
RESERVED_INODES_PERCENT: Final = 5


class Volume(NamedTuple):
    """One file system, at one moment."""

    total_bytes: int
    free_bytes: int
    total_inodes: int = 0
    """It is 0 if the file system has no such limit, as with btrfs."""
    free_inodes: int = 0
    device: int = 0

    @property
    def reserved_inodes(self) -> int:
        """The inodes that clients have to leave free, for the node's own files and for a start."""
        share = self.total_inodes * RESERVED_INODES_PERCENT // 100
        reserve = min(max(share, RESERVED_INODES_MIN), RESERVED_INODES_MAX)
        return reserve if self.total_inodes else 0


def _measurer(fs: FileSystem) -> Callable[[str], Volume] | None:
    """A FileSystem needs the method `volume` only if it may span several, or run out of inodes."""
    return getattr(fs, "volume", None)


def volume_of(fs: FileSystem, path: str) -> Volume:
    """The file system that holds `path`. Raises OSError if the root of `fs` cannot be read."""
    measure = _measurer(fs)
    return Volume(fs.total_bytes(), fs.free_bytes()) if measure is None else measure(path)


def usable_bytes(fs: FileSystem, path: str) -> int:
    """The free bytes for new files in `path`. There are none when only the last quarter of the
    reserved inodes is left, which is for the writes that cannot be refused."""
    volume = volume_of(fs, path)
    return volume.free_bytes if volume.free_inodes >= volume.reserved_inodes // 4 else 0


def one_per_volume(fs: FileSystem, paths: Callable[[], Iterable[str]]) -> list[str]:
    """The root, and the first of these paths on each further file system."""
    measure = _measurer(fs)
    if measure is None:
        return [""]
    found: dict[int, str] = {}
    for path in ("", *paths()):
        found.setdefault(measure(path).device, path)
    return list(found.values())
