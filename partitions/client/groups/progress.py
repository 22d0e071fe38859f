"""How far a group is in its partitions."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from partitions import wire
from partitions.client import offsets
from partitions.client.client import Client
from partitions.client.errors import ClientError
from partitions.client.groups.descriptions import Group, Kind
from partitions.client.routing import Coordinator, TopicPartition
from partitions.errors import ErrorCode


class Position(NamedTuple):
    """Where a group continues. For a share group, that is the first record that is not done."""

    offset: int
    metadata: str | None = None
    lag: int | None = None
    """Offsets that a share group has not done, if its coordinator knows that."""

    def lag_until(self, end: int) -> int:
        """The end is read after the offset, but a recreated topic may end earlier."""
        return max(0, end - self.offset) if self.lag is None else self.lag


class PartitionProgress(NamedTuple):
    """None: the group has not read the partition, or the partition's end is unknown."""

    offset: int | None
    end: int | None
    lag: int | None
    metadata: str | None


class Progress(NamedTuple):
    """The offsets and the lag of a group."""

    partitions: dict[TopicPartition, PartitionProgress]
    """In order."""
    failures: dict[TopicPartition, ClientError]
    """Why ends are unknown. It is no failure if a partition does not exist any more."""

    @property
    def lag(self) -> int | None:
        """The sum over all partitions; None if it would miss some."""
        lags = [each.lag for each in self.partitions.values() if each.lag is not None]
        misses = any(self.partitions[each].offset is not None for each in self.failures)
        return sum(lags) if lags and not misses else None


async def positions(
    client: Client, group: str, kind: Kind = Kind.CLASSIC
) -> dict[TopicPartition, Position]:
    """Of every partition that the group has read. A group that does not exist has none."""
    if kind is not Kind.SHARE:
        return _positions(await offsets.committed(client, group))
    schema = wire.describe_share_group_offsets
    wanted = schema.DescribeShareGroupOffsetsRequestGroup(group_id=group, topics=None)
    request = schema.DescribeShareGroupOffsetsRequest(groups=[wanted])
    (found,) = (await client.request(Coordinator(group), request)).groups
    return {
        TopicPartition(topic.topic_name, part.partition_index): Position(
            part.start_offset, lag=part.lag if part.lag >= 0 else None
        )
        for topic in found.topics
        for part in topic.partitions
        if part.start_offset >= 0
    }


def _positions(
    committed: Mapping[TopicPartition, offsets.Committed],
) -> dict[TopicPartition, Position]:
    return {
        p: Position(c.offset, c.metadata or None) for p, c in committed.items() if c.offset >= 0
    }


async def progress(client: Client, group: Group, also: Iterable[TopicPartition] = ()) -> Progress:
    """In the partitions that the group has read, those of its members, and `also` in these."""
    known = await positions(client, group.name, group.kind)
    assigned = [each for member in group.members for each in member.assignment]
    wanted = sorted({*known, *assigned, *also})
    ends = await offsets.list_offsets(client, dict.fromkeys(wanted, offsets.LATEST))
    return _compared(wanted, known, ends)


async def progress_of_all(
    client: Client, groups: Mapping[str, Kind]
) -> dict[str, Progress | ClientError]:
    """In the partitions that these groups have read. Each leader is asked once."""
    shared = [name for name, kind in groups.items() if kind is Kind.SHARE]
    known = await client.gather({name: positions(client, name, Kind.SHARE) for name in shared})
    others = [name for name in groups if name not in known]
    for name, said in (await offsets.committed_of_all(client, others)).items():
        known[name] = said if isinstance(said, ClientError) else _positions(said)
    known = {name: known[name] for name in groups}
    read = {each for own in known.values() if isinstance(own, dict) for each in own}
    ends = await offsets.list_offsets(client, dict.fromkeys(sorted(read), offsets.LATEST))
    return {
        name: own if isinstance(own, ClientError) else _compared(sorted(own), own, ends)
        for name, own in known.items()
    }


def _compared(
    wanted: Iterable[TopicPartition],
    known: Mapping[TopicPartition, Position],
    ends: Mapping[TopicPartition, offsets.Offset | ClientError],
) -> Progress:
    found = Progress({}, {})
    for partition in wanted:
        at, listed = known.get(partition), ends[partition]
        end = None if isinstance(listed, ClientError) else listed.offset
        if at is None:
            found.partitions[partition] = PartitionProgress(None, end, None, None)
        else:
            lag = None if end is None else at.lag_until(end)
            found.partitions[partition] = PartitionProgress(at.offset, end, lag, at.metadata)
        if isinstance(listed, ClientError) and listed.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            found.failures[partition] = listed
    return found
