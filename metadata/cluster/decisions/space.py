"""Refuses the reassignments for which a disk has no space."""

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.image import MetadataImage, Partition


class Sizes(NamedTuple):
    """The free disk space and the partition sizes that the brokers have reported, in bytes."""

    available_bytes: Mapping[int, int]
    """Each broker's disk can take this much, counting partial copies of new replicas as free
    space."""
    partitions: Mapping[int, int]
    """Each partition's size, by Raft group id."""


class Space:
    """Tracks how much space each broker's disk will have left once all reassignments are
    complete."""

    def __init__(self, image: MetadataImage, full: Collection[int], sizes: Sizes | None) -> None:
        """Start from the brokers' reported free space, less what the reassignments in progress will
        need.

        `full` has the brokers whose disks are full, which get no new replicas. If `sizes` is None,
        all other brokers are assumed to have enough space.
        """
        self._full = full
        self._available_bytes = dict(sizes.available_bytes) if sizes else {}
        self._sizes = sizes.partitions if sizes else {}
        if sizes:
            for topic in image.topics.values():
                for partition in topic.partitions:
                    if partition.former:
                        self._subtract(partition, [each.node for each in partition.adding])

    def take(self, partition: Partition, nodes: Iterable[int]) -> None:
        """Reserve space for the partition's new replicas, or raise INVALID_REPLICA_ASSIGNMENT."""
        held = {each.node for each in partition.replicas + partition.former}
        new, size = sorted(set(nodes) - held), self._sizes.get(partition.group, 0)
        for node in new:
            if node in self._full:
                text = f"the disk of broker {node} is full (log.dirs.free.bytes.min)"
                raise MetadataError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, text)
            if size > (available := max(0, self._available_bytes.get(node, size))):
                text = f"it has {size} bytes, and broker {node} has space for {available}"
                raise MetadataError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, text)
        self._subtract(partition, new)

    def _subtract(self, partition: Partition, nodes: Iterable[int]) -> None:
        for node in self._available_bytes.keys() & nodes:
            self._available_bytes[node] -= self._sizes.get(partition.group, 0)
