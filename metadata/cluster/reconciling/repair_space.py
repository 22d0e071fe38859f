"""Limits the disk space that automatic repair and balancing may use for copies of partitions.

A cluster that lacks replicas still serves its clients, and one with full disks does not. So
automatic copies stop well before a disk refuses writes. The limit for beginning a copy is lower
than the limit for abandoning it. With a single limit, the changing size of the write-ahead log
would make the controller begin and abandon the same copy again and again.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from metadata.cluster.reconciling.situation import ClusterSituation, DiskState


class Limit(NamedTuple):
    """A limit on how full a disk may be once all copies to it are complete."""

    percent: int
    minimums: float
    """At least this many times `log.dirs.free.bytes.min` must stay free on the disk. On a small
    disk, this is stricter than the limit in `percent`."""


TO_BEGIN: Final = Limit(88, 1.5)
TO_GO_ON: Final = Limit(90, 1.25)


class RepairSpace:
    """Computes how many more bytes each broker's disk may receive from the replica moves that the
    controller starts by itself, for repair or balancing."""

    def __init__(
        self, situation: ClusterSituation, lacking: Mapping[int, Mapping[int, int]]
    ) -> None:
        """Start from the brokers' reported disks, and find the brokers that share a file system.

        `lacking` has the bytes of new replicas that each broker has yet to receive, by node id and
        then by Raft group. It is not copied, so the caller's later changes count.
        """
        self._disks = situation.disks
        self._lacking = lacking
        brokers = situation.image.brokers
        hosts = {n: brokers[n].registration.peer_host for n in self._disks if n in brokers}
        self._sharing = {
            node: [
                other
                for other in hosts
                if hosts[other] == hosts[node]
                and _look_alike(self._disks[node], self._disks[other])
            ]
            for node in hosts
        }
        """For each broker, the brokers that seem to share its file system, itself included."""

    def allows(self, node: int, size: int, limit: Limit) -> bool:
        """Return whether `size` more bytes fit on the broker's disk within `limit`. An unreported
        disk passes, and a later plan checks it."""
        available = self.available_bytes(node, limit)
        return available is None or size <= available

    def available_bytes(self, node: int, limit: Limit) -> int | None:
        """Return how many more bytes fit on the broker's disk within `limit`, after all replicas
        that are being copied to that disk have arrived. Return None if the broker has not reported
        its disk."""
        if node not in self._sharing:
            return None
        disk = self._disks[node]
        coming = sum(sum(self._lacking.get(each, {}).values()) for each in self._sharing[node])
        return (
            min(disk.available_bytes(limit.percent), disk.free - int(disk.minimum * limit.minimums))
            - coming
        )


def _look_alike(one: DiskState, other: DiskState) -> bool:
    return one.total == other.total and 100 * abs(one.free - other.free) <= one.total
