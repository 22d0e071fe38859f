"""The table of leases and their keys.

It has no deadlines, because the leader's clock decides when a lease expires
(`metadata.store.lessor`).
"""

from collections.abc import Iterable, Iterator
from typing import Final

LEASE_BYTES: Final = 640
"""Each lease counts this many bytes towards the quota, which includes its timer on the leader."""


def unsigned(lease: int) -> int:
    """Return a lease's id as an unsigned number, as etcd's files have it. Leases are listed in this
    order."""
    return lease % 2**64


class LeaseTable:
    __slots__ = ("_keys", "_ttl", "bytes_used")

    def __init__(self) -> None:
        self._ttl: dict[int, int] = {}
        self._keys: dict[int, dict[bytes, None]] = {}
        self.bytes_used = 0
        """The leases, and their copies of the attached keys, count this much towards the quota."""

    def __contains__(self, lease: int) -> bool:
        return lease in self._ttl

    def __iter__(self) -> Iterator[int]:
        return iter(self._ttl)

    def __len__(self) -> int:
        return len(self._ttl)

    def ttl(self, lease: int) -> int | None:
        """Return the lease's granted time-to-live in seconds, or None if it does not exist."""
        return self._ttl.get(lease)

    def keys(self, lease: int) -> list[bytes]:
        """Return the lease's keys, sorted. Watchers see their deletions in this order, as in
        etcd."""
        return sorted(self._keys.get(lease, ()))

    def count(self, lease: int) -> int:
        """Count the keys that are attached to the lease."""
        return len(self._keys.get(lease, ()))

    def grant(self, lease: int, ttl: int) -> None:
        """Add a new lease."""
        self._ttl[lease] = ttl
        self.bytes_used += LEASE_BYTES

    def remove(self, lease: int) -> None:
        """Remove a lease. The caller must delete its keys."""
        del self._ttl[lease]
        self.bytes_used -= LEASE_BYTES

    def move(self, key: bytes, old: int, new: int) -> None:
        """Move `key` from the lease `old` to the lease `new`, where 0 means no lease."""
        if old == new:
            return
        self.bytes_used += len(key) * (bool(new) - bool(old))
        if old:
            keys = self._keys[old]
            del keys[key]
            if not keys:
                del self._keys[old]
        if new:
            self._keys.setdefault(new, {})[key] = None

    def captured(self) -> Iterable[tuple[int, int]]:
        """Return the id and time-to-live of every lease, as a copy for a snapshot."""
        return self._ttl.copy().items()
