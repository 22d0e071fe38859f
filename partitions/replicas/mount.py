"""Tells the folder of the partitions from the empty mount point of its disk.

The folder has a marker file. Once that is durable, a second one beside the folder says so. Both are
empty, and earlier releases ignore them.
"""

from __future__ import annotations

from typing import Final

from partitions.replicas.creation import PARTITIONS_DIRECTORY
from partitions.replicas.directories import partition_directories
from partitions.storage.file_system import PartitionFileSystem
from raftlog.disk.access import DENIED, NO_SPACE
from raftlog.engine.opening import Known
from raftlog.errors import Inaccessible
from raftlog.seams import FileSystem

INNER_MARKER: Final = f"{PARTITIONS_DIRECTORY}/mounted"
OUTER_MARKER: Final = f"{PARTITIONS_DIRECTORY}.used"


def mark_mounted(fs: FileSystem) -> None:
    """Create the missing markers durably. If the disk does not allow that, a later start does."""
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
    """Does the folder lack all that was durable in it?"""
    if partition_directories(PartitionFileSystem(fs)):
        return False
    lacks_marker = fs.exists(OUTER_MARKER) and not fs.exists(INNER_MARKER)
    return lacks_marker or any(each.checkpoint for each in replicas.values())


def refuse_unmounted(fs: FileSystem) -> None:
    """Raise Inaccessible for a broker without replicas, where no offline one would show that the
    disk is missing."""
    if is_unmounted(fs, {}):
        raise Inaccessible(
            f"{INNER_MARKER} is missing. Is its disk mounted? Mount it, then start again. If the "
            f"disk was replaced, remove {OUTER_MARKER}: this broker had no replica on it"
        )
