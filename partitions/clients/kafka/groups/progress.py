"""Reads the committed offsets of groups, and computes their lag."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from partitions.clients.kafka import offsets
from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import ClientError
from partitions.clients.kafka.groups.ages import RecordPosition, ages_s, oldest
from partitions.clients.kafka.groups.descriptions import (
    DescribedGroup,
    GroupProtocol,
    ListedGroupSummary,
    describe_listed,
)
from partitions.clients.kafka.routing import CoordinatorDestination, TopicPartition
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.lag import lag, uncommitted


class GroupPosition(NamedTuple):
    """Holds the offset at which a group resumes in a partition.

    For a share group, that is the start offset: the first record that is not finished.
    """

    offset: int
    metadata: str | None = None
    lag: int | None = None
    """A share group's number of unfinished offsets, if its coordinator knows it."""

    def lag_until(self, end: int) -> int:
        """Return the lag in a partition with this high watermark."""
        return (lag(self.offset, None, end) or 0) if self.lag is None else self.lag


class PartitionProgress(NamedTuple):
    """Holds a group's committed offset, the high watermark (`end`) and the lag in one partition.

    `offset` is None without a commit. The other fields are None if they are unknown or do not
    apply.
    """

    offset: int | None
    end: int | None
    lag: int | None
    metadata: str | None
    age_s: int | None = None
    """How long the oldest record of the lag has been waiting."""


class GroupProgress(NamedTuple):
    """Holds a group's committed offsets and lag in all its partitions."""

    partitions: dict[TopicPartition, PartitionProgress]
    """The partitions are sorted by topic and number."""
    failures: dict[TopicPartition, ClientError]
    """Why a partition's offsets are unknown. A deleted partition is no failure."""
    hidden: frozenset[TopicPartition] = frozenset()
    """Partitions left out of the offsets and the lag, because the user may not describe their
    topics."""

    @property
    def lag(self) -> int | None:
        """Return the total lag, or None if a partition has failed or none has a known lag."""
        lags = [each.lag for each in self.partitions.values() if each.lag is not None]
        return sum(lags) if lags and not self.failures else None

    @property
    def age_s(self) -> int | None:
        """Return the highest age, or None if the lag or one of the ages is unknown."""
        if self.lag is None:
            return None
        return oldest([each.age_s for each in self.partitions.values() if each.lag is not None])

    def by_topic(self) -> dict[str, GroupProgress]:
        """Split the group's offsets and lag by topic."""
        found: dict[str, GroupProgress] = {}
        for partition, each in self.partitions.items():
            own = found.setdefault(partition.topic, GroupProgress({}, {}))
            own.partitions[partition] = each
            if partition in self.failures:
                own.failures[partition] = self.failures[partition]
        return found


async def positions(
    client: Client, group: str, kind: GroupProtocol = GroupProtocol.CLASSIC
) -> dict[TopicPartition, GroupPosition]:
    """Return the offset at which a group resumes consuming, for each partition where it has one.
    The result is empty for an unknown group."""
    if kind is not GroupProtocol.SHARE:
        return _positions(await offsets.committed(client, group))
    schema = wire.describe_share_group_offsets
    wanted = schema.DescribeShareGroupOffsetsRequestGroup(group_id=group, topics=None)
    request = schema.DescribeShareGroupOffsetsRequest(groups=[wanted])
    (found,) = (await client.request(CoordinatorDestination(group), request)).groups
    return {
        TopicPartition(topic.topic_name, part.partition_index): GroupPosition(
            part.start_offset, lag=part.lag if part.lag >= 0 else None
        )
        for topic in found.topics
        for part in topic.partitions
        if part.start_offset >= 0
    }


async def positions_of_all(
    client: Client, groups: Mapping[str, GroupProtocol]
) -> dict[str, dict[TopicPartition, GroupPosition] | ClientError]:
    """Return the `positions` of many groups, which are given with their kinds."""
    shared = [name for name, kind in groups.items() if kind is GroupProtocol.SHARE]
    known = await client.gather(
        {name: positions(client, name, GroupProtocol.SHARE) for name in shared}
    )
    others = [name for name in groups if name not in known]
    for name, said in (await offsets.committed_of_all(client, others)).items():
        known[name] = said if isinstance(said, ClientError) else _positions(said)
    return known


def _positions(
    committed: Mapping[TopicPartition, offsets.CommittedPosition],
) -> dict[TopicPartition, GroupPosition]:
    return {
        p: GroupPosition(c.offset, c.metadata or None)
        for p, c in committed.items()
        if c.offset >= 0
    }


async def progress(
    client: Client, group: DescribedGroup, also: Iterable[TopicPartition] = ()
) -> GroupProgress:
    """Return a group's committed offsets and lag, by partition.

    The result covers the partitions in which the group has commits, the other partitions of its
    topics that count towards its lag (see `partitions.protocol.lag`), those assigned to members,
    and those in `also`.
    """
    known = await positions(client, group.name, group.kind)
    return (await _compare(client, [(group, known)], also))[group.name]


