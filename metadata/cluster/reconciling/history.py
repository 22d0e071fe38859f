"""What the controller remembers between its plans. The next controller begins without it."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Hashable, Iterable, Mapping
from typing import Generic, TypeVar

K = TypeVar("K", bound=Hashable)

STALLED_US = 120_000_000
"""Copies that have not come closer to their end for so long are stalled."""
RECENT_US = 600_000_000
"""A re-replication counts as recent for so long."""


class Durations(Generic[K]):
    """Tells for how long something has been true of each key, without a break."""

    def __init__(self) -> None:
        self._since_us: dict[K, int] = {}

    def update(self, keys: Iterable[K], now_us: int) -> None:
        """It is true of exactly these keys now."""
        self._since_us = {key: self._since_us.get(key, now_us) for key in keys}

    def at_least(self, duration_us: int, now_us: int) -> frozenset[K]:
        """The keys of which it has been true for so long."""
        return frozenset(k for k, since in self._since_us.items() if now_us - since >= duration_us)


class ReconcilerHistory:
    """Remembers fenced brokers, the pace of copies, and re-replications."""

    def __init__(self) -> None:
        self.fenced = Durations[int]()
        self._standing = Durations[int]()
        self._least: dict[int, dict[int, int]] = {}
        """The fewest bytes that each broker has ever lacked of each group."""
        self._re_replications = deque[tuple[int, int]]()
        """The time and the group of each recent re-replication."""

    def note_copies(self, lacking: Mapping[int, Mapping[int, int]], now_us: int) -> None:
        """A broker receives a few partitions at a time, so the progress of any of them counts."""
        standing = [
            node
            for node, least in self._least.items()
            if all(lacking.get(node, {}).get(group, -1) >= size for group, size in least.items())
        ]
        self._standing.update(standing, now_us)
        self._least = {
            node: {g: min(size, self._least.get(node, {}).get(g, size)) for g, size in own.items()}
            for node, own in lacking.items()
            if own
        }

    def stalled(self, now_us: int) -> frozenset[int]:
        """The brokers whose copies do not come closer to their end."""
        return self._standing.at_least(STALLED_US, now_us)

    def note_re_replications(self, groups: Iterable[int], now_us: int) -> None:
        """Damaged replicas of these groups are being deleted."""
        self._re_replications.extend([(now_us, group) for group in groups])

    def forget_re_replications(self) -> None:
        """An operator has asked for a re-replication, so it is tried again."""
        self._re_replications.clear()

    def recent_re_replications(self, now_us: int) -> Counter[int]:
        """How often each group was re-replicated lately."""
        while self._re_replications and self._re_replications[0][0] + RECENT_US <= now_us:
            self._re_replications.popleft()
        return Counter(group for _, group in self._re_replications)
