"""Resolves a group's subscriptions, by name or by regular expression, to existing topics."""

from collections.abc import Iterable
from hashlib import blake2b
from typing import Final

from partitions.broker.coordinators.groups.assigned.members import Subscription
from partitions.broker.coordinators.groups.assigned.records import Matches
from partitions.broker.coordinators.groups.assigned.requests import Topics
from partitions.protocol.errors import KafkaError
from raftlog.only_reads import only_reads

REFRESH_MS_MIN: Final = 10_000
"""When topics are created or deleted, a group's subscribed regular expressions are matched against
the topic names again, but at most once in this interval."""
REFRESH_MS_MAX: Final = 600_000
"""A group's subscribed regular expressions are matched against the topic names again after this
time even if no topic has changed, because ACLs may have changed which topics the members can
see."""


class SubscribedTopics:
    """Caches the names, ids and partition counts of a group's topics between heartbeats."""

    def __init__(self) -> None:
        self.matches: dict[str, Matches] = {}
        """By subscribed regular expression."""
        self.sizes: dict[bytes, int] = {}
        """Partition counts by topic id."""
        self._names: frozenset[str] = frozenset()
        self._ids: dict[str, bytes] = {}
        self._ids_of: dict[tuple[tuple[str, ...], str], frozenset[bytes]] = {}
        self._image = -1
        self._known_ids: object = None

    @only_reads
    def names_of(self, subscription: Subscription) -> Iterable[str]:
        """Return the topics that the subscription names or matches. They need not exist."""
        if not subscription.pattern:
            return subscription.topics
        matches = self.matches.get(subscription.pattern, Matches())
        return matches.topics.union(subscription.topics)

    def ids_of(self, subscription: Subscription) -> frozenset[bytes]:
        """Return the ids of the subscription's existing topics. Equal subscriptions share one
        cached set."""
        which, ids = (subscription.topics, subscription.pattern), self._ids
        found = self._ids_of.get(which)
        if found is None:
            found = frozenset([ids[name] for name in self.names_of(subscription) if name in ids])
            self._ids_of[which] = found
        return found

    def match(self, pattern: str, topics: Topics) -> bool:
        """Find and remember the topics whose names match the regular expression `pattern`, and
        return whether they differ from the previous result. Raise KafkaError if it cannot be
        evaluated."""
        before = self.matches.get(pattern)
        found = topics.matching(pattern)
        self.matches[pattern] = Matches(found, topics.image, topics.time_ms)
        return before is None or found != before.topics

    def match_again(self, topics: Topics) -> list[str]:
        """Match the group's subscribed regular expressions against the cluster's topics again,
        if the previous results are old enough. Return the expressions that now match different
        topics."""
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

    @property
    def sizes_by_name(self) -> dict[str, int]:
        """Return the number of partitions of each existing subscribed topic, by name."""
        return {name: self.sizes[topic_id] for name, topic_id in self._ids.items()}

    def is_current(self, topics: Topics) -> bool:
        """Return whether the cluster's metadata is unchanged since the last `look_up`."""
        return topics.image == self._image

    def subscribe(self, subscriptions: Iterable[Subscription]) -> None:
        """Make the group track exactly the topics that its members' `subscriptions` name or match.
        Call `look_up` afterwards, to fetch those topics' ids and partition counts."""
        by_value = {(each.topics, each.pattern): each for each in subscriptions}
        self._names = frozenset().union(*map(self.names_of, by_value.values()))
        self._image = -1

    def look_up(self, topics: Topics) -> int:
        """Refresh the subscribed topics' ids and partition counts, and return a hash of them."""
        self._image = topics.image
        self._ids_of.clear()
        self._ids = {name: topics.ids[name] for name in self._names if name in topics.ids}
        self.sizes = {topic_id: topics.size(topic_id) for topic_id in self._ids.values()}
        digest = blake2b(repr(sorted(self.sizes.items())).encode(), digest_size=8).digest()
        return int.from_bytes(digest, signed=True)
