"""Finds out why a group does not advance: rebalances, open transactions and deleted records.

What a broker cannot or may not tell is None. It never fails the description of a group.
"""

from collections.abc import Collection, Mapping

from partitions.clients.kafka import (
    Client,
    ClientError,
    CoordinatorDestination,
    TopicPartition,
    offsets,
)
from partitions.clients.kafka.groups.progress import GroupProgress
from partitions.clients.kafka.transactions import of_producers, open_transactions
from partitions.clients.tools.admin.group_rows import (
    BelowStartRow,
    OpenTransactionRow,
    RebalancesRow,
    StallsRow,
    UncommittedRow,
)
from partitions.protocol import wire

_Activity = wire.describe_group_activity.DescribeGroupActivityResponse


async def stalls(
    client: Client, groups: Mapping[str, GroupProgress], share_groups: Collection[str]
) -> dict[str, StallsRow]:
    """Return each group's recent rebalances, the transactions in its way, what it missed, and where
    it starts without a commit."""
    answers = await client.gather({group: _activity(client, group) for group in groups})
    # Kafka and earlier releases lack the request.
    activities = {group: x for group, x in answers.items() if not isinstance(x, ClientError)}
    rows = await _holding_records(client, groups)
    for group, activity in activities.items():
        for each in activity.pending_offsets:
            at = TopicPartition(each.topic, each.partition)
            rows[group].append(_row(at, None, each.producer_id))
    await _name_transactions(client, [row for own in rows.values() for row in own])
    behind = [
        at
        for progress in groups.values()
        for at, each in progress.partitions.items()
        if each.lag and each.offset is not None
    ]
    starts = await offsets.list_offsets(client, dict.fromkeys(behind, offsets.EARLIEST))
    uncommitted = await _without_commit(
        client, {group: each for group, each in groups.items() if group not in share_groups}
    )
    return {
        group: {
            "rebalances": _rebalances(activities[group]) if group in activities else None,
            "open_transactions": rows[group],
            "below_log_start": _below_start(progress, starts),
            "without_commit": uncommitted.get(group, []),
        }
        for group, progress in groups.items()
    }


async def _without_commit(
    client: Client, groups: Mapping[str, GroupProgress]
) -> dict[str, list[UncommittedRow]]:
    """Ask for the offsets that a member would get in the partitions without a commit."""
    wanted = {
        group: [at for at, each in progress.partitions.items() if each.offset is None]
        for group, progress in groups.items()
    }
    answers = await client.gather(
        {group: offsets.committed(client, group, own) for group, own in wanted.items() if own}
    )

    def starts_at(group: str, at: TopicPartition) -> str | None:
        if isinstance(answer := answers[group], ClientError) or at not in answer:
            return None
        return "auto.offset.reset" if answer[at].offset < 0 else "log start"

    return {
        group: [
            {"topic": at.topic, "partition": at.partition, "starts_at": starts_at(group, at)}
            for at in own
        ]
        for group, own in wanted.items()
    }


async def _activity(client: Client, group: str) -> _Activity:
    request = wire.describe_group_activity.DescribeGroupActivityRequest(group_id=group)
    return await client.request(CoordinatorDestination(group), request)


async def _name_transactions(client: Client, rows: list[OpenTransactionRow]) -> None:
    """Fill in the id and the age of each transaction whose coordinator tells them."""
    known = await of_producers(client, {x for row in rows if (x := row["producer_id"]) is not None})
    for row in rows:
        if row["producer_id"] is not None and (found := known.get(row["producer_id"])):
            row["transactional_id"] = found.transactional_id
            if found.started_ms is not None:
                row["open_s"] = max(0, client.network.wall_ms() - found.started_ms) // 1000


def _below_start(
    progress: GroupProgress, starts: Mapping[TopicPartition, offsets.Offset | ClientError]
) -> list[BelowStartRow]:
    """Find the partitions in which records were deleted before the group had read them."""
    behind = {
        at: x.offset for at, x in progress.partitions.items() if x.lag and x.offset is not None
    }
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


async def _holding_records(
    client: Client, groups: Mapping[str, GroupProgress]
) -> dict[str, list[OpenTransactionRow]]:
    """Find the transactions that begin at a last stable offset which a group has not passed."""
    behind = [
        (group, at, each)
        for group, progress in groups.items()
        for at, each in sorted(progress.partitions.items())
        if each.lag
    ]
    wanted = {at: offsets.LATEST for _, at, _ in behind}
    ends = await offsets.list_offsets(client, wanted, committed=True)
    stable = {at: end.offset for at, end in ends.items() if isinstance(end, offsets.Offset)}
    held = [
        (group, at)
        for group, at, each in behind
        if at in stable and (each.offset or 0) <= stable[at] < (each.end or 0)
    ]
    found, failures = await open_transactions(client, {at for _, at in held})
    # Retention may have moved the last stable offset past a transaction's start.
    producers = {
        x.partition: x.producer_id for x in reversed(found) if x.start_offset <= stable[x.partition]
    }
    rows: dict[str, list[OpenTransactionRow]] = {group: [] for group in groups}
    for group, at in held:
        if at in producers or at in failures:  # or else it has ended meanwhile
            rows[group].append(_row(at, stable[at], producers.get(at)))
    return rows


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
