"""Counts the messages of a queue (a topic that a share group reads) by state, such as unfinished,
locked, done and dead-lettered."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import NamedTuple, TypedDict

from partitions.clients.kafka import Client, TopicPartition
from partitions.clients.kafka.groups.ages import RecordPosition, ages_s, oldest
from partitions.clients.kafka.groups.descriptions import GroupProtocol, describe
from partitions.clients.kafka.groups.progress import GroupPosition, positions
from partitions.clients.tools.admin import configs, delays
from partitions.clients.tools.admin.connecting import doing, for_each, required, waiting_for
from partitions.clients.tools.admin.groups import COORDINATOR
from partitions.clients.tools.admin.queues.journal import unsent_dead_letters
from partitions.clients.tools.admin.queues.lookup import (
    ShareQueue,
    all_queues,
    find_queues,
    gaps,
    require_queue,
)
from partitions.clients.tools.admin.queues.progress import (
    FETCH_BYTES,
    CountedRanges,
    RecordCounter,
    backlogs,
    offsets,
)
from partitions.clients.tools.admin.share_counts import BACKOFF, LOCKED, ShareCounts
from partitions.clients.tools.notices import note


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
    age_s: int | None
    """How long the oldest open message has been waiting."""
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


class _Row(NamedTuple):
    stats: QueueStats
    partitions: list[TopicPartition]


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
    text = f"asking for the progress of {len(queues)} queues"
    with waiting_for(text, COORDINATOR) if len(queues) > 1 else nullcontext():
        return await _rows(client, queues, by_target)


async def _rows(
    client: Client,
    queues: Sequence[ShareQueue],
    by_target: Mapping[str, Sequence[delays.DelayTopic]],
) -> list[QueueStats]:
    # The queues are counted concurrently, so each fetches less at a time.
    fetch_bytes = max(FETCH_BYTES // 8, FETCH_BYTES // max(1, len(queues)))
    new_counter = partial(RecordCounter, client, fetch_bytes=fetch_bytes)

    async def group_of(name: str) -> _Group:
        with _asking_about(name):
            return await _group(client, name)

    async def row_of(queue: ShareQueue) -> _Row:
        with _asking_about(queue.group):
            delay_topics = by_target.get(queue.topic, ())
            return await _row(client, queue, groups[queue.group], delay_topics, new_counter)

    names = [queue.group for queue in queues]
    groups = required(await for_each(client, names, group_of, until_error=True))
    rows = required(await for_each(client, queues, row_of, until_error=True))
    share_counts = ShareCounts(client)
    for row in rows.values():
        await _add_share_counts(row, share_counts)
    return [rows[queue].stats for queue in queues]


def _asking_about(group: str) -> AbstractContextManager[None]:
    return doing(f"asking for the progress of group {group!r}", COORDINATOR)


async def _add_share_counts(row: _Row, share_counts: ShareCounts) -> None:
    """Fill in the locked messages and those in backoff, if there may be any."""
    found = row.stats
    if found["locked"] is not None and found["backoff"] is not None:
        return
    counts = (await share_counts.of(found["group"], row.partitions)).values()
    if locked := [each[LOCKED] for each in counts if LOCKED in each]:
        found["locked"] = min(found["open"], sum(locked))
    if pausing := [each[BACKOFF] for each in counts if BACKOFF in each]:
        found["backoff"] = min(found["open"], sum(pausing))


async def stats(
    client: Client,
    queue: ShareQueue,
    *,
    delay_topics: Sequence[delays.DelayTopic] = (),
    counted_bytes: int | None = None,
    known: CountedRanges | None = None,
) -> QueueStats:
    """Count the messages of a queue (a topic that a share group reads) by state.

    Done messages were accepted or dead-lettered; expired ones were deleted before either happened.
    `delay_topics` lists the cluster's delay topics, which hold records until they are due.
    `counted_bytes` overrides how many bytes are fetched to count messages, and `known` saves
    fetching them again in a later call. The brokers' metrics are not read, so locked messages and
    those in backoff are unknown if there may be any.
    """
    group = await _group(client, queue.group)
    new_counter = partial(RecordCounter, client, bytes_max=counted_bytes, known=known)
    return (await _row(client, queue, group, delay_topics, new_counter)).stats


async def _row(
    client: Client,
    queue: ShareQueue,
    group: _Group,
    delay_topics: Sequence[delays.DelayTopic],
    new_counter: Callable[..., RecordCounter],
) -> _Row:
    partitions = await offsets(client, queue, group.positions)
    said = await backlogs(client, queue.group, partitions)
    workers, settings = group.workers, group.settings
    isolation = settings.get("share.isolation.level")
    counter = new_counter(committed=isolation == "read_committed")
    ahead = await counter.count({at: range(x.start, x.end) for at, x in partitions.items()})
    left = sum(min(ahead[at], each.open) for at, each in said.items())
    behind = [
        RecordPosition(at, partitions[at].start) for at in said if ahead[at] and said[at].open
    ]
    ages = await ages_s(client, behind)
    expired = sum(min(each.expired, partitions[at].first) for at, each in said.items())
    before = await counter.count({at: range(x.first, x.start) for at, x in partitions.items()})
    passed = sum(each.first for each in partitions.values()) + sum(before.values())
    may_pause = left and group.positions and settings.get("share.redelivery.backoff.ms", "0") != "0"
    own = [
        delay_topic
        for delay_topic in delay_topics
        if delay_topic.target == queue.topic and not delay_topic.is_orphan
    ]
    delayed = delays.totals(
        [row for delay_topic in own for row in await delays.states(client, delay_topic)]
    )
    found: QueueStats = {
        "queue": queue.name,
        "open": left,
        "age_s": oldest([ages.get(each) for each in behind]),
        "locked": None if workers else 0,
        "done": passed + sum(ahead.values()) - left - expired,
        "expired": expired,
        "dead": await _dead(client, queue.dead_letter_topic, new_counter())
        if queue.dead_letter_topic
        else None,
        "workers": workers,
        "backoff": None if may_pause else 0,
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
    return _Row(found, list(partitions))


async def _dead(client: Client, topic: str, counter: RecordCounter) -> int:
    """Count the records of the dead-letter topic `topic` that have not been sent back to the topics
    that they came from."""
    total, newest = 0, {}
    for partition, unsent in (await unsent_dead_letters(client, topic)).items():
        *stayed, newest[partition] = unsent.spans()
        total += sum(map(len, stayed))
    return total + sum((await counter.count(newest)).values())
