"""Counts what happens to the records of share groups, for the broker's metrics."""

from collections import Counter
from collections.abc import Container

GROUPS_MAX = 1000
"""At most this many share groups get counters of their own. Further groups share one set."""


class ShareTraffic:
    """One share group's record counters on this broker, which cost a few additions per request."""

    __slots__ = ("acknowledged", "deleted", "delivered", "given_up", "timed_out")

    def __init__(self) -> None:
        self.delivered = 0
        """A redelivered record counts again."""
        self.acknowledged: Counter[int] = Counter()
        """By `AcknowledgeType`."""
        self.timed_out = 0
        """Records whose acquisition lock expired."""
        self.given_up = 0
        """Records whose last allowed delivery failed."""
        self.deleted = 0
        """Offsets that retention or DeleteRecords removed before the group had finished them."""


class GroupTraffic:
    """The record counters of all share groups on one broker."""

    def __init__(self) -> None:
        self.groups: dict[str, ShareTraffic] = {}
        self.others = ShareTraffic()
        """Shared by the groups beyond GROUPS_MAX. It also keeps deleted groups'
        acknowledgements."""
        self._topics: dict[str, set[bytes]] = {}
        """The ids of the topics that each of `groups` has read here."""

    def of(self, group_id: str, topic_id: bytes) -> ShareTraffic:
        """Return the counters for a group that reads this topic, or `others` if GROUPS_MAX groups
        have their own already."""
        if group_id not in self.groups and len(self.groups) >= GROUPS_MAX:
            return self.others
        self._topics.setdefault(group_id, set()).add(topic_id)
        return self.groups.setdefault(group_id, ShareTraffic())

    def forget_deleted_topics(self, existing: Container[bytes]) -> None:
        """Drop the counters of the groups that have read only topics that no longer exist."""
        for group_id, read in list(self._topics.items()):
            read -= {topic_id for topic_id in read if topic_id not in existing}
            if not read:
                self.forget(group_id)

    def forget(self, group_id: str) -> None:
        """Drop a deleted share group's counters. Its acknowledgement counts are added to the
        catch-all counters `others`, so that the broker's total does not decrease."""
        self._topics.pop(group_id, None)
        if (gone := self.groups.pop(group_id, None)) is not None:
            self.others.acknowledged.update(gone.acknowledged)
