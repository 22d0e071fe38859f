"""Detects that the disk of the `partitions` folder is not mounted, and only its mount point is
there.

The folder has a marker file. Once that is durable, a second marker is created beside the folder. So
the outer marker without the inner one means that the disk is missing. Both files are empty, and
earlier releases ignore them.
"""

from typing import Final

from partitions.broker.replicas.creation import PARTITIONS_DIRECTORY
from partitions.broker.replicas.directories import partition_directories
from partitions.broker.storage.file_system import PartitionFileSystem
from raftlog.disk.access import DENIED, NO_SPACE
from raftlog.engine.opening import Known
from raftlog.errors import Inaccessible
from raftlog.seams import FileSystem

INNER_MARKER: Final = f"{PARTITIONS_DIRECTORY}/mounted"
OUTER_MARKER: Final = f"{PARTITIONS_DIRECTORY}.used"


def mark_mounted(fs: FileSystem) -> None:
    """Durably create the marker files that show that the partitions' disk is mounted. If the disk
    is full or denies access, a later start creates them."""
    if fs.exists(OUTER_MARKER) and fs.exists(INNER_MARKER):
        return
    try:
        for marker in INNER_MARKER, OUTER_MARKER:
            fs.open(marker, create=True).close()
            fs.sync_directory(marker.rpartition("/")[0])
    except OSError as error:
        if error.errno not in (*DENIED, *NO_SPACE):
            raise


def is_unmounted(fs: FileSystem, replicas: Known) -> bool:
    """Return whether the disk for the `partitions` folder seems not to be mounted. That is so if
    the folder has no partition directory, although a marker file beside it, or a replica's
    checkpoint in the write-ahead log, shows that it had durable contents."""
    if partition_directories(PartitionFileSystem(fs)):
        return False
    lacks_marker = fs.exists(OUTER_MARKER) and not fs.exists(INNER_MARKER)
    return lacks_marker or any(each.checkpoint for each in replicas.values())


def refuse_unmounted(fs: FileSystem) -> None:
    """Raise Inaccessible if the partitions' disk is not mounted. This is for a broker without
    replicas, where no offline replica would reveal the problem."""
    if is_unmounted(fs, {}):
        raise Inaccessible(
            f"{INNER_MARKER} is missing. Is its disk mounted? Mount it, then start again. If the "
            f"disk was replaced, remove {OUTER_MARKER}: this broker had no replica on it"
        )
