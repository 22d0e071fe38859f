"""Injects faults into the disk of one node: errors, power loss, flipped bits and truncated
files."""

import shutil
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Final

from jepsen.disks import unsynced_pages
from jepsen.disks.fault_flags import COUNT, MET, map_flags

NO_FILES: Final = "no files"
"""Reported when there is no file to damage, as when a replaced node has not started yet."""
LARGEST: Final = 10
"""Only this many of the largest files are damaged: damage to small ones would rarely be noticed."""


class NodeDisk:
    """The handle through which a test injects faults into the disk of one node.

    `files` is the node's data directory. `directory` holds the flags that switch the faults on, and
    the old content of unsynced file pages, which a simulated power loss restores.
    """

    def __init__(self, directory: Path, files: Path) -> None:
        self.directory = directory
        self.files = files
        self._undo = directory / "notes"
        self._undo.mkdir(parents=True, exist_ok=True)
        self._flags = map_flags(directory / "flags")

    def set(self, flag: int, value: int) -> None:
        """Turn a disk fault on or off, by setting its byte (`ERROR`, `FULL` or `SLOW`) in the
        memory shared with the node. The node need not be running."""
        self._flags[MET + flag], self._flags[flag] = 0, value

    def was_met(self, flag: int) -> bool:
        """Return whether the disk fault `flag` (`ERROR`, `FULL` or `SLOW`) has affected any file
        operation of the node since it was last set."""
        return bool(self._flags[MET + flag])

    def heal(self) -> None:
        """End all faults of this disk (full, slow or failing). Data that was lost stays lost."""
        self._flags[:] = bytes(COUNT)

    def lose_power(self, random: Random, *, everything: bool = False) -> int:
        """Revert some or all of the unsynced pages. The node's process must have exited.

        Without `everything`, each page is kept, lost or torn, in any combination. Return the number
        of unsynced pages.
        """
        paths = {path.stat().st_ino: path for path in self._all()}
        pages = 0
        for noted in sorted(self._undo.iterdir()):
            path = paths.get(int(noted.name))
            found = list(unsynced_pages.read(noted))
            if path is not None and found:
                pages += len({record.page for record in found})
                if everything:
                    _take_all_back(path, found)
                else:
                    _take_back(path, found, random)
        self.forget_unsynced()
        return pages

    def forget_unsynced(self) -> None:
        """Treat the current content of all the node's files as synced, so that a later simulated
        power loss does not revert it."""
        shutil.rmtree(self._undo)
        self._undo.mkdir()

    def rot(self, random: Random) -> str:
        """Flip a bit in a random large file, and return its name and position. The node must be
        down."""
        if (found := self._some(random)) is None:
            return NO_FILES
        path, size = found
        at = random.randrange(size)
        with path.open("r+b") as file:
            file.seek(at)
            (byte,) = file.read(1)
            file.seek(at)
            file.write(bytes([byte ^ 1 << random.randrange(8)]))
        return f"{path.relative_to(self.files)} at {at}"

    def truncate(self, random: Random) -> str:
        """Truncate a random large file, and return its name and new size. The node must be down."""
        if (found := self._some(random)) is None:
            return NO_FILES
        path, size = found
        size = random.randrange(size)
        with path.open("r+b") as file:
            file.truncate(size)
        return f"{path.relative_to(self.files)} to {size}"

    def _all(self) -> Iterator[Path]:
        return (path for path in self.files.rglob("*") if path.is_file())

    def _some(self, random: Random) -> tuple[Path, int] | None:
        """Pick one of the node's largest files at random, to damage it. Return its path, and its
        size without the preallocated zeros at its end; None if no file has data."""
        sizes = {path: len(path.read_bytes().rstrip(b"\0")) for path in self._all()}
        largest = sorted(filter(sizes.get, sizes), key=lambda path: (-sizes[path], path))[:LARGEST]
        if not largest:
            return None
        path = random.choice(largest)
        return path, sizes[path]


def _take_all_back(path: Path, found: list[unsynced_pages.UndoRecord]) -> None:
    with path.open("r+b") as file:
        for record in reversed(found):  # the oldest record of a page has the synced content
            file.seek(record.page * unsynced_pages.PAGE_BYTES)
            file.write(record.content)
        file.truncate(found[0].size)


def _take_back(path: Path, found: list[unsynced_pages.UndoRecord], random: Random) -> None:
    from raftlog.testing.disk_nodes import Inode  # slow to import, and seldom needed

    inode = Inode(unsynced_pages.PAGE_BYTES)
    inode.content = bytearray(path.read_bytes())
    inode.durable_size = found[0].size
    for record in found:
        inode.at_risk.setdefault(record.page, record.content)
    pages = sorted(inode.at_risk)
    inode.crash(random)
    with path.open("r+b") as file:
        file.truncate(len(inode.content))
        for page in pages:
            start = page * unsynced_pages.PAGE_BYTES
            file.seek(start)
            file.write(inode.content[start : start + unsynced_pages.PAGE_BYTES])
