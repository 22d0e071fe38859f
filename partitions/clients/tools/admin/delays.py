"""Finds and creates delay topics, and lists the records that wait in them until they are due."""

import threading
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final, NamedTuple, TypedDict

from metadata.cluster.acls import AclOperation
from metadata.cluster.settings.delays import DELAY_MAX, DELAY_PREFIX, DELAY_TARGET, DELAY_TARGET_ID
from metadata.input.partition_names import shortened
from metadata.input.text import hint
from partitions.clients.kafka import (
    ALL_ERRORS,
    Client,
    ClientError,
    authorized,
    configs,
    delays,
    results,
    topics,
)
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.clients.tools.admin.connecting import doing
from partitions.clients.tools.admin.topic_partitions import require_not_hidden, why_unlisted
from partitions.clients.tools.errors import AlreadyExists, Denied, Failed, Invalid, NotFound
from partitions.clients.tools.notices import note
from partitions.clients.tools.words import duration
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

TOPICS_PER_REQUEST: Final = 500
LEADERS: Final = "the leaders of its partitions"
"""When a request about a delay topic takes long, a message tells the user which brokers have to
respond. This is the phrase that names them."""
_SCANS_AT_ONCE: Final = 8
"""Each scan of a partition holds a page of records."""
_SIZE_LIMIT: Final = "max.message.bytes"
_OFFSET_MAX: Final = 2**63 - 1

DuePlace = tuple[int, str, int, int]
"""A record's due time, delay topic, partition and offset, which order the waiting records."""


class DelayTopic(NamedTuple):
    """A topic whose records are delivered to its target when they are due."""

    name: str
    partitions: int
    target: str
    target_partitions: int | None
    """The target's partition count; None if it is deleted, or the user may not describe it."""
    is_orphan: bool = False
    """Whether the target was deleted, and a new topic has taken its name."""
    max_ms: int | None = None
    """A record in this delay topic may be delayed by at most this many milliseconds. It is None if
    the user may not read the topic's settings."""


class DelayedRecord(NamedTuple):
    """A record in a delay topic. Records sort by their due time."""

    due_ms: int
    delay_topic: str
    """The delay topic that holds the record."""
    partition: int
    offset: int
    key: bytes | None
    value: bytes | None
    headers: list[tuple[bytes, bytes | None]]


class RefusalRow(TypedDict):
    """Describes a record that a delay topic could not deliver when it was due, because its target
    topic refused it."""

    offset: int
    due_ms: int
    reason: str


class DelayTotals(TypedDict):
    """Counts the records in some partitions of delay topics, which hold records until they are due:
    those that are waiting, those that are overdue, and those that the target topic has refused."""

    waiting: int
    overdue: int
    refused: int
    next_due_ms: int | None
    problem: str | None


class DelayStateRow(DelayTotals):
    """Counts the waiting, overdue and refused records in one partition of a delay topic, and lists
    the latest records that its target topic has refused."""

    delay_topic: str
    partition: int
    latest_refused: list[RefusalRow]


class DelayTopicSearch(NamedTuple):
    """The delay topics that a user can find."""

    found: list[DelayTopic]
    unreadable: list[str]
    """The topics that may be delay topics too: the user may describe them, but not their
    settings."""

    @property
    def gap(self) -> str | None:
        """Return a sentence that says why `found` may be incomplete, or None."""
        if not self.unreadable:
            return None
        return (
            "there may be more delay topics: you lack the permission DESCRIBE_CONFIGS on the "
            f"topics {shortened(self.unreadable, 0, 'topic')}"
        )


async def all_delay_topics(client: Client, likely: Iterable[str] = ()) -> list[DelayTopic]:
    """Return the delay topics that `search` finds, and tell the user if some may be missing."""
    result = await search(client, likely)
    if result.gap:
        note(f"quorate: {result.gap}")
    return result.found


