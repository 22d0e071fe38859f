"""Lists the offsets of partitions, and fetches and commits the offsets of groups."""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import ClientError, unless_lacking
from partitions.clients.kafka.routing import CoordinatorDestination, TopicPartition, by_topic
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.addresses import Address

LATEST: Final = -1
EARLIEST: Final = -2
MAX_TIMESTAMP: Final = -3
"""In ListOffsets, these special timestamps ask for the log's end, its start, and the record with
the highest timestamp."""
GROUPS_MAX: Final = 100
"""One OffsetFetch request has at most this many groups, which bounds the size of its response."""


class Offset(NamedTuple):
    """Holds a ListOffsets result. Both fields are -1 if the requested time is after the last
    record."""

    offset: int
    timestamp: int


class CommittedPosition(NamedTuple):
    """Holds a group's committed offset in a partition, which is -1 if it has none."""

    offset: int
    metadata: str | None


class CommittingMember(NamedTuple):
    """Identifies the group member that commits offsets. The defaults suit a group without
    members."""

    member: str = ""
    generation: int = -1
    instance: str | None = None


async def list_offsets(
    client: Client, times: Mapping[TopicPartition, int], *, committed: bool = False
) -> dict[TopicPartition, Offset | ClientError]:
    """Return each partition's first offset at or after a time in ms, or at LATEST or EARLIEST.

    With `committed`, partitions end at the last stable offset.
    """
    versions = range(7 if MAX_TIMESTAMP in times.values() else 2, 10)

    async def ask(
        leader: Address, partitions: list[TopicPartition]
    ) -> dict[TopicPartition, Offset | ClientError]:
        topics = [
            wire.list_offsets.ListOffsetsTopic(
                name=name,
                partitions=[
                    wire.list_offsets.ListOffsetsPartition(
                        partition_index=number, timestamp=times[TopicPartition(name, number)]
                    )
                    for number in numbers
                ],
            )
            for name, numbers in by_topic(partitions).items()
        ]
        request = wire.list_offsets.ListOffsetsRequest(
            replica_id=-1, isolation_level=int(committed), topics=topics
        )
        response = await client.send(leader, request, version=versions)
        return {
            TopicPartition(topic.name, part.partition_index): (
                ClientError.of(part.error_code, address=leader, api=request.API_KEY)
                if part.error_code
                else Offset(part.offset, part.timestamp)
            )
            for topic in response.topics
            for part in topic.partitions
        }

    return await client.per_leader(times, ask)


async def committed(
    client: Client,
    group: str,
    partitions: Iterable[TopicPartition] | None = None,
    *,
    stable: bool = False,
    wait_s: float = 0,
) -> dict[TopicPartition, CommittedPosition]:
    """Return a group's committed offsets in these partitions, or in all for None.

    With `stable`, an offset that an open transaction has changed causes an error.
    """
    request = wire.offset_fetch.OffsetFetchRequest(
        group_id=group, topics=None, require_stable=stable
    )
    if partitions is not None:
        request.topics = [
            wire.offset_fetch.OffsetFetchRequestTopic(name=name, partition_indexes=numbers)
            for name, numbers in by_topic(partitions).items()
        ]
    versions = range(7 if stable else 2, 8)
    response = await client.request(
        CoordinatorDestination(group), request, version=versions, wait_s=wait_s
    )
    return {
        TopicPartition(topic.name, part.partition_index): CommittedPosition(
            part.committed_offset, part.metadata
        )
        for topic in response.topics
        for part in topic.partitions
    }


async def pending(client: Client, group: str, topics: Iterable[str]) -> set[TopicPartition]:
    """Return the partitions of `topics` in which an open transaction has an offset of the group.

    Brokers before Kafka 2.5 cannot tell, and have none.
    """
    asked = [
        wire.offset_fetch.OffsetFetchRequestTopic(
            name=topic.name or "", partition_indexes=[x.partition_index for x in topic.partitions]
        )
        for topic in (await client.metadata(topics)).topics
        if topic.partitions
    ]
    request = wire.offset_fetch.OffsetFetchRequest(
        group_id=group, topics=asked, require_stable=True
    )
    unstable = ErrorCode.UNSTABLE_OFFSET_COMMIT
    response = await unless_lacking(
        client.request(CoordinatorDestination(group), request, version=7, accept=[unstable])
    )
    return {
        TopicPartition(topic.name, part.partition_index)
        for topic in (response.topics if response else ())
        for part in topic.partitions
        if part.error_code == unstable
    }


async def committed_of_all(
    client: Client, groups: Iterable[str]
) -> dict[str, dict[TopicPartition, CommittedPosition] | ClientError]:
    """Return all committed offsets of these groups, with many groups in each request.

    Brokers before Kafka 3.0 get one request for each group.
    """

    async def ask(
        coordinator: Address, names: list[str]
    ) -> dict[str, dict[TopicPartition, CommittedPosition] | ClientError]:
        answers: dict[str, dict[TopicPartition, CommittedPosition] | ClientError] = {}
        for start in range(0, len(names), GROUPS_MAX):
            wanted = [
                wire.offset_fetch.OffsetFetchRequestGroup(group_id=name, topics=None)
                for name in names[start : start + GROUPS_MAX]
            ]
            request = wire.offset_fetch.OffsetFetchRequest(groups=wanted)
            response = await client.send(coordinator, request, version=range(8, 10))
            answers |= {each.group_id: _of_group(each, coordinator) for each in response.groups}
        return answers

    found = await client.per_coordinator(groups, ask)
    old = [
        name
        for name, own in found.items()
        if isinstance(own, ClientError) and own.code is ErrorCode.UNSUPPORTED_VERSION
    ]
    return found | await client.gather({name: committed(client, name) for name in old})


def _of_group(
    group: wire.offset_fetch.OffsetFetchResponseGroup, coordinator: Address
) -> dict[TopicPartition, CommittedPosition] | ClientError:
    parts = [(topic.name, part) for topic in group.topics for part in topic.partitions]
    if code := group.error_code or next((x.error_code for _, x in parts if x.error_code), 0):
        return ClientError.of(code, address=coordinator, api=wire.ApiKey.OFFSET_FETCH)
    return {
        TopicPartition(name, part.partition_index): CommittedPosition(
            part.committed_offset, part.metadata
        )
        for name, part in parts
    }


def commit_request(
    group: str, offsets: Mapping[TopicPartition, int], who: CommittingMember | None = None
) -> wire.offset_commit.OffsetCommitRequest:
    """Build an OffsetCommit request for versions up to 9, which identify topics by name."""
    who = who or CommittingMember()
    topics = [
        wire.offset_commit.OffsetCommitRequestTopic(
            name=name,
            partitions=[
                wire.offset_commit.OffsetCommitRequestPartition(
                    partition_index=number, committed_offset=offsets[TopicPartition(name, number)]
                )
                for number in numbers
            ],
        )
        for name, numbers in by_topic(offsets).items()
    ]
    return wire.offset_commit.OffsetCommitRequest(
        group_id=group,
        generation_id_or_member_epoch=who.generation,
        member_id=who.member,
        group_instance_id=who.instance,
        topics=topics,
    )


async def commit(
    client: Client,
    group: str,
    offsets: Mapping[TopicPartition, int],
    who: CommittingMember | None = None,
) -> None:
    """Commit a group's offsets as the member `who`, or from outside the group for None."""
    request = commit_request(group, offsets, who)
    await client.request(
        CoordinatorDestination(group), request, version=range(2, 10), idempotent=True
    )
