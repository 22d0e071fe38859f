"""Counters of what happens to the records of share groups."""

from __future__ import annotations

from collections import Counter

GROUPS_MAX = 1000
"""Groups with counters of their own."""


class ShareTraffic:
    """Records of one group on this broker: a few additions for each request."""

    __slots__ = ("acknowledged", "deleted", "delivered", "given_up", "timed_out")

    def __init__(self) -> None:
        self.delivered = 0
        """Each time that a member got them."""
        self.acknowledged: Counter[int] = Counter()
        """By type."""
        self.timed_out = 0
        """Their locks ended."""
        self.given_up = 0
        """They are not delivered again, since the last delivery failed."""
        self.deleted = 0
        """Retention or a trim has removed these offsets before they were done."""


class GroupTraffic:
    """The counters of all groups."""

    def __init__(self) -> None:
        self.groups: dict[str, ShareTraffic] = {}
        self.others = ShareTraffic()
        """Of the groups that came when there were GROUPS_MAX, and of deleted ones."""

    def of(self, group_id: str) -> ShareTraffic:
        """The counters of a group."""
        if group_id not in self.groups and len(self.groups) >= GROUPS_MAX:
            return self.others
        return self.groups.setdefault(group_id, ShareTraffic())

    def forget(self, group_id: str) -> None:
        """The group was deleted. Its acknowledgements stay in the sum of all groups."""
        if (gone := self.groups.pop(group_id, None)) is not None:
            self.others.acknowledged.update(gone.acknowledged)
