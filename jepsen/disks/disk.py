"""Injects faults into the disk of one of quorate's own nodes: errors and power loss."""

import shutil
from collections.abc import Iterator
from pathlib import Path
from random import Random

from jepsen.disks import unsynced_pages
from jepsen.disks.fault_flags import COUNT, MET, map_flags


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

    def _all(self) -> Iterator[Path]:
        return (path for path in self.files.rglob("*") if path.is_file())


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
