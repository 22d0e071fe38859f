"""The table of leases and their keys. The leader's clock determines when they expire."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

LEASE_BYTES: Final = 640
"""What a lease counts towards the quota, with its timer on the leader."""


def unsigned(lease: int) -> int:
    """The id as etcd's files have it. Leases are listed in this order."""
    return lease % 2**64


class LeaseTable:
    """Leases and their keys, as part of the replicated state."""

    __slots__ = ("_keys", "_ttl", "bytes_used")

    def __init__(self) -> None:
        self._ttl: dict[int, int] = {}
        self._keys: dict[int, dict[bytes, None]] = {}
        self.bytes_used = 0
        """What the leases, and their copies of keys, count towards the quota."""

    def __contains__(self, lease: int) -> bool:
        return lease in self._ttl

    def __iter__(self) -> Iterator[int]:
        return iter(self._ttl)

    def __len__(self) -> int:
        return len(self._ttl)

    def ttl(self, lease: int) -> int | None:
        """The granted time-to-live in seconds; None if the lease does not exist."""
        return self._ttl.get(lease)

    def keys(self, lease: int) -> list[bytes]:
        """The lease's keys, sorted: watchers get their deletions in this order, as in etcd."""
        return sorted(self._keys.get(lease, ()))

    def count(self, lease: int) -> int:
        """The number of the lease's keys."""
        return len(self._keys.get(lease, ()))

    def grant(self, lease: int, ttl: int) -> None:
        """Add a new lease."""
        self._ttl[lease] = ttl
        self.bytes_used += LEASE_BYTES

    def remove(self, lease: int) -> None:
        """Remove a lease. The caller removes its keys."""
        del self._ttl[lease]
        self.bytes_used -= LEASE_BYTES

    def move(self, key: bytes, old: int, new: int) -> None:
        """Move `key` from lease `old` to `new`; 0 is none."""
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
        """All leases with their time-to-live, for a snapshot."""
        return self._ttl.copy().items()
