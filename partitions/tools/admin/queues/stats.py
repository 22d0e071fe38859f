"""Counts the messages of a queue (a topic that a share group reads) by state, such as unfinished,
locked, done and dead-lettered."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypedDict

from partitions.client import Client
from partitions.client.groups.descriptions import GroupProtocol, describe
from partitions.tools.admin import configs, delays
from partitions.tools.admin.groups import BACKOFF, LOCKED, record_counts
from partitions.tools.admin.queues.journal import unsent_dead_letters
from partitions.tools.admin.queues.lookup import ShareQueue
from partitions.tools.admin.queues.progress import RecordCounter, backlogs, offsets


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


async def stats(
    client: Client,
    queue: ShareQueue,
    *,
    delay_topics: Sequence[delays.DelayTopic] = (),
    with_locks: bool = True,
    counted_bytes: int | None = None,
) -> QueueStats:
    """Count the messages of a queue (a topic that a share group reads) by state.

    Done messages were accepted or dead-lettered; expired ones were deleted before either happened.
    `delay_topics` lists the cluster's delay topics, which hold records until they are due. With
    `with_locks`, messages that are locked or in backoff are counted too, by blocking HTTP requests
    for the brokers' metrics. `counted_bytes` overrides how many bytes are fetched to count
    messages.
    """
    partitions = await offsets(client, queue)
    said = await backlogs(client, queue.group, partitions)
    group = await describe(client, queue.group, [GroupProtocol.SHARE])
    workers = 0 if group is None else len(group.members)
    settings = {
        name: row["value"] for name, row in (await settings_of(client, queue.group)).items()
    }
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
    if with_locks and (workers or may_pause):
        counts = await record_counts(client, queue.group, partitions, (LOCKED, BACKOFF))
    counts = {partition: each for partition, each in counts.items() if partition in partitions}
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
        "locked": sum(locked) if locked or not workers else None,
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
