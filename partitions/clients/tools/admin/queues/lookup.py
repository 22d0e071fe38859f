"""Finds a cluster's queues. A queue is a topic, a share group that reads it, and the dead-letter
topic that the group's settings name."""

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from metadata.cluster.acls import AclOperation
from metadata.cluster.feature_levels import RECORDED_QUEUES
from metadata.cluster.settings import ConfigSource
from metadata.cluster.settings.delays import DELAY_PREFIX
from metadata.input.partition_names import shortened
from partitions.clients.kafka import Client, ClientError, authorized, configs, queues, results
from partitions.clients.kafka.groups import progress
from partitions.clients.kafka.groups.descriptions import (
    GroupProtocol,
    describe,
    groups_of_brokers,
    list_all_groups,
    list_groups,
)
from partitions.clients.tools.admin.cluster_description import levels
from partitions.clients.tools.admin.topic_partitions import (
    creation_advice,
    hidden,
    require_not_hidden,
    why_unlisted,
)
from partitions.clients.tools.errors import Denied, Invalid, NotFound
from partitions.clients.tools.notices import note
from partitions.protocol.errors import ErrorCode
from raftlog.time_slices import slices

PREFIX: Final = "dlq."
"""When a queue (a topic that a share group reads) is created, its dead-letter topic is named with
this prefix and the name of the queue's topic."""
DEAD_LETTER_SETTING: Final = "errors.deadletterqueue.topic.name"
_SETTINGS_AT_ONCE: Final = 100
"""A broker describes the settings of all groups of a request in one step of its event loop."""


class ShareQueue(NamedTuple):
    """A queue: a topic, one share group that reads it, and that group's dead-letter topic."""

    name: str
    """Users refer to a queue (a topic that a share group reads) by this name: TOPIC, or TOPIC:GROUP
    if the topic alone would be ambiguous."""
    topic: str
    group: str
    dead_letter_topic: str | None
    """None if the topic does not exist, or is hidden from the user."""
    configured_topic: str | None = None
    """The dead-letter topic that the group's settings name, whether it exists or not."""


async def dead_letter_topics(client: Client, groups: Collection[str]) -> dict[str, str]:
    """Return the dead-letter topic of each group that has one, and whose settings may be read."""
    found = {}
    accept = (ErrorCode.GROUP_AUTHORIZATION_FAILED, ErrorCode.INVALID_REQUEST)
    for some in slices(sorted(groups), _SETTINGS_AT_ONCE):
        said = await configs.describe(
            client, configs.ConfigOwnerType.GROUP, some, [DEAD_LETTER_SETTING], accept=accept
        )
        for group, own in said.items():
            if DEAD_LETTER_SETTING in own and (topic := own[DEAD_LETTER_SETTING].value):
                found[group] = topic
    return found


async def queues_among(client: Client, groups: Collection[str]) -> set[str]:
    """Return the groups that are those of queues, even if no worker has joined them. The user must
    be allowed to describe `groups`."""
    known = await levels(client) if groups else None
    if known is None or known.present >= RECORDED_QUEUES:
        return set(await queues.recorded(client, groups))
    needed = AclOperation.DESCRIBE_CONFIGS
    readable = [group for group in groups if await authorized.on_group(client, group, needed)]
    return set(await dead_letter_topics(client, readable))


async def _setting_sources(client: Client, group: str) -> set[int]:
    accept = (ErrorCode.GROUP_AUTHORIZATION_FAILED,)
    said = await configs.describe(client, configs.ConfigOwnerType.GROUP, [group], accept=accept)
    return {entry.config_source for entry in said.get(group, {}).values()}


async def hides_settings(client: Client, group: str) -> bool:
    """Return whether the settings of the share group `group` are hidden, because the user lacks the
    permission DESCRIBE_CONFIGS on it."""
    return not await _setting_sources(client, group)


async def topics_read_by(client: Client, group: str) -> set[str]:
    """Return the topics that a share group reads. A group that has read nothing yet, or is hidden
    from the user, is assumed to read the topic of its own name."""
    try:
        partitions = list(await progress.positions(client, group, GroupProtocol.SHARE))
        described = await describe(client, group, [GroupProtocol.SHARE])
    except ClientError as error:
        if error.code is not ErrorCode.GROUP_AUTHORIZATION_FAILED:
            raise
        return {group}
    if described is not None:
        partitions += [partition for member in described.members for partition in member.assignment]
    return {partition.topic for partition in partitions} or {group}


