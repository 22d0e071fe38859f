"""Holds the failing disks of all nodes of a system."""

import shutil
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from jepsen.clients.client import Unsuitable
from jepsen.disks.disk import NodeDisk
from jepsen.disks.volumes import Volumes


class Disks:
    """The disks of a system's nodes. They can only fail if `prepare` is called before the nodes
    start."""

    def __init__(self, directory: Path, nodes: Sequence[int], reason: str = "") -> None:
        """`reason` says why disk faults are impossible for this system; it is empty if they are
        possible."""
        self.volumes: Volumes | None = None
        """The means of a power loss for a system that cannot have the other disk faults."""
        self._directory = directory
        self._nodes = nodes
        self._reason = reason
        self._disks: dict[int, NodeDisk] = {}
        self.erased = Counter[int]()
        """How often each node has lost all its files."""
        self.rotten: int | None = None
        """The only node whose files may get flipped bits or be truncated, or None. This node is
        exempt from power loss, after which the damage could pass for a torn write and go undetected
        (see `raftlog.disk`)."""
        self.damaged: int | None = None
        """The node `rotten`, once one of its files has been damaged. It may refuse to serve."""

    def prepare(self) -> str:
        """Give each node a disk into which faults can be injected.

        Return the reason if disk faults are impossible, and else "".
        """
        if not self._reason and not self._disks:
            self._disks = {node: self._new(str(node)) for node in self._nodes}
        return self._reason

    def prepare_damage(self) -> str:
        """Choose the node whose files may be damaged. Return why none can be, or else ""."""
        reason = self.prepare() if self.volumes is None else self.volumes.directories.locate()
        if not reason:
            self.rotten = max(self._nodes)
        return reason

    def data_directory(self, node: int) -> Path:
        """Return the node's directory. Raise Unsuitable if it has become a link to elsewhere."""
        if self.volumes is None:
            return self._disks[node].files
        if reason := self.volumes.directories.locate():
            raise Unsuitable(reason)
        return self.volumes.directories.paths[node]

    def _new(self, node: str) -> NodeDisk:
        return NodeDisk(self._directory / f"{node}.disk", self._directory / node)

    def __getitem__(self, node: int) -> NodeDisk:
        return self._disks[node]

    def arguments(self, node: int) -> list[str]:
        """Return the `--disk` argument for `python -m jepsen.mutants`, which starts the node on a
        disk that can fail. The list is empty if no disk faults were prepared."""
        return [f"--disk={self._disks[node].directory}"] if self._disks else []

    def erase(self, node: int) -> None:
        """Delete the node's files. It must not be running."""
        if self.volumes is not None:
            self.volumes.erase(node)
        shutil.rmtree(self._directory / str(node), ignore_errors=True)
        self.erased[node] += 1
        if node in self._disks:
            self._disks[node].forget_unsynced()

    def heal(self) -> None:
        """End the faults of all disks (full, slow or failing). Data that was lost stays lost."""
        for disk in self._disks.values():
            disk.heal()
