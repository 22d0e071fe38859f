"""Syncs the files in partition directories, and finds directories that belong to no replica because
a crash interrupted their creation or removal."""

from collections.abc import Iterable

import structlog

from partitions.broker.replicas.creation import PARTITIONS_DIRECTORY
from raftlog.errors import CorruptLog
from raftlog.seams import FileSystem

log = structlog.get_logger()


def sync_files(fs: FileSystem, path: str) -> None:
    """Sync the files of an offline partition (blocking).

    The replica acknowledges nothing any more, so errors are not fatal: entries that are not files
    are skipped, and a failed sync is logged and not retried.
    """
    try:
        names = fs.listdir(path)
    except OSError, CorruptLog:
        return  # it is missing: the reason for being offline names that
    for name in names:
        try:
            file = fs.open(f"{path}/{name}")
        except OSError, CorruptLog:
            continue
        try:
            file.sync()
        except OSError as error:
            _say(f"{path}/{name}", error)
        finally:
            file.close()
    try:
        fs.sync_directory(path)
    except (OSError, CorruptLog) as error:
        _say(path, error)


def _say(path: str, error: Exception) -> None:
    log.warning("an offline partition's file may not survive", path=path, reason=str(error))


def partition_directories(fs: FileSystem) -> list[str]:
    """Return the names of the replicas' directories. Names that do not begin with a group id are
    ignored."""
    if not fs.exists(PARTITIONS_DIRECTORY):
        return []
    names = fs.listdir(PARTITIONS_DIRECTORY)
    return [name for name in names if name.partition("-")[0].isdigit()]


def orphans(fs: FileSystem, known: Iterable[int]) -> list[tuple[int, str]]:
    """Return the group id and path of each partition directory whose Raft group is not in `known`.
    A crash has interrupted its creation or removal."""
    groups = {str(group) for group in known}
    return [
        (int(group), f"{PARTITIONS_DIRECTORY}/{name}")
        for name in partition_directories(fs)
        if (group := name.partition("-")[0]) not in groups and group.isdecimal()
    ]
