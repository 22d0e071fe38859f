"""Counts what happens to the records of share groups, for the broker's metrics."""

from __future__ import annotations

from collections import Counter

GROUPS_MAX = 1000
"""At most this many share groups get counters of their own. Further groups share one set."""


class ShareTraffic:
    """These are the metrics of one share group on this broker: how many records were delivered,
    acknowledged, timed out, given up or deleted. Updating them costs only a few additions per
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
        """This counts the offsets that retention or DeleteRecords removed from the log before the
        group had finished them."""


class GroupTraffic:
    """This holds the record counters of all share groups on one broker."""

    def __init__(self) -> None:
        self.groups: dict[str, ShareTraffic] = {}
        self.others = ShareTraffic()
        """These catch-all counters are used for further share groups once GROUPS_MAX groups have
        their own. The acknowledgement counts of deleted groups are added here too."""

    def of(self, group_id: str) -> ShareTraffic:
        """Return a share group's counters, creating them if necessary. If GROUPS_MAX groups have
        their own already, return the catch-all counters `others`."""
        if group_id not in self.groups and len(self.groups) >= GROUPS_MAX:
            return self.others
        return self.groups.setdefault(group_id, ShareTraffic())

    def forget(self, group_id: str) -> None:
        """Drop a deleted share group's counters. Its acknowledgement counts are added to the
        catch-all counters `others`, so that the broker's total does not decrease."""
        if (gone := self.groups.pop(group_id, None)) is not None:
            self.others.acknowledged.update(gone.acknowledged)