async def search(client: Client, likely: Iterable[str] = ()) -> DelayTopicSearch:
    """Find the cluster's delay topics, which hold records until they are due and then deliver them
    to a target topic.

    They are recognized by their settings, which the user may not be allowed to read. For each topic
    NAME in `likely` and for `delay.NAME`, a leader is then asked instead, which only needs the
    permission to describe the topic.
    """
    permissions = await authorized.on_topics(client)
    listed = {name: topic for name, topic in permissions.described.items() if topic.partitions}
    names = sorted(name for name in listed if not name.startswith("__"))
    readable = [name for name in names if permissions.allows(name, AclOperation.DESCRIBE_CONFIGS)]
    keys = [DELAY_TARGET, DELAY_TARGET_ID, DELAY_MAX]
    settings: dict[str, dict[str, str]] = {}
    for at in range(0, len(readable), TOPICS_PER_REQUEST):
        some = readable[at : at + TOPICS_PER_REQUEST]
        said = await configs.readable(client, ConfigOwnerType.TOPIC, some, keys)
        settings |= {name: {k: v.value or "" for k, v in own.items()} for name, own in said.items()}
    candidates = dict.fromkeys(prefix + each for each in likely for prefix in ("", DELAY_PREFIX))
    asked = {x: _target_of(client, x) for x in candidates if x in listed and not settings.get(x)}
    for name, target_name in results(await client.gather(asked, until_error=True)).items():
        settings[name] = {DELAY_TARGET: target_name}
    found = []
    for name, own in sorted(settings.items()):
        if own.get(DELAY_TARGET):
            target, bound = listed.get(own[DELAY_TARGET]), own.get(DELAY_TARGET_ID)
            delay_topic = DelayTopic(
                name=name,
                partitions=len(listed[name].partitions),
                target=own[DELAY_TARGET],
                target_partitions=None if target is None else len(target.partitions),
                is_orphan=bool(target and bound and bound != target.topic_id.hex()),
                max_ms=int(own[DELAY_MAX]) if own.get(DELAY_MAX) else None,
            )
            found.append(delay_topic)
    return DelayTopicSearch(found, [name for name in names if name not in settings])


async def _target_of(client: Client, name: str) -> str:
    """Return the topic to which the delay topic `name` delivers its records when they are due, by
    asking the leader of its partition 0. Return "" if `name` is not a delay topic."""
    try:
        return (await delays.describe(client, name, 0)).target
    except ClientError as error:
        if error.code in (ErrorCode.INVALID_TOPIC_EXCEPTION, ErrorCode.UNSUPPORTED_VERSION):
            return ""
        raise


def belonging_to(delay_topics: Sequence[DelayTopic], name: str) -> list[DelayTopic]:
    """Select the delay topic `name`, or else the delay topics that deliver their records to the
    topic `name`.

    `delay.NAME` comes first. Last come those whose target was an earlier, deleted topic of that
    name.
    """
    own = [each for each in delay_topics if each.name == name]
    before = [each for each in delay_topics if each.target == name]
    return own or sorted(before, key=lambda x: (x.is_orphan, x.name != DELAY_PREFIX + name))


async def delay_topics_of(client: Client, name: str) -> list[DelayTopic]:
    """Return the delay topic `name`, or else the delay topics that deliver to the topic `name`.
    Fail if that topic does not exist."""
    found = belonging_to((await search(client, [name])).found, name)
    if not found:
        await _described(client, name)
    return found


async def required_delay_topics(
    client: Client, name: str, *, warns: bool = True
) -> list[DelayTopic]:
    """Return the delay topic `name`, or else the delay topics that deliver their due records to the
    topic `name`. Raise NotFound if there are none, or Denied if they may be hidden.

    With `warns`, tell the user if the topic may have further ones.
    """
    result = await search(client, [name])
    if found := belonging_to(result.found, name):
        if warns and result.gap and found[0].name != name:
            note(f"quorate: {result.gap}")
        return found
    await _described(client, name)
    await require_not_hidden(client, [DELAY_PREFIX + name])
    if result.gap:
        raise Denied(f"no delay topic of {name} was found, but {result.gap}")
    raise NotFound(
        f"topic {name} is not a delay topic, and has none that you may see",
        f"{hint('quorate delay create', name)} creates one",
    )


async def _described(client: Client, name: str) -> wire.metadata.MetadataResponseTopic:
    for each in (await client.metadata()).topics:
        if each.name == name and each.partitions:
            return each
    raise await why_unlisted(client, name)


