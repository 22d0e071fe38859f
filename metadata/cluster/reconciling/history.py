"""Keeps what the controller remembers between its plans of replica moves: how long brokers have
been fenced, whether copies make progress, and which damaged replicas were recently copied again.

All this is only in memory, so a new controller starts without it.
"""

from collections import Counter, deque
from collections.abc import Hashable, Iterable, Mapping

STALLED_US = 120_000_000
"""The copies to a broker count as stalled after this long without progress."""
RECENT_US = 600_000_000
"""A re-replication counts as recent for this long."""


class Durations[K: Hashable]:
    """Tracks for how long a condition has held for each key without interruption."""

    def __init__(self) -> None:
        self._since_us: dict[K, int] = {}

    def update(self, keys: Iterable[K], now_us: int) -> None:
        """Record that the condition now holds for exactly these keys."""
        self._since_us = {key: self._since_us.get(key, now_us) for key in keys}

    def at_least(self, duration_us: int, now_us: int) -> frozenset[K]:
        """Return the keys, such as the ids of fenced brokers, that have been in every call of
        `update` for at least `duration_us`."""
        return frozenset(k for k, since in self._since_us.items() if now_us - since >= duration_us)


class ReconcilerHistory:
    """Remembers how long brokers are fenced, whether copies progress, and recent
    re-replications."""

    def __init__(self) -> None:
        self.fenced = Durations[int]()
        self._standing = Durations[int]()
        self._least: dict[int, dict[int, int]] = {}
        """The smallest backlog in bytes that each copy has had, by broker and Raft group."""
        self._re_replications = deque[tuple[int, int]]()
        """The time and the group of each recent re-replication."""

    def note_copies(self, lacking: Mapping[int, Mapping[int, int]], now_us: int) -> None:
        """Record the bytes that each broker still lacks, by Raft group, to detect stalled copies.

        A broker receives only a few partitions at a time, so progress on any of them counts.
        """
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
        """Return the ids of the brokers that are catching up on partitions, but have reduced the
        backlog of none of them for at least STALLED_US (two minutes)."""
        return self._standing.at_least(STALLED_US, now_us)

    def note_re_replications(self, groups: Iterable[int], now_us: int) -> None:
        """Record that damaged replicas of these Raft groups are being deleted."""
        self._re_replications.extend([(now_us, group) for group in groups])

    def forget_re_replications(self) -> None:
        """Reset the counts of re-replications, so that an operator's request gets a new attempt."""
        self._re_replications.clear()

    def recent_re_replications(self, now_us: int) -> Counter[int]:
        """Count how often each Raft group was re-replicated within the last RECENT_US."""
        while self._re_replications and self._re_replications[0][0] + RECENT_US <= now_us:
            self._re_replications.popleft()
        return Counter(group for _, group in self._re_replications)
