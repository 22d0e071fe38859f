"""Finds queues, and sums up their state."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any

from cli.errors import NotFound
from cli.kafka import configs, delays
from cli.kafka.groups import BACKOFF, LOCKED, record_counts
from cli.kafka.queues.progress import RecordCounter, offsets
from cli.kafka.topic_partitions import positions, why_unlisted
from metadata.input.text import hint
from partitions.client import Client, TopicPartition
from partitions.client.groups.descriptions import Kind, describe
from partitions.client.offsets import EARLIEST, LATEST

PREFIX = "dlq."
"""Of the topic for a queue's dead letters."""


def among(topics: Collection[str]) -> list[str]:
    """The topics that are queues, in order."""
    return [name for name in sorted(topics) if PREFIX + name in topics]


async def require_queue(client: Client, *names: str) -> set[str]:
    """The names of all topics. Fails if one of `names` is not among them."""
    topics = {topic.name for topic in (await client.metadata()).topics if topic.name}
    for name in names:
        if name not in topics:
            why = await why_unlisted(client, name)
            if not isinstance(why, NotFound):
                raise why
            advice = f"create it with {hint('quorate queue create', name)}"
            raise NotFound(f"no such queue: {name}", advice)
    return topics


async def settings_of(client: Client, name: str) -> dict[str, dict[str, Any]]:
    """The settings of a queue's workers, by name."""
    rows = await configs.describe(client, configs.Owner(configs.GROUP, name))
    return {row["name"]: row for row in rows}


async def stats(
    client: Client,
    name: str,
    *,
    has_letters: bool,
    rooms: Sequence[delays.Room] = (),
    with_locks: bool = True,
    counted_bytes: int | None = None,
) -> dict[str, Any]:
    """Done messages were accepted, rejected, or deleted by the topic's retention. `rooms`: those
    of the cluster. `with_locks`: ask the admin ports for the messages that are locked or in
    backoff, which blocks. `counted_bytes`: how much is read to count messages, in place of the
    usual."""
    partitions = await offsets(client, name)
    group = await describe(client, name, [Kind.SHARE])
    workers = 0 if group is None else len(group.members)
    settings = await settings_of(client, name)
    isolation = settings.get("share.isolation.level", {}).get("value")
    counter = RecordCounter(
        client, committed=isolation == "read_committed", bytes_max=counted_bytes
    )
    ahead = {at: await counter.count(at, each.start, each.end) for at, each in partitions.items()}
    left = sum(min(ahead[at], each.lag) for at, each in partitions.items())
    before = [x.first + await counter.count(at, x.first, x.start) for at, x in partitions.items()]
    may_pause = left and settings.get("share.redelivery.backoff.ms", {}).get("value", "0") != "0"
    counts = {}
    if with_locks and (workers or may_pause):
        counts = await record_counts(client, name, partitions, (LOCKED, BACKOFF))
    locked = [each[LOCKED] for each in counts.values() if LOCKED in each]
    pausing = [each[BACKOFF] for each in counts.values() if BACKOFF in each]
    own = [room for room in rooms if room.target == name and not room.is_orphan]
    delayed = delays.totals([row for room in own for row in await delays.states(client, room)])
    return {
        "queue": name,
        "open": left,
        "locked": sum(locked) if locked or not workers else None,
        "done": sum(before) + sum(ahead.values()) - left,
        "dead": await _size(client, TopicPartition(PREFIX + name, 0), counted_bytes)
        if has_letters
        else None,
        "workers": workers,
        "backoff": min(left, sum(pausing)) if pausing or not may_pause else None,
        "delayed": delayed["waiting"],
        "overdue": delayed["overdue"],
    }


async def _size(client: Client, partition: TopicPartition, counted_bytes: int | None) -> int:
    """The number of its records."""
    first = (await positions(client, {partition: EARLIEST})).required()[partition]
    end = (await positions(client, {partition: LATEST})).required()[partition]
    return await RecordCounter(client, bytes_max=counted_bytes).count(partition, first, end)