async def all_queues(
    client: Client, topics: Collection[str], *, complete: bool = False
) -> list[ShareQueue]:
    """Return a queue for each pair of one of the existing `topics` and a share group that reads it
    and has a dead-letter topic configured. They are sorted by topic and group.

    With `complete`, a coordinator that stays out of reach raises ClientError.
    """
    if complete:
        listed = await client.retrying(partial(list_all_groups, client), idempotent=True)
    else:
        listed, _ = await list_groups(client)
    shared = {each.group for each in listed if each.type == GroupProtocol.SHARE}
    by_group = await dead_letter_topics(client, {*shared, *topics})
    recorded = await queues.recorded(client, by_group)
    read = {group: set(recorded.get(group, [group])) for group in by_group}
    unrecorded = sorted((shared & by_group.keys()) - recorded.keys())
    asked = {group: topics_read_by(client, group) for group in unrecorded}
    read |= results(await client.gather(asked, until_error=True))
    pairs = sorted((topic, group) for group in read for topic in read[group] if topic in topics)
    readers = Counter(topic for topic, _ in pairs)
    return [
        ShareQueue(
            topic if topic == group or readers[topic] == 1 else f"{topic}:{group}",
            topic,
            group,
            by_group[group] if by_group[group] in topics else None,
            by_group[group],
        )
        for topic, group in pairs
    ]


async def find_queue(client: Client, name: str, *, complete: bool = False) -> ShareQueue:
    """Find the queue (a topic, a share group that reads it, and that group's dead-letter topic)
    that `name` means: TOPIC or TOPIC:GROUP. Raises NotFound, or Invalid if the name is ambiguous.

    For TOPIC alone, the group with the topic's name is chosen if it has settings of its own. Next
    comes the only group that reads the topic and has a dead-letter topic. If there is none, the
    names that `quorate queue create` would choose are assumed. `complete` is as in `all_queues`.
    """
    return (await find_queues(client, [name], complete=complete))[0]


async def find_queues(
    client: Client, names: Sequence[str], *, complete: bool = False
) -> list[ShareQueue]:
    """Find each queue as `find_queue` does, but list the cluster's topics and groups only once."""
    topics = await require_queue(client, *[name.partition(":")[0] for name in names])
    by_topic: dict[str, list[ShareQueue]] | None = None

    async def readers_of(topic: str) -> list[ShareQueue]:
        nonlocal by_topic
        if by_topic is None:
            by_topic = {}
            for each in await all_queues(client, topics, complete=complete):
                by_topic.setdefault(each.topic, []).append(each)
        return by_topic.get(topic, [])

    by_group = await dead_letter_topics(client, set(map(_named_group, names)))
    return [await _find(client, name, topics, by_group, readers_of) for name in names]


def _named_group(name: str) -> str:
    topic, _, group = name.partition(":")
    return group or topic


async def _find(
    client: Client,
    name: str,
    topics: Collection[str],
    by_group: Mapping[str, str],
    readers_of: Callable[[str], Awaitable[list[ShareQueue]]],
) -> ShareQueue:
    topic, _, group = name.partition(":")
    chosen = _named_group(name)
    dead_letter_topic = configured = by_group.get(chosen)
    if dead_letter_topic is None and not group:
        readers = []
        if ConfigSource.DYNAMIC_GROUP not in await _setting_sources(client, topic):
            readers = await readers_of(topic)
        if len(readers) > 1:
            names = ", ".join(each.name for each in readers)
            raise Invalid(f"several groups consume {topic}: name one of {names}")
        if readers:
            return readers[0]
        dead_letter_topic = PREFIX + topic
    if dead_letter_topic is None and not await hides_settings(client, chosen):
        raise NotFound(f"no such queue: {name}", "`quorate queue list` lists the queues")
    return ShareQueue(
        name, topic, chosen, dead_letter_topic if dead_letter_topic in topics else None, configured
    )


