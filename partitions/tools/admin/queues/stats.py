"""Counts the messages of a queue (a topic that a share group reads) by state, such as unfinished,
locked, done and dead-lettered."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple, TypedDict

from partitions.client import Client, TopicPartition
from partitions.client.groups.descriptions import GroupProtocol, describe
from partitions.client.groups.progress import GroupPosition, positions
from partitions.tools.admin import configs, delays
from partitions.tools.admin.connecting import doing
from partitions.tools.admin.groups import COORDINATOR
from partitions.tools.admin.queues.journal import unsent_dead_letters
from partitions.tools.admin.queues.lookup import (
    ShareQueue,
    all_queues,
    find_queues,
    gaps,
    require_queue,
)
from partitions.tools.admin.queues.progress import RecordCounter, backlogs, offsets
from partitions.tools.admin.share_counts import BACKOFF, LOCKED, ShareCounts
from partitions.tools.notices import note


class QueueLimit(TypedDict):
    """Names a partition whose leader gives a share group no further records because a limit is
    reached, and describes that limit."""

    partition: int
    reason: str


class QueueStats(TypedDict):
    """One row of `quorate queue list`: the state of a queue, that is, of a topic and a share group
    that reads it. Numbers count messages, and are None if they are unknown."""

    queue: str
    open: int
    locked: int | None
    done: int
    expired: int
    dead: int | None
    """Dead letters that have not been sent back; None if the group has no dead-letter topic."""
    workers: int
    backoff: int | None
    delayed: int
    overdue: int
    full: bool
    limits: list[QueueLimit]
    dead_letter_problem: str | None
    """Why rejected messages cannot be written to the dead-letter topic, and stay open."""
    topic: str
    group: str


async def settings_of(client: Client, name: str) -> dict[str, configs.SettingRow]:
    """Return the settings of the share group `name`, by setting name."""
    rows = await configs.describe(client, configs.ConfigOwner(configs.GROUP, name))
    return {row["name"]: row for row in rows}


class _Group(NamedTuple):
    """What is the same for all topics that a share group reads."""

    positions: Mapping[TopicPartition, GroupPosition]
    workers: int
    settings: Mapping[str, str | None]


async def _group(client: Client, name: str) -> _Group:
    known = await positions(client, name, GroupProtocol.SHARE)
    described = await describe(client, name, [GroupProtocol.SHARE])
    settings = {key: row["value"] for key, row in (await settings_of(client, name)).items()}
    return _Group(known, 0 if described is None else len(described.members), settings)


async def listed(client: Client, names: Sequence[str]) -> list[QueueStats]:
    """Count the messages of the named queues by state, or of all queues if no name is given.

    Locked messages and those in backoff are counted too, by blocking HTTP requests for the brokers'
    metrics. What queues have in common is requested once, since it grows with their number.
    """
    topics = None
    if names:
        queues = await find_queues(client, names, complete=True)
    else:
        topics = await require_queue(client)
        with doing("listing the groups", COORDINATOR):
            queues = await all_queues(client, topics, complete=True)
    for text in await gaps(client, queues, topics):
        note(f"quorate: {text}")
    by_target: dict[str, list[delays.DelayTopic]] = {}
    likely = [name for each in queues for name in (each.topic, each.dead_letter_topic) if name]
    search = await delays.search(client, likely)
    if search.gap and not names:
        note(f"quorate: {search.gap}")
    for delay_topic in search.found:
        by_target.setdefault(delay_topic.target, []).append(delay_topic)
    groups: dict[str, _Group] = {}
    rows, share_counts = [], ShareCounts(client)
    for queue in queues:
        with doing(f"asking for the progress of group {queue.group!r}", COORDINATOR):
            if queue.group not in groups:
                groups[queue.group] = await _group(client, queue.group)
            delay_topics = by_target.get(queue.topic, ())
            rows.append(await _row(client, queue, groups[queue.group], delay_topics, share_counts))
    return rows


async def stats(
    client: Client,
    queue: ShareQueue,
    *,
    delay_topics: Sequence[delays.DelayTopic] = (),
    counted_bytes: int | None = None,
) -> QueueStats:
    """Count the messages of a queue (a topic that a share group reads) by state.

    Done messages were accepted or dead-lettered; expired ones were deleted before either happened.
    `delay_topics` lists the cluster's delay topics, which hold records until they are due.
    `counted_bytes` overrides how many bytes are fetched to count messages. The brokers' metrics are
    not read, so locked messages and those in backoff are unknown if there may be any.
    """
    group = await _group(client, queue.group)
    return await _row(client, queue, group, delay_topics, None, counted_bytes)


async def _row(
    client: Client,
    queue: ShareQueue,
    group: _Group,
    delay_topics: Sequence[delays.DelayTopic],
    share_counts: ShareCounts | None,
    counted_bytes: int | None = None,
) -> QueueStats:
    partitions = await offsets(client, queue, group.positions)
    said = await backlogs(client, queue.group, partitions)
    workers, settings = group.workers, group.settings
    isolation = settings.get("share.isolation.level")
    counter = RecordCounter(
        client, committed=isolation == "read_committed", bytes_max=counted_bytes
    )
    ahead = {at: await counter.count(at, each.start, each.end) for at, each in partitions.items()}
    left = sum(min(ahead[at], each.open) for at, each in said.items())
    expired = sum(min(each.expired, partitions[at].first) for at, each in said.items())
    before = [x.first + await counter.count(at, x.first, x.start) for at, x in partitions.items()]
    may_pause = left and settings.get("share.redelivery.backoff.ms", "0") != "0"
    counts = {}
    if share_counts is not None and (workers or may_pause):
        counts = await share_counts.of(queue.group, partitions)
    locked = [each[LOCKED] for each in counts.values() if LOCKED in each]
    pausing = [each[BACKOFF] for each in counts.values() if BACKOFF in each]
    own = [
        delay_topic
        for delay_topic in delay_topics
        if delay_topic.target == queue.topic and not delay_topic.is_orphan
    ]
    delayed = delays.totals(
        [row for delay_topic in own for row in await delays.states(client, delay_topic)]
    )
    return {
        "queue": queue.name,
        "open": left,
        "locked": min(left, sum(locked)) if locked or not workers else None,
        "done": sum(before) + sum(ahead.values()) - left - expired,
        "expired": expired,
        "dead": await _dead(client, queue.dead_letter_topic, counted_bytes)
        if queue.dead_letter_topic
        else None,
        "workers": workers,
        "backoff": min(left, sum(pausing)) if pausing or not may_pause else None,
        "delayed": delayed["waiting"],
        "overdue": delayed["overdue"],
        "full": any(each.limit for each in said.values()),
        "limits": [
            {"partition": at.partition, "reason": each.limit}
            for at, each in said.items()
            if each.limit
        ],
        "dead_letter_problem": max([x.dead_letter_problem for x in said.values()], default="")
        or None,
        "topic": queue.topic,
        "group": queue.group,
    }


async def _dead(client: Client, topic: str, counted_bytes: int | None) -> int:
    """Count the records of the dead-letter topic `topic` that have not been sent back to the topics
    that they came from."""
    counter, total = RecordCounter(client, bytes_max=counted_bytes), 0
    for partition, unsent in (await unsent_dead_letters(client, topic)).items():
        *stayed, newest = unsent.spans()
        total += sum(map(len, stayed)) + await counter.count(partition, newest.start, newest.stop)
    return total
