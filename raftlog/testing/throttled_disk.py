"""Gives a simulated disk a limited throughput or IOPS, as a cloud's volume has."""

from random import Random

from raftlog.testing.disk import VirtualDisk
from raftlog.testing.reactor import steady_disk


class DiskThrottle:
    """A `Latency` for the process that uses `disk`. A limit of 0 is none; limits may change.

    Each job of the storage thread waits for all that was written or synced since the previous one,
    as if the kernel began every write-back at once. A sync also writes a page of metadata.
    """

    def __init__(self, disk: VirtualDisk, bytes_per_s: int = 0, syncs_per_s: int = 0) -> None:
        self.bytes_per_s, self.syncs_per_s = bytes_per_s, syncs_per_s
        self._disk, self._bytes, self._syncs = disk, disk.written_bytes, disk.syncs

    def __call__(self, random: Random, background: bool) -> int:
        disk, latency_us = self._disk, steady_disk(random, background)
        if background:
            return latency_us
        syncs = disk.syncs - self._syncs
        size = disk.written_bytes - self._bytes + syncs * disk.page_bytes
        self._bytes, self._syncs = disk.written_bytes, disk.syncs
        for used, limit in (size, self.bytes_per_s), (syncs, self.syncs_per_s):
            if limit:
                latency_us = max(latency_us, used * 1_000_000 // limit)
        return latency_us