async def find_without_settings(client: Client, name: str) -> ShareQueue | None:
    """Find a queue without causing a denial, if its group's settings are known to be hidden and no
    other group can be meant. Otherwise return None."""
    topic, _, group = name.partition(":")
    try:
        # Apache Kafka may leave DESCRIBE_CONFIGS out of a group's operations.
        if await levels(client) is None:
            return None
        if await authorized.on_group(client, group or topic, AclOperation.DESCRIBE_CONFIGS):
            return None
    except ClientError:
        return None
    await require_queue(client, topic)
    if not group:
        asked = {x: topics_read_by(client, x) for x in await _share_groups(client) if x != topic}
        answers = await client.gather(asked, until_error=True)
        if any(isinstance(read, ClientError) or topic in read for read in answers.values()):
            return None
    return ShareQueue(name, topic, group or topic, None)


async def _share_groups(client: Client) -> list[str]:
    listed = await client.retrying(partial(list_all_groups, client), idempotent=True)
    return [each.group for each in listed if each.type == GroupProtocol.SHARE]


async def find_with_dead_letters(client: Client, name: str) -> ShareQueue:
    """Find a queue as `find_queue` does, but raise Denied if its dead-letter topic is hidden. Tell
    the user if that topic is only assumed, because the group's settings are hidden."""
    queue = await find_queue(client, name)
    lacks = f"you lack the permission DESCRIBE_CONFIGS on the group {queue.group}"
    is_assumed = queue.configured_topic is None and await hides_settings(client, queue.group)
    if queue.dead_letter_topic is None:
        if is_assumed:
            raise Denied(f"the dead-letter topic of {name} is unknown: {lacks}")
        await require_not_hidden(client, [queue.configured_topic or PREFIX + queue.topic])
    elif is_assumed:
        note(f"quorate: assuming that the dead letters go to {queue.dead_letter_topic}: {lacks}")
    return queue


async def require_only_reader(client: Client, topic: str) -> None:
    """Raise Denied if share groups read `topic`, and none of them has its name.

    This is for a user from whom the groups' settings are hidden. Joining the group of the topic's
    name would start a second group, which gets every message again.
    """
    shared = await _share_groups(client)
    for group in [] if topic in shared else shared:
        if topic in await topics_read_by(client, group):
            raise Denied(
                f"to tell which group is that of the queue {topic}, you need the permission "
                "DESCRIBE_CONFIGS on the groups",
                f"or name it, as in {topic}:{group} or {topic}:{topic}",
            )


async def gaps(
    client: Client, found: Sequence[ShareQueue], topics: Collection[str] | None
) -> list[str]:
    """Say what a list of the queues `found` lacks, because it is hidden from the user.

    `topics` are those that the user may describe, or None if the list only has named queues.
    """
    texts = []
    if topics is not None:
        # The list of queues itself reports the coordinators that are missing.
        listed, _ = await groups_of_brokers(client, client.routes.brokers)
        # A queue that no worker has read yet has no group, only that group's settings.
        names = {each for each in topics if not each.startswith(("_", PREFIX, DELAY_PREFIX))}
        names -= {each.topic for each in found}
        shared = {each.group for each in listed if each.type == GroupProtocol.SHARE}
        names |= shared
        kind = configs.ConfigOwnerType.GROUP
        for some in slices(sorted(names), _SETTINGS_AT_ONCE):
            names -= (await configs.readable(client, kind, some, [DEAD_LETTER_SETTING])).keys()
        lacks = "there may be more queues: you lack the permission DESCRIBE_CONFIGS on"
        if groups := sorted(names & shared):
            texts.append(f"{lacks} the groups {shortened(groups, 0, 'group')}")
        if unread := sorted(names - shared):
            texts.append(f"{lacks} groups named like the topics {shortened(unread, 0, 'topic')}")
    beside = {name for x in found for name in (x.configured_topic, DELAY_PREFIX + x.topic) if name}
    if denied := await hidden(client, beside.difference(topics or ())):
        texts.append(
            "dead and delayed messages may not be counted: you lack the permission DESCRIBE on the "
            f"topics {shortened(denied, 0, 'topic')}"
        )
    return texts


async def require_queue(client: Client, *names: str) -> set[str]:
    """Fail with "no such queue" unless each of `names` is an existing topic; a queue is a topic
    that a share group reads. Return the names of all topics that the user may describe."""
    topics = {topic.name for topic in (await client.metadata()).topics if topic.name}
    for name in names:
        if name not in topics:
            why = await why_unlisted(client, name)
            if not isinstance(why, NotFound):
                raise why
            advice = creation_advice("quorate queue create", name, topics)
            raise NotFound(f"no such queue: {name}", advice)
    return topics
