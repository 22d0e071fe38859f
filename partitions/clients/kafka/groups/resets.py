"""Resets and deletes the committed offsets of groups.

Brokers refuse this for the partitions of a group with members, because a member's next commit would
overwrite the change.
"""

from collections.abc import Iterable, Mapping
from typing import Literal, NamedTuple

from partitions.clients.kafka.client import ALL_ERRORS, Client
from partitions.clients.kafka.errors import ClientError
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.offsets import EARLIEST, LATEST, commit_request, list_offsets
from partitions.clients.kafka.routing import CoordinatorDestination, TopicPartition, by_topic
from partitions.protocol import wire


class Goal(NamedTuple):
    """Describes the target of an offset reset, such as the earliest offset or a time."""

    kind: Literal["earliest", "latest", "current", "offset", "shift", "time"]
    number: int = 0
    """By `kind`: an offset, a number of offsets to shift by, or a time in ms since 1970."""


class Move(NamedTuple):
    """Holds a group's old and new offset in one partition. `old` is None without a commit."""

    old: int | None
    new: int
    remark: str | None = None
    """Why the reset chooses another offset than the requested one, if it does."""


async def plan(
    client: Client,
    goals: Mapping[str, Mapping[TopicPartition, Goal]],
    current: Mapping[str, Mapping[TopicPartition, int]],
) -> dict[str, dict[TopicPartition, Move | ClientError | None]]:
    """Compute the offset reset for each group and partition, without applying it.

    A value is None if there is no committed offset to shift, and an error if the partition's
    offsets could not be listed.
    """
    every = [partition for own in goals.values() for partition in own]
    wanted = {EARLIEST: every, LATEST: every.copy()}
    for own in goals.values():
        for partition, goal in own.items():
            if goal.kind == "time":
                wanted.setdefault(goal.number, []).append(partition)
    failures: dict[TopicPartition, ClientError] = {}
    offsets: dict[tuple[TopicPartition, int], int] = {}
    for time, partitions in wanted.items():
        left = {partition: time for partition in partitions if partition not in failures}
        for partition, listed in (await list_offsets(client, left)).items():
            if isinstance(listed, ClientError):
                failures[partition] = listed
            else:
                offsets[partition, time] = listed.offset

    def planned(group: str, at: TopicPartition, goal: Goal) -> Move | ClientError | None:
        if at in failures:
            return failures[at]
        begin, end = offsets[at, EARLIEST], offsets[at, LATEST]
        at_time = offsets[at, goal.number] if goal.kind == "time" else -1
        return move(goal, current[group].get(at), begin, end, at_time)

    return {
        group: {at: planned(group, at, goal) for at, goal in own.items()}
        for group, own in goals.items()
    }


def move(goal: Goal, old: int | None, begin: int, end: int, at_time: int = -1) -> Move | None:
    """Compute one partition's offset reset, or return None if there is no committed offset to
    shift.

    An explicit or shifted offset is clamped to `begin` and `end`. `at_time` is the offset at the
    goal's time, or -1 if no record is that late.
    """
    match goal.kind:
        case "earliest":
            return Move(old, begin)
        case "latest":
            return Move(old, end)
        case "time" if at_time < 0:
            return Move(old, end, "no record at or after that time: the end")
        case "time":
            return Move(old, at_time)
        case "current":
            return Move(old, end, "no committed offset: the end") if old is None else Move(old, old)
        case "shift":
            return None if old is None else _within(old, old + goal.number, begin, end)
        case "offset":
            return _within(old, goal.number, begin, end)


def _within(old: int | None, new: int, begin: int, end: int) -> Move:
    if new < begin:
        return Move(old, begin, f"{new} is below the first offset")
    if new > end:
        return Move(old, end, f"{new} is above the end")
    return Move(old, new)


async def set_offsets(
    client: Client, group: str, kind: GroupProtocol, offsets: Mapping[TopicPartition, int]
) -> dict[TopicPartition, int]:
    """Set the offsets at which a group resumes, and return each partition's error code, or 0."""
    to = CoordinatorDestination(group)
    if kind is not GroupProtocol.SHARE:
        commit = commit_request(group, offsets)
        committed = await client.request(
            to, commit, version=range(2, 10), accept=ALL_ERRORS, idempotent=True
        )
        return {
            TopicPartition(topic.name, part.partition_index): part.error_code
            for topic in committed.topics
            for part in topic.partitions
        }
    schema = wire.alter_share_group_offsets
    topics = [
        schema.AlterShareGroupOffsetsRequestTopic(
            topic_name=name,
            partitions=[
                schema.AlterShareGroupOffsetsRequestPartition(
                    partition_index=number, start_offset=offsets[TopicPartition(name, number)]
                )
                for number in numbers
            ],
        )
        for name, numbers in by_topic(offsets).items()
    ]
    request = schema.AlterShareGroupOffsetsRequest(group_id=group, topics=topics)
    response = await client.request(to, request, accept=ALL_ERRORS, idempotent=True)
    if response.error_code:
        raise ClientError.of(response.error_code, response.error_message)
    return {
        TopicPartition(topic.topic_name, part.partition_index): part.error_code
        for topic in response.responses
        for part in topic.partitions
    }


async def delete_offsets(
    client: Client, group: str, partitions: Iterable[TopicPartition]
) -> dict[TopicPartition, int]:
    """Delete a group's committed offsets, and return each partition's error code, or 0.

    Share groups need `forget_topics` instead.
    """
    schema = wire.offset_delete
    topics = [
        schema.OffsetDeleteRequestTopic(
            name=name,
            partitions=[schema.OffsetDeleteRequestPartition(partition_index=n) for n in numbers],
        )
        for name, numbers in by_topic(partitions).items()
    ]
    request = schema.OffsetDeleteRequest(group_id=group, topics=topics)
    response = await client.request(
        CoordinatorDestination(group), request, accept=ALL_ERRORS, idempotent=True
    )
    if response.error_code:
        raise ClientError.of(response.error_code, api=request.API_KEY)
    return {
        TopicPartition(topic.name, part.partition_index): part.error_code
        for topic in response.topics
        for part in topic.partitions
    }


async def forget_topics(client: Client, group: str, topics: Iterable[str]) -> dict[str, int]:
    """Delete a share group's offsets. Returns the error code of each topic, or 0."""
    schema = wire.delete_share_group_offsets
    wanted = [schema.DeleteShareGroupOffsetsRequestTopic(topic_name=name) for name in topics]
    request = schema.DeleteShareGroupOffsetsRequest(group_id=group, topics=wanted)
    response = await client.request(
        CoordinatorDestination(group), request, accept=ALL_ERRORS, idempotent=True
    )
    if response.error_code:
        raise ClientError.of(response.error_code, response.error_message)
    return {topic.topic_name: topic.error_code for topic in response.responses}
