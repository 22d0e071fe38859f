"""Power loss for any program: each node's data directory is a file system of its own."""

import logging
import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from jepsen.clients.client import Unsuitable
from jepsen.disks.data_directories import DataDirectories
from jepsen.disks.mounts import MountedImage
from raftlog.system import mount_namespace

IMAGE_BYTES: Final = 16 << 30
"""An image is sparse, so it takes only the space that its node has written to."""
COMMAND_S: Final = 300.0
MKFS: Final = ("mkfs.ext4", "-q", "-F", "-m0", "-Elazy_itable_init,lazy_journal_init")
log = logging.getLogger(__name__)


class _File(NamedTuple):
    size: int
    modified_ns: int


class ImageVolume:
    """A directory whose unsynced changes can be dropped."""

    def __init__(self, path: Path) -> None:
        """Move the directory's content, if it has any, to a new file system at the same path."""
        self._path = path
        self._is_used = False
        path.mkdir(parents=True, exist_ok=True)
        with ExitStack() as undo:
            self._image = undo.enter_context(tempfile.TemporaryFile(dir=path.parent))
            self._image.truncate(IMAGE_BYTES)
            _run(*MKFS, f"/dev/fd/{self._image.fileno()}", descriptors=[self._image.fileno()])
            with tempfile.TemporaryDirectory(dir=path.parent) as aside:
                content = path.rename(Path(aside, "content"))
                path.mkdir()
                self._mounted: MountedImage | None = MountedImage(self._image.fileno(), path)
                undo.callback(self.close)
                (path / "lost+found").rmdir()  # Kafka, for one, takes it for data.
                _copy(content, path)
            self.sync()
            self._initial = self._files()
            undo.pop_all()

    def sync(self) -> None:
        assert self._mounted is not None
        self._mounted.sync()

    def is_used(self) -> bool:
        """Return whether any file has changed since the volume was created, even if that change
        was lost."""
        self._is_used = self._is_used or self._files() != self._initial
        return self._is_used

    def lose_power(self) -> int:
        """Drop all unsynced changes. No process may have a file open.

        Return the number of files that have vanished or shrunk. Lost overwrites are not counted.
        """
        assert self._mounted is not None
        before = self._files()
        self._mounted.shut_down()
        self._mounted.unmount()
        with closing(self._mounted):
            self._mounted = None
        self._mounted = MountedImage(self._image.fileno(), self._path)
        after = self._files()
        return sum(name not in after or after[name].size < before[name].size for name in before)

    def _files(self) -> dict[Path, _File]:
        found = {path: path.lstat() for path in self._path.rglob("*") if not path.is_dir()}
        return {path: _File(each.st_size, each.st_mtime_ns) for path, each in found.items()}

    def close(self) -> None:
        """Unmount the volume, and discard its content."""
        mounted, self._mounted = self._mounted, None
        with closing(self._image):
            if mounted is not None:
                with closing(mounted):
                    mounted.detach()

    def close_keeping_files(self) -> None:
        """Unmount the volume, and leave its content in an ordinary directory at the same path."""
        with closing(self), tempfile.TemporaryDirectory(dir=self._path.parent) as aside:
            content = Path(aside, "content")
            _copy(self._path, content)
            self.close()
            content.replace(self._path)


class Volumes:
    """The volumes of a system's nodes. There are none unless `prepare` has succeeded."""

    def __init__(
        self,
        directory: Path,
        nodes: Sequence[int],
        data_directory: Callable[[int], Path | None],
        reason: str = "",
    ) -> None:
        """The arguments are those of `DataDirectories`."""
        self.directories = DataDirectories(directory, nodes, data_directory, reason)
        self._directory = directory
        self._paths: dict[int, Path] = {}
        self._volumes: dict[int, ImageVolume] = {}
        self._were_used: set[bool] = set()

    def prepare(self) -> str:
        """Return why the nodes cannot have volumes, or else "".

        Call this before any thread is started that will start nodes or inject faults.
        """
        if self._paths:
            return ""
        if reason := self.directories.locate() or missing(self._directory):
            return reason
        self._paths = self.directories.paths
        return ""

    def provide(self, node: int) -> None:
        """Give a node that is about to start its volume, unless it has one already.

        That is not done earlier, so the adapter sets the directory up as in any other run.
        """
        if node in self._paths and node not in self._volumes:
            with _explained(node, "mounted"):
                self._volumes[node] = ImageVolume(self._paths[node])

    def sync(self) -> None:
        """Make all files durable, like those of a system that was installed long ago."""
        for node, volume in self._volumes.items():
            with _explained(node, "synced"):
                volume.sync()

    def lose_power(self, nodes: Sequence[int]) -> int | None:
        """Drop the unsynced changes of these nodes, which must be down.

        Return how many files have vanished or shrunk, or None if none of the nodes has ever
        written to its volume.
        """
        counts = []
        for node in nodes:
            with _explained(node, "shut down and mounted again"):
                if node in self._volumes and self._volumes[node].is_used():
                    counts.append(self._volumes[node].lose_power())
        self._were_used.add(bool(counts))
        return sum(counts) if counts else None

    @property
    def are_unused(self) -> bool:
        """Whether power was lost, but never on a volume that its node had written to."""
        return self._were_used == {False}

    def erase(self, node: int) -> None:
        """Discard the node's volume. It gets an empty one at its next start."""
        if node in self._volumes:
            with _explained(node, "erased"):
                self._volumes.pop(node).close()

    def close(self) -> None:
        """Unmount all volumes, and keep their files. A failure is only logged, so that it does not
        hide the verdict."""
        while self._volumes:
            node, volume = self._volumes.popitem()
            try:
                volume.close_keeping_files()
            except OSError as error:
                log.warning("the files of node %d could not be kept: %s", node, error)


def missing(directory: Path) -> str:
    """Return why this machine cannot have volumes in `directory`, or "" if a trial succeeds."""
    if mount_namespace() is None or os.geteuid() != 0:
        return "only root on Linux can mount the nodes' data directories"
    if shutil.which(MKFS[0]) is None:
        return f"not installed: {MKFS[0]} (Debian: e2fsprogs)"
    try:
        with (
            tempfile.TemporaryDirectory(dir=directory) as trial,
            closing(ImageVolume(Path(trial, "volume"))) as volume,
        ):
            volume.lose_power()
    except OSError as error:
        return f"no image on a loop device can be mounted here: {error}"
    return ""


@contextmanager
def _explained(node: int, action: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise Unsuitable(
            f"the data directory of node {node} cannot be {action}: {error}"
        ) from error


def _copy(source: Path, target: Path) -> None:
    """Copy a directory with its owners, modes, links and holes."""
    _run("cp", "-aT", str(source), str(target))


def _run(*command: str, descriptors: Sequence[int] = ()) -> None:
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            pass_fds=descriptors,
            start_new_session=True,  # Ctrl-C is for the run.
            timeout=COMMAND_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise OSError(f"{command[0]} did not finish in {COMMAND_S:g} s") from None
    if done.returncode:
        raise OSError(f"{command[0]} failed: {done.stderr.decode(errors='replace').strip()}")
