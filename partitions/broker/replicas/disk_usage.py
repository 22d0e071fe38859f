"""Computes the disk usage of a broker's partitions, for DescribeLogDirs.

Running replicas know their size. The files of an offline replica are kept for inspection and still
use space: their size is known if it was running before, else it is read from the file system once.
Unreadable files count as 0.
"""

from collections.abc import Iterable

from partitions.broker.replicas.creation import PARTITIONS_DIRECTORY
from partitions.broker.replicas.interface import NO_OFFSET, DiskUsage, ReplicaOnDisk
from partitions.broker.replicas.offline import OfflineReplica
from partitions.broker.replicas.replica import PartitionReplica
from raftlog.seams import FileSystem
from raftlog.volumes import volume_of

SEGMENT_SUFFIX = ".log"


def disk_usage(
    fs: FileSystem,
    replicas: Iterable[PartitionReplica],
    offline: Iterable[OfflineReplica],
) -> DiskUsage:
    """Return the disk usage of running and offline replicas. Raises OSError if the file system
    cannot be read."""
    volume = volume_of(fs, PARTITIONS_DIRECTORY)
    return DiskUsage(
        volume.total_bytes,
        volume.free_bytes,
        (*map(_running, replicas), *map(_offline, offline)),
    )


def _running(replica: PartitionReplica) -> ReplicaOnDisk:
    lag = max(0, replica.high_watermark - replica.log.end)
    return ReplicaOnDisk(replica.topic, replica.partition, replica.log.size_bytes, lag)


def _offline(replica: OfflineReplica) -> ReplicaOnDisk:
    return ReplicaOnDisk(replica.topic, replica.partition, replica.size_bytes, NO_OFFSET)


def segments_bytes(fs: FileSystem, path: str) -> int:
    """Return the total size of the segment files in a partition's directory. This blocks on the
    disk."""
    try:
        names = fs.listdir(path)
    except OSError:
        return 0
    return sum(_file_bytes(fs, f"{path}/{name}") for name in names if name.endswith(SEGMENT_SUFFIX))


def _file_bytes(fs: FileSystem, path: str) -> int:
    try:
        file = fs.open(path)
    except OSError:
        return 0
    try:
        return file.size()
    except OSError:
        return 0
    finally:
        file.close()
