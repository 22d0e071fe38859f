"""Measures the free bytes and inodes of the file system that holds a path.

A folder of a data directory may be a mount point, or a link to another disk. So a caller that needs
free space names the folder that it writes to.
"""

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from raftlog.seams import FileSystem

RESERVED_INODES_MIN: Final = 32
RESERVED_INODES_MAX: Final = 50_000
RESERVED_INODES_PERCENT: Final = 5


class Volume(NamedTuple):
    """The capacity and free space of one file system, at one moment."""

    total_bytes: int
    free_bytes: int
    total_inodes: int = 0
    """0 if the file system does not limit them, as with btrfs."""
    free_inodes: int = 0
    device: int = 0

    @property
    def reserved_inodes(self) -> int:
        """Return how many inodes clients' writes must leave free, so that the node can still create
        its own files and restart."""
        share = self.total_inodes * RESERVED_INODES_PERCENT // 100
        reserve = min(max(share, RESERVED_INODES_MIN), RESERVED_INODES_MAX)
        return reserve if self.total_inodes else 0

    @property
    def lacks_inodes(self) -> bool:
        """Whether only the last inodes are left, which are for writes that cannot be refused."""
        return self.free_inodes < self.reserved_inodes // 4


def _measurer(fs: FileSystem) -> Callable[[str], Volume] | None:
    """Return the optional method `volume` of `fs`, or None. A FileSystem needs it only if it may
    span several volumes, or run out of inodes."""
    return getattr(fs, "volume", None)


def volume_of(fs: FileSystem, path: str) -> Volume:
    """Measure the file system that holds `path`. Raises OSError if the root of `fs` cannot be
    read."""
    measure = _measurer(fs)
    return Volume(fs.total_bytes(), fs.free_bytes()) if measure is None else measure(path)


def usable_bytes(fs: FileSystem, path: str) -> int:
    """Return the free bytes for new files in `path`, or 0 if its file system lacks inodes."""
    volume = volume_of(fs, path)
    return 0 if volume.lacks_inodes else volume.free_bytes


def one_per_volume(fs: FileSystem, paths: Callable[[], Iterable[str]]) -> list[str]:
    """Return one path for each distinct file system: the root (""), and the first of `paths` on
    each other one."""
    measure = _measurer(fs)
    if measure is None:
        return [""]
    found: dict[int, str] = {}
    for path in ("", *paths()):
        found.setdefault(measure(path).device, path)
    return list(found.values())
