"""Finds the record that crashes a share group's workers, so that the records delivered along with
it do not end up in the dead-letter topic too.

When a member disappears or its locks expire, nobody knows which of its records was the cause. So in
a group with a dead-letter topic, the last allowed delivery of each of those records is *isolated*:
it goes to a member that holds no other record, in any partition that it reads from this broker. A
crash or lock timeout makes a record a dead letter only if that delivery was isolated.
"""

from collections.abc import Sequence

from partitions.broker.coordinators.groups.share.share_partition import IfIsolated, SharePartition


def admitted(member: str, windows: Sequence[SharePartition]) -> IfIsolated | None:
    """Decide whether the member's next fetch takes, skips or stops before an isolated record.
    Return None if the member gets no records at all now.

    An isolated record is suspected of crashing workers, so it may go only to a member that holds no
    other record. `windows` are the share partitions that the member reads from this broker.

        the member                isolated record is next  result
        holds an isolated record  either                   None
        holds no isolated record  no                       STOP before any isolated record
        holds no record           yes                      TAKE it
        has renewed a lock        yes                      SKIP it
        holds other records       yes                      None

    In the last row the member must finish its records first, because a member that kept getting new
    ones would never be free for the isolated record. That is not required of a member that has
    renewed a lock, since its work may take hours.
    """
    if any(each.isolates(member) for each in windows):
        return None
    if not any(each.next_is_isolated for each in windows):
        return IfIsolated.STOP
    renewals = [renewed for each in windows for renewed in each.renewals_of(member)]
    if not renewals:
        return IfIsolated.TAKE
    return IfIsolated.SKIP if any(renewals) else None
