"""Finds out why a group does not advance: rebalances, open transactions and deleted records.

What a broker cannot or may not tell is None. It never fails the description of a group.
"""

from __future__ import annotations

from partitions import wire
from partitions.client import Client, ClientError, CoordinatorDestination, TopicPartition, offsets
from partitions.client.groups.progress import GroupProgress
from partitions.client.transactions import of_producers, open_transactions
from partitions.tools.admin.group_rows import (
    BelowStartRow,
    OpenTransactionRow,
    RebalancesRow,
    StallsRow,
)

_Activity = wire.describe_group_activity.DescribeGroupActivityResponse


async def stalls(client: Client, group: str, progress: GroupProgress) -> StallsRow:
    """Return a group's recent rebalances, the transactions in its way, and what it missed."""
    request = wire.describe_group_activity.DescribeGroupActivityRequest(group_id=group)
    try:
        activity = await client.request(CoordinatorDestination(group), request)
    except ClientError:  # such as from Kafka, or an earlier release
        activity = None
    rows = await _holding_records(client, progress)
    if activity:
        for each in activity.pending_offsets:
            rows.append(_row(TopicPartition(each.topic, each.partition), None, each.producer_id))
    known = await of_producers(client, {x for row in rows if (x := row["producer_id"]) is not None})
    for row in rows:
        if row["producer_id"] is not None and (found := known.get(row["producer_id"])):
            row["transactional_id"] = found.transactional_id
            if found.started_ms is not None:
                row["open_s"] = max(0, client.network.wall_ms() - found.started_ms) // 1000
    return {
        "rebalances": _rebalances(activity) if activity else None,
        "open_transactions": rows,
        "below_log_start": await _below_start(client, progress),
    }


async def _below_start(client: Client, progress: GroupProgress) -> list[BelowStartRow]:
    """Find the partitions in which records were deleted before the group had read them."""
    behind = {
        at: x.offset for at, x in progress.partitions.items() if x.lag and x.offset is not None
    }
    starts = await offsets.list_offsets(client, dict.fromkeys(behind, offsets.EARLIEST))
    return [
        {
            "topic": at.topic,
            "partition": at.partition,
            "offset": offset,
            "start": start.offset,
            "missed": start.offset - offset,
        }
        for at, offset in behind.items()
        if isinstance(start := starts[at], offsets.Offset) and offset < start.offset
    ]


def _rebalances(said: _Activity) -> RebalancesRow:
    row: RebalancesRow = {
        "count": said.rebalances,
        "window_s": said.window_ms // 1000,
        "last": None,
        "causes": [{"cause": each.cause, "count": each.times} for each in said.causes],
    }
    if said.last_age_ms >= 0:
        row["last"] = {
            "s_ago": said.last_age_ms // 1000,
            "cause": said.cause,
            "member": said.member_id or None,
            "client_id": said.client_id or None,
            "host": said.client_host or None,
            "client_reason": said.client_reason or None,
        }
    return row


async def _holding_records(client: Client, progress: GroupProgress) -> list[OpenTransactionRow]:
    """Find the transactions that begin at a last stable offset which the group has not passed."""
    behind = {at: each for at, each in progress.partitions.items() if each.lag}
    ends = await offsets.list_offsets(client, dict.fromkeys(behind, offsets.LATEST), committed=True)
    held = {
        at: stable.offset
        for at, stable in sorted(ends.items())
        if isinstance(stable, offsets.Offset)
        and (behind[at].offset or 0) <= stable.offset < (behind[at].end or 0)
    }
    found, failures = await open_transactions(client, held)
    # Retention may have moved the last stable offset past a transaction's start.
    producers = {
        x.partition: x.producer_id for x in reversed(found) if x.start_offset <= held[x.partition]
    }
    return [
        _row(at, offset, producers.get(at))
        for at, offset in held.items()
        if at in producers or at in failures  # or else it has ended meanwhile
    ]


def _row(at: TopicPartition, offset: int | None, producer_id: int | None) -> OpenTransactionRow:
    return {
        "topic": at.topic,
        "partition": at.partition,
        "holds": "commit" if offset is None else "records",
        "from_offset": offset,
        "producer_id": producer_id,
        "transactional_id": None,
        "open_s": None,
    }