async def create(
    client: Client, target: str, name: str, settings: dict[str, str], if_not_exists: bool
) -> tuple[DelayTopic, bool]:
    """Create the delay topic `name`, which delivers records to the topic `target` when they are
    due. It gets the partition count, replication factor and message size limit of `target`. Return
    it, and whether it was newly created."""
    parts = (await _described(client, target)).partitions
    of_target = await configs.readable(client, ConfigOwnerType.TOPIC, [target], [_SIZE_LIMIT])
    copied = {key: each.value for key, each in of_target.get(target, {}).items() if each.value}
    own = {**copied, "cleanup.policy": "delete", DELAY_TARGET: target, **settings}
    replicas = min(len(each.replica_nodes) for each in parts)
    with doing(f"creating the delay topic {name!r}"):
        made = await topics.create_all(client, [name], len(parts), replicas, own, idempotent=True)
        error = made[name]
        if error is not None and error.code is ErrorCode.INVALID_REPLICATION_FACTOR:
            # The target may be older than the cluster's minimum replication factor.
            await topics.create(client, name, len(parts), replicas, own, or_minimum=True)
            error = None
        if error is None:
            if target not in of_target:
                note(
                    f"quorate: warning: {name} has the default {_SIZE_LIMIT}: copying it takes the "
                    f"permission DESCRIBE_CONFIGS on the topic {target}"
                )
            return DelayTopic(name, len(parts), target, len(parts)), True
        if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
            raise error
    there = [
        x for x in (await search(client, [name])).found if (x.name, x.target) == (name, target)
    ]
    if not there:
        await require_not_hidden(client, [name])
        raise AlreadyExists(
            f"there is a topic {name} already, which is not a delay topic of {target}",
            f"{hint('quorate delay create', target, options='--delay-topic NAME')} takes another "
            "name",
        )
    require_bound(there[0])
    if not if_not_exists:
        raise AlreadyExists(f"{target} has the delay topic {name} already")
    return there[0], False


async def checks_schemas(client: Client, topic: str) -> bool:
    """Return whether brokers validate the schemas of the topic's keys or values. Return False if
    the user may not read the topic's settings."""
    if not await authorized.on_topic(client, topic, AclOperation.DESCRIBE_CONFIGS):
        return False
    keys = [f"confluent.{field}.schema.validation" for field in ("key", "value")]
    said = await configs.describe(client, ConfigOwnerType.TOPIC, [topic], keys, accept=ALL_ERRORS)
    return any(each.value == "true" for each in said.get(topic, {}).values())


def require_bound(delay_topic: DelayTopic) -> None:
    """Fail if the topic to which `delay_topic` delivers its due records was deleted and created
    again, since the new topic would never receive them."""
    if delay_topic.is_orphan:
        setting = f"{DELAY_TARGET}={delay_topic.target}"
        raise Failed(
            f"the delay topic {delay_topic.name} belongs to a topic {delay_topic.target} that was "
            "deleted",
            f"{hint('quorate config set --topic', delay_topic.name, setting)} gives its records to "
            f"the new one, and {hint('quorate topic delete', delay_topic.name)} drops them",
        )


def check_delay(delay_topic: DelayTopic, length_ms: int) -> str | None:
    """Fail unless a record with this delay can wait in the delay topic, and then arrive. Return a
    warning if its partition may not be that of its key's other records."""
    require_bound(delay_topic)
    if delay_topic.max_ms is not None and length_ms > delay_topic.max_ms:
        raise Invalid(
            f"a delay of {duration(length_ms)} is longer than delay.max.ms of the "
            f"delay topic {delay_topic.name}, which is {duration(delay_topic.max_ms)}"
        )
    if delay_topic.target_partitions is None:
        return (
            f"the target {delay_topic.target} is deleted, or hidden from you: to see it takes the "
            "permission DESCRIBE on the topic"
        )
    if delay_topic.target_partitions != delay_topic.partitions:
        total = f"--total {delay_topic.target_partitions}"
        return (
            f"{delay_topic.name} has fewer partitions than {delay_topic.target}, "
            "so a key's delayed records may go to another partition than its other ones; "
            f"{hint('quorate topic add-partitions', delay_topic.name, options=total)} changes that"
        )
    return None


