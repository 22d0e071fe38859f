"""Keeps a record that kills its workers from taking others into the dead-letter topic.

When a member is lost, nobody knows which of its records was the cause. So in a group with dead
letters, the last delivery after such a loss is isolated: its member holds no other record, in any
partition that it reads from this broker. Only the loss of an isolated delivery makes a dead letter.
"""

from __future__ import annotations

from collections.abc import Sequence

from partitions.coordinators.groups.share.share_partition import IfIsolated, SharePartition


def admitted(member: str, windows: Sequence[SharePartition]) -> IfIsolated | None:
    """Return how the member may read these windows now, or None if it gets no records.

    A busy member would never be free for an isolated record, so it has to finish its others first.
    That is not asked of one that has renewed a lock, since its work may take hours.
    """
    if any(each.isolates(member) for each in windows):
        return None
    if not any(each.next_is_isolated for each in windows):
        return IfIsolated.STOP
    renewals = [renewed for each in windows for renewed in each.renewals_of(member)]
    if not renewals:
        return IfIsolated.TAKE
    return IfIsolated.SKIP if any(renewals) else None
