"""The space that copies may take if no operator has asked for them.

A cluster that lacks replicas still serves its clients, and one with full disks does not. So
automatic repair and balancing stop well before a disk refuses writes. They begin a copy at a lower
limit than that at which they give it up, or the changing size of the write-ahead log would make
them do both in turn.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from metadata.cluster.reconciling.situation import ClusterSituation, DiskState


class Limit(NamedTuple):
    """How full a disk may be when all copies to it have ended."""

    percent: int
    minimums: float
    """So many times `log.dirs.free.bytes.min` stay free. On a small disk, this comes first."""


TO_BEGIN: Final = Limit(88, 1.5)
TO_GO_ON: Final = Limit(90, 1.25)


class RepairSpace:
    """Compares the brokers' disks with the limits."""

    def __init__(
        self, situation: ClusterSituation, lacking: Mapping[int, Mapping[int, int]]
    ) -> None:
        """`lacking` has the bytes that each broker has yet to receive, by group. It may change."""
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
        """For each broker, those that seem to write to its file system, itself among them."""

    def allows(self, node: int, size: int, limit: Limit) -> bool:
        """Is there space for so many more bytes? A disk that is not known is judged later."""
        available = self.available_bytes(node, limit)
        return available is None or size <= available

    def available_bytes(self, node: int, limit: Limit) -> int | None:
        """The bytes that are left when all copies have ended; None if the disk is not known."""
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
