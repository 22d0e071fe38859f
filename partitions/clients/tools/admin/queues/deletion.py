"""Deletes a queue: its topics, its share group, and that group's settings.

The settings go last, because they are how the queue is found. So a deletion that was interrupted
can be repeated.
"""

from collections.abc import Collection, Sequence
from enum import StrEnum
from typing import NamedTuple

from metadata.cluster.settings.groups.dead_letter_owner import OWNER
from metadata.input.partition_names import shortened
from partitions.clients.kafka import Client, ClientError, visibility
from partitions.clients.kafka.groups import descriptions, resets
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.tools.admin import configs, delays, topics
from partitions.clients.tools.admin.connecting import doing, failure
from partitions.clients.tools.admin.queues.lookup import (
    ShareQueue,
    all_queues,
    dead_letter_topics,
    find_queue,
    gaps,
    hides_settings,
    require_queue,
)
from partitions.clients.tools.admin.queues.readers import readers_of
from partitions.clients.tools.admin.queues.stats import settings_of
from partitions.clients.tools.admin.topic_partitions import require_not_hidden
from partitions.clients.tools.errors import Denied, Failed, Invalid, NotFound
from partitions.protocol.errors import ErrorCode


class PartKind(StrEnum):
    TOPIC = "topic"
    OFFSETS = "offsets"
    """Those of the group in the queue's topic, if it goes on reading others."""
    GROUP = "group"
    SETTINGS = "settings"


class Part(NamedTuple):
    """Something that belongs to a queue."""

    kind: PartKind
    name: str
    kept_because: str = ""
    """Empty if it is to be deleted."""


class DeletionPlan(NamedTuple):
    queue: ShareQueue
    parts: list[Part]
    """In the order of their deletion."""


async def plan(client: Client, name: str, named: Collection[str]) -> DeletionPlan:
    """Decide what goes with a queue. Topics that others may use are kept, unless they are `named`.

    Raises NotFound, Denied, Invalid, or Failed if the queue has workers.
    """
    present = await require_queue(client)
    queue = await _find(client, name, present)
    with doing(f"describing group {queue.group!r}", "its coordinator"):
        group = await descriptions.describe(client, queue.group)
    if group is not None and group.kind is GroupProtocol.SHARE and group.members:
        raise Failed(f"the queue {name} has workers", "stop them first")
    known = await all_queues(client, present, complete=True)
    found = (await delays.search(client, [queue.topic])).found
    delay_topics = [each.name for each in found if each.target == queue.topic]
    own = [*delay_topics, queue.dead_letter_topic, queue.topic]
    names = list(dict.fromkeys([each for each in own if each and each in present]))
    if foreign := sorted(set(named).difference(names)):
        await require_not_hidden(client, foreign)
        raise Invalid(f"{foreign[0]} is no topic of the queue {name}")

    is_other_kind = group is not None and group.kind is not GroupProtocol.SHARE
    ours = set() if is_other_kind else {queue.group}
    kept = await _used_by_others(client, ours, set(names).difference(named), known, present)
    read = {each.topic for each in known if each.group == queue.group}
    if queue.topic in present and queue.topic not in read:
        kept.setdefault(queue.topic, "the queue does not read it")
    goes_on = sorted(read - {queue.topic})
    reason = f"the group also reads {shortened(goes_on, 0, 'topic')}"
    if goes_on:
        kept.setdefault(queue.dead_letter_topic or "", reason)
    if queue.topic in kept and queue.topic not in named:
        kept = dict.fromkeys(delay_topics, f"it delivers into {queue.topic}") | kept
    parts = [Part(PartKind.TOPIC, x, "" if x in named else kept.get(x, "")) for x in names]
    if goes_on:
        parts += [Part(PartKind.OFFSETS, queue.group), Part(PartKind.GROUP, queue.group, reason)]
    elif is_other_kind:
        parts.append(Part(PartKind.GROUP, queue.group, "it is no share group"))
    elif group is not None:
        parts.append(Part(PartKind.GROUP, queue.group))
    if not goes_on:
        parts.append(Part(PartKind.SETTINGS, queue.group))

    doomed = [each.name for each in parts if each.kind is PartKind.TOPIC and not each.kept_because]
    for topic, error in (await topics.preview_deletion(client, doomed) if doomed else {}).items():
        if error is not None:
            raise failure(error, f"deleting topic {topic!r}")
    return DeletionPlan(queue, parts)


async def _find(client: Client, name: str, present: Collection[str]) -> ShareQueue:
    """Find a queue as `find_queue` does, but assume nothing, and do without its topic."""
    topic, _, group = name.partition(":")
    group = group or topic
    if topic in present:
        queue = await find_queue(client, name, complete=True)
    else:
        await require_not_hidden(client, [topic])
        configured = (await dead_letter_topics(client, [group])).get(group)
        queue = ShareQueue(name, topic, group, configured, configured)
    if queue.configured_topic is None:
        if await hides_settings(client, queue.group):
            raise Denied(f"you lack the permission DESCRIBE_CONFIGS on the group {queue.group}")
        raise NotFound(f"no such queue: {name}", "`quorate queue list` lists the queues")
    return queue


async def _used_by_others(
    client: Client,
    ours: set[str],
    names: Collection[str],
    known: Sequence[ShareQueue],
    present: Collection[str],
) -> dict[str, str]:
    """Return the reason to keep each of these topics that a group besides `ours` may use."""
    if not names:
        return {}
    readers = await readers_of(client, names, known)
    sees_all = (
        not readers.denied
        and await visibility.hidden_topics(client) == 0
        and not await gaps(client, known, present)
    )
    reasons = {}
    for topic in names:
        writers = {each.group for each in known if each.configured_topic == topic}
        if others := sorted((readers.groups[topic] | writers) - ours):
            reasons[topic] = f"other groups use it: {shortened(others, 0, 'group')}"
        elif not sees_all:
            reasons[topic] = "groups that are hidden from you may use it"
    return reasons


async def delete(client: Client, queue: ShareQueue, part: Part) -> None:
    """Delete one part of a queue, unless it is gone already."""
    gone = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.GROUP_ID_NOT_FOUND)
    error = None
    with doing(f"deleting the {part.kind} {part.name!r}"):
        match part.kind:
            case PartKind.TOPIC:
                error = (await topics.delete(client, [part.name], missing_ok=True))[part.name]
            case PartKind.OFFSETS:
                code = (await resets.forget_topics(client, part.name, [queue.topic]))[queue.topic]
                error = ClientError.of(code) if code else None
            case PartKind.GROUP:
                error = (await descriptions.delete(client, [part.name]))[part.name]
            case PartKind.SETTINGS:
                await _unset_all(client, part.name)
        if error is not None and error.code not in gone:
            raise error


async def _unset_all(client: Client, group: str) -> None:
    rows = await settings_of(client, group)
    # The owner goes with the dead-letter topic.
    own = [name for name, row in rows.items() if row["source"] == "group" and name != OWNER]
    if changes := [configs.SettingChange("unset", name) for name in own]:
        await configs.alter(client, configs.ConfigOwner(configs.GROUP, group), changes)
