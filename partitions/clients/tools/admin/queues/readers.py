"""Finds the groups that read some topics, before a replay or a deletion affects them."""

from collections.abc import Collection, Iterable
from functools import partial
from typing import NamedTuple

from partitions.clients.kafka import Client, ClientError
from partitions.clients.kafka.groups import descriptions, progress
from partitions.clients.tools.admin.queues.lookup import ShareQueue
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records.dead_letters import REPLAY_GROUP


class Readers(NamedTuple):
    groups: dict[str, set[str]]
    """By topic."""
    denied: set[str]
    """The groups that are listed, but that the user may not describe."""


async def readers_of(
    client: Client, topics: Collection[str], queues: Iterable[ShareQueue]
) -> Readers:
    """Return the groups that have offsets, members or one of the `queues` in these topics. The
    journal of a replay is no reader. Raises ClientError if a coordinator stays out of reach."""
    readers = Readers({topic: set() for topic in topics}, set())
    read: dict[str, set[str]] = {}
    for queue in queues:
        read.setdefault(queue.group, set()).add(queue.topic)

    def skip_if_denied(group: str, error: ClientError) -> None:
        if error.code is not ErrorCode.GROUP_AUTHORIZATION_FAILED:
            raise error
        readers.denied.add(group)

    listed = await client.retrying(partial(descriptions.list_all_groups, client), idempotent=True)
    listed = [each for each in listed if not each.group.startswith(REPLAY_GROUP)]
    kinds = {}
    for name, group in (await descriptions.describe_listed(client, listed)).items():
        if isinstance(group, ClientError):
            skip_if_denied(name, group)
            continue
        kinds[name] = group.kind
        own = read.setdefault(name, set())
        own |= group.source_topics
        for member in group.members:
            own.update(member.topics, [partition.topic for partition in member.assignment])
    for name, positions in (await progress.positions_of_all(client, kinds)).items():
        if isinstance(positions, ClientError):
            skip_if_denied(name, positions)
        else:
            read[name].update([partition.topic for partition in positions])
    for name, own in read.items():
        for topic in own & readers.groups.keys():
            readers.groups[topic].add(name)
    return readers
