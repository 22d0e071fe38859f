"""The topics that a consumer group subscribes to, by name or by regular expression."""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import blake2b
from typing import Final

from partitions.coordinators.groups.assigned.members import Subscription
from partitions.coordinators.groups.assigned.records import Matches
from partitions.coordinators.groups.assigned.requests import Topics
from partitions.errors import KafkaError
from raftlog.only_reads import only_reads

REFRESH_MS_MIN: Final = 10_000
"""Expressions are matched again at most so often, when topics were created or deleted."""
REFRESH_MS_MAX: Final = 600_000
"""Expressions are matched again after this time even so: permissions may have changed."""


class SubscribedTopics:
    """Names, ids and sizes as of the last heartbeat that looked them up."""

    def __init__(self) -> None:
        self.matches: dict[str, Matches] = {}
        """By regular expression."""
        self.sizes: dict[bytes, int] = {}
        """Number of partitions by topic id."""
        self._names: frozenset[str] = frozenset()
        self._ids: dict[str, bytes] = {}
        self._ids_of: dict[tuple[tuple[str, ...], str], frozenset[bytes]] = {}
        self._image = -1
        self._known_ids: object = None

    @only_reads
    def names_of(self, subscription: Subscription) -> Iterable[str]:
        """Names of topics, which may not exist."""
        if not subscription.pattern:
            return subscription.topics
        matches = self.matches.get(subscription.pattern, Matches())
        return matches.topics.union(subscription.topics)

    def ids_of(self, subscription: Subscription) -> frozenset[bytes]:
        """Ids of existing topics. Most members of a group share one set."""
        which, ids = (subscription.topics, subscription.pattern), self._ids
        found = self._ids_of.get(which)
        if found is None:
            found = frozenset([ids[name] for name in self.names_of(subscription) if name in ids])
            self._ids_of[which] = found
        return found

    def match(self, pattern: str, topics: Topics) -> bool:
        """Match an expression; False if its topics are the same as before. Raises KafkaError."""
        before = self.matches.get(pattern)
        found = topics.matching(pattern)
        self.matches[pattern] = Matches(found, topics.image, topics.time_ms)
        return before is None or found != before.topics

    def match_again(self, topics: Topics) -> list[str]:
        """Match the expressions again if it is time; returns those with other topics than
        before."""
        if not self.matches:
            return []
        age_ms = topics.time_ms - min([each.time_ms for each in self.matches.values()])
        is_new = topics.ids is not self._known_ids
        if age_ms < (REFRESH_MS_MIN if is_new else REFRESH_MS_MAX):
            return []
        self._known_ids = topics.ids
        return [pattern for pattern in list(self.matches) if self._has_changed(pattern, topics)]

    def _has_changed(self, pattern: str, topics: Topics) -> bool:
        try:
            return self.match(pattern, topics)
        except KafkaError:  # it takes too long by now
            return False

    def id_of(self, name: str) -> bytes:
        """Of a topic that the group reads; empty if there is none."""
        return self._ids.get(name, b"")

    @property
    def sizes_by_name(self) -> dict[str, int]:
        """Number of partitions of each existing topic."""
        return {name: self.sizes[topic_id] for name, topic_id in self._ids.items()}

    def is_current(self, topics: Topics) -> bool:
        """Has the cluster's metadata not changed since the last `look_up`?"""
        return topics.image == self._image

    def subscribe(self, subscriptions: Iterable[Subscription]) -> None:
        """The subscriptions of all members have changed to these."""
        by_value = {(each.topics, each.pattern): each for each in subscriptions}
        self._names = frozenset().union(*map(self.names_of, by_value.values()))
        self._image = -1

    def look_up(self, topics: Topics) -> int:
        """Look up ids and sizes. The result changes when they do."""
        self._image = topics.image
        self._ids_of.clear()
        self._ids = {name: topics.ids[name] for name in self._names if name in topics.ids}
        self.sizes = {topic_id: topics.size(topic_id) for topic_id in self._ids.values()}
        digest = blake2b(repr(sorted(self.sizes.items())).encode(), digest_size=8).digest()
        return int.from_bytes(digest, signed=True)
