"""Counts what happens to the records of share groups, for the broker's metrics."""

from __future__ import annotations

from collections import Counter

GROUPS_MAX = 1000
"""At most this many share groups get counters of their own. Further groups share one set."""


class ShareTraffic:
    """This counts one share group's records on this broker. It costs a few additions per
    request."""

    __slots__ = ("acknowledged", "deleted", "delivered", "given_up", "timed_out")

    def __init__(self) -> None:
        self.delivered = 0
        """This counts deliveries to members, so a redelivered record counts again."""
        self.acknowledged: Counter[int] = Counter()
        """This counts the acknowledged records by `AcknowledgeType`."""
        self.timed_out = 0
        """This counts the records whose acquisition lock expired."""
        self.given_up = 0
        """This counts the records that are not delivered again because their last allowed delivery
        failed."""
        self.deleted = 0
        """This counts the offsets that retention or a trim removed before the group had finished
        them."""


class GroupTraffic:
    """This holds the record counters of all share groups on one broker."""

    def __init__(self) -> None:
        self.groups: dict[str, ShareTraffic] = {}
        self.others = ShareTraffic()
        """Groups beyond GROUPS_MAX share these counters, which also keep the acknowledgements of
        deleted groups."""

    def of(self, group_id: str) -> ShareTraffic:
        """Return a group's counters, creating them if necessary. Beyond GROUPS_MAX groups, return
        the shared ones."""
        if group_id not in self.groups and len(self.groups) >= GROUPS_MAX:
            return self.others
        return self.groups.setdefault(group_id, ShareTraffic())

    def forget(self, group_id: str) -> None:
        """Drop a deleted group's counters. Its acknowledgements move to `others`, so that the
        broker's total does not decrease."""
        if (gone := self.groups.pop(group_id, None)) is not None:
            self.others.acknowledged.update(gone.acknowledged)