async def states(client: Client, delay_topic: DelayTopic) -> list[DelayStateRow]:
    """Ask the leaders how many records in each partition of `delay_topic` are waiting, are overdue,
    or were refused by the topic that they are delivered to."""
    asked = {n: delays.describe(client, delay_topic.name, n) for n in range(delay_topic.partitions)}
    return [
        {
            "delay_topic": delay_topic.name,
            "partition": number,
            "waiting": said.waiting,
            "overdue": said.overdue,
            "next_due_ms": None if said.next_due_time < 0 else said.next_due_time,
            "refused": said.refused_count,
            "problem": said.problem,
            "latest_refused": [
                {"offset": each.offset, "due_ms": each.due_time, "reason": each.reason}
                for each in said.refused
            ],
        }
        for number, said in results(await client.gather(asked, until_error=True)).items()
    ]


def totals(rows: Sequence[DelayTotals]) -> DelayTotals:
    """Add up the record counts of several partitions of delay topics. The result also has the
    earliest of their next due times, and the first problem that any of them reports."""
    times = [row["next_due_ms"] for row in rows if row["next_due_ms"] is not None]
    return {
        "waiting": sum(row["waiting"] for row in rows),
        "overdue": sum(row["overdue"] for row in rows),
        "refused": sum(row["refused"] for row in rows),
        "next_due_ms": min(times, default=None),
        "problem": next((row["problem"] for row in rows if row["problem"]), None),
    }


async def scan(
    client: Client,
    delay_topic: str,
    partition: int,
    take: Callable[[list[DelayedRecord]], bool],
    page_records: int = delays.PAGE_RECORDS,
    after: tuple[int, int] = (-1, -1),
) -> None:
    """Call `take` with the records that wait in one partition of a delay topic, up to
    `page_records` at a time and in the order in which they are due. Stop when `take` returns
    False. `after` is the due time and the offset after which to begin."""
    while True:
        page = await delays.describe(client, delay_topic, partition, page_records, after)
        records = [
            DelayedRecord(
                *(each.due_time, delay_topic, partition, each.offset, each.key, each.value),
                [(header.key, header.value) for header in each.headers],
            )
            for each in page.records
        ]
        if not take(records) or page.after_offset < 0:
            return
        after = (page.after_due_time, page.after_offset)


async def next_due(
    client: Client,
    partitions: Iterable[tuple[str, int]],
    limit: int,
    keys: Collection[bytes] | None = None,
    after: DuePlace | None = None,
) -> list[DelayedRecord]:
    """Return the `limit` records that are due first in these partitions of delay topics. With
    `keys`, consider only the records that have one of them, and with `after` the later ones."""
    found: list[DelayedRecord] = []
    lock = threading.Lock()

    def take(page: list[DelayedRecord]) -> bool:
        with lock:  # the partitions may be read in threads
            found.extend(each for each in page if keys is None or each.key in keys)
            found[:] = sorted(found, key=lambda each: each[:4])[:limit]
            # Pages come in due order, so stop once a page reaches the last record that is kept.
            return not (page and len(found) == limit and page[-1][:4] >= found[-1][:4])

    def start_of(partition: tuple[str, int]) -> tuple[int, int]:
        if after is None:
            return -1, -1
        due_ms, own, offset = after[0], after[1:3], after[3]
        if partition == own:
            return due_ms, offset
        return due_ms if partition < own else due_ms - 1, _OFFSET_MAX

    size = min(limit, delays.PAGE_RECORDS) if keys is None else delays.PAGE_RECORDS
    scans = {x: scan(client, *x, take, size, start_of(x)) for x in dict.fromkeys(partitions)}
    results(await client.gather(scans, at_once=_SCANS_AT_ONCE, until_error=True))
    return found


def partitions_in(delay_topics: Iterable[DelayTopic]) -> list[tuple[str, int]]:
    """Return a (topic, partition) pair for every partition of the delay topics."""
    return [
        (delay_topic.name, number)
        for delay_topic in delay_topics
        for number in range(delay_topic.partitions)
    ]