async def progress_of_all(
    client: Client,
    groups: Mapping[str, GroupProtocol],
    described: Mapping[str, DescribedGroup | ClientError] | None = None,
) -> dict[str, GroupProgress | ClientError]:
    """Return the offsets and the lag of many groups, with shared requests to each leader.

    The groups are described first, unless the caller passes their descriptions.
    """
    if described is None:
        listed = [ListedGroupSummary(name, "", kind.value, False) for name, kind in groups.items()]
        described = await describe_listed(client, listed)
    known = await positions_of_all(client, groups)
    found: dict[str, GroupProgress | ClientError] = {}
    answered = []
    for name in groups:
        group, own = described[name], known[name]
        if isinstance(own, ClientError):
            found[name] = own
        elif isinstance(group, ClientError):
            found[name] = group
        else:
            answered.append((group, own))
    found |= await _compare(client, answered)
    return {name: found[name] for name in groups}


async def _compare(
    client: Client,
    groups: Sequence[tuple[DescribedGroup, Mapping[TopicPartition, GroupPosition]]],
    also: Iterable[TopicPartition] = (),
) -> dict[str, GroupProgress]:
    """Compute each group's lag by comparing its committed offsets with the partitions' end offsets.
    Where a group has no commit, its lag counts from the log start offset."""
    unread, more = await _uncommitted(client, groups), set(also)
    wanted = {
        group.name: sorted({*known, *_assigned(group), *unread[group.name], *more})
        for group, known in groups
    }
    every = sorted({each for own in wanted.values() for each in own})
    ends = await offsets.list_offsets(client, dict.fromkeys(every, offsets.LATEST))
    # A leader that was silent is not waited for again.
    asked = {p for own in unread.values() for p in own if isinstance(ends[p], offsets.Offset)}
    starts = await offsets.list_offsets(client, dict.fromkeys(sorted(asked), offsets.EARLIEST))
    # Brokers leave the commits in hidden topics out, but not a classic member's assignment.
    denied = ErrorCode.TOPIC_AUTHORIZATION_FAILED
    hidden = {p for p, end in ends.items() if isinstance(end, ClientError) and end.code == denied}
    found = {
        name: GroupProgress({}, {}, frozenset(hidden.intersection(own)))
        for name, own in wanted.items()
    }
    for group, known in groups:
        for partition in [each for each in wanted[group.name] if each not in hidden]:
            start = starts.get(partition) if partition in unread[group.name] else None
            _add(found[group.name], partition, known.get(partition), start, ends[partition])
    await _add_ages(client, found.values())
    return found


async def _add_ages(client: Client, groups: Collection[GroupProgress]) -> None:
    rows = [(own.partitions, *item) for own in groups for item in own.partitions.items()]
    behind = [RecordPosition(at, each.offset or 0) for _, at, each in rows if each.lag]
    ages = await ages_s(client, behind)
    for partitions, at, each in rows:
        age_s = ages.get(RecordPosition(at, each.offset or 0)) if each.lag else each.lag
        partitions[at] = each._replace(age_s=age_s)


async def _uncommitted(
    client: Client, groups: Sequence[tuple[DescribedGroup, Mapping[TopicPartition, GroupPosition]]]
) -> dict[str, set[TopicPartition]]:
    """Find the partitions that count for each group's lag although it has no commit there.

    A share group has none: it gets its start offset with its first fetch, often at the log's end.
    """
    found: dict[str, set[TopicPartition]] = {group.name: set() for group, _ in groups}
    counted = [
        (g, known) for g, known in groups if g.kind is not GroupProtocol.SHARE and not g.simple
    ]
    topics = {each.topic for group, known in counted for each in (*known, *_assigned(group))}
    # An assignment may have any text as a topic, and brokers refuse requests with too many names.
    listed = (await client.metadata()).topics if topics else ()
    counts = Counter({topic.name or "": len(topic.partitions) for topic in listed})
    for group, known in counted:
        read = {each.topic for each in _assigned(group)}
        partitions = uncommitted(known.keys(), read, counts.__getitem__, is_simple=group.simple)
        found[group.name] = {TopicPartition(*each) for each in partitions}
    return found


def _assigned(group: DescribedGroup) -> list[TopicPartition]:
    return [each for member in group.members for each in member.assignment]


def _add(
    found: GroupProgress,
    partition: TopicPartition,
    at: GroupPosition | None,
    start: offsets.Offset | ClientError | None,
    end: offsets.Offset | ClientError,
) -> None:
    last = end.offset if isinstance(end, offsets.Offset) else None
    if at is None:
        first = start.offset if isinstance(start, offsets.Offset) else None
        found.partitions[partition] = PartitionProgress(None, last, lag(None, first, last), None)
    else:
        behind = None if last is None else at.lag_until(last)
        found.partitions[partition] = PartitionProgress(at.offset, last, behind, at.metadata)
    for said in (start, end):
        if isinstance(said, ClientError) and said.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            found.failures[partition] = said
