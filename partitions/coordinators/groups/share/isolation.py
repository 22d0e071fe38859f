"""Keeps a record that crashes its workers from taking innocent records into the dead-letter topic.

When a member disappears or its locks expire, nobody knows which of its records was the cause. So in
a group with a dead-letter topic, the last delivery after such a loss is *isolated*: its member
holds no other record, in any partition that it reads from this broker. A lost delivery leads to a
dead letter only if it was isolated.
"""

from __future__ import annotations

from collections.abc import Sequence

from partitions.coordinators.groups.share.share_partition import IfIsolated, SharePartition


def admitted(member: str, windows: Sequence[SharePartition]) -> IfIsolated | None:
    """Decide what the member's next fetch does about isolated records, which must be delivered
    alone.

    `windows` are the share partitions that the member reads from this broker. None means that it
    gets no records now.

        the member                isolated record is next  result
        holds an isolated record  either                   None
        is any other              no                       STOP before any isolated record
        holds no record           yes                      TAKE it
        has renewed a lock        yes                      SKIP it
        holds other records       yes                      None

    A busy member would never be free for an isolated record, so it has to finish its other records
    first. That is not required of a member that has renewed a lock, since its work may take hours.
    """
    if any(each.isolates(member) for each in windows):
        return None
    if not any(each.next_is_isolated for each in windows):
        return IfIsolated.STOP
    renewals = [renewed for each in windows for renewed in each.renewals_of(member)]
    if not renewals:
        return IfIsolated.TAKE
    return IfIsolated.SKIP if any(renewals) else None
