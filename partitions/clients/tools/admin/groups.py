"""Lists and describes consumer, share and streams groups.

The commands, the console and the debug bundle share these operations.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from metadata.input.partition_names import HIDDEN
from partitions.clients.kafka import (
    NO_RETRY,
    Client,
    ClientError,
    TopicPartition,
    by_topic,
)
from partitions.clients.kafka.groups import descriptions
from partitions.clients.kafka.groups.descriptions import (
    DescribedGroup,
    DescribedMember,
    GroupProtocol,
    ListedGroupSummary,
    sources_of,
)
from partitions.clients.kafka.groups.progress import (
    GroupProgress,
    PartitionProgress,
    progress,
    progress_of_all,
)
from partitions.clients.tools.admin.connecting import failure, required, silent, waiting_for
from partitions.clients.tools.admin.group_rows import (
    GroupDescription,
    MemberRow,
    OffsetRow,
    ProgressRow,
    StallsRow,
    StreamsGroupDescription,
    SubtopologyRow,
)
from partitions.clients.tools.admin.group_stalls import stalls
from partitions.clients.tools.admin.share_counts import LOCKED, REDELIVERED, ShareCounts
from partitions.clients.tools.admin.topic_partitions import offsets_failure
from partitions.clients.tools.errors import Failed, NotFound, TimedOut, common_type
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

COORDINATOR = "its coordinator and the leaders of its partitions"
"""When a request about a consumer, share or streams group takes long, a message tells the user
which brokers have to respond. This is the phrase that names them."""


class NoSuchGroup(NotFound):
    """There is no group of that name, of any kind."""


async def listing(client: Client) -> tuple[list[ListedGroupSummary], list[Failed]]:
    """Return all groups sorted by name, and a failure for each broker that did not respond."""
    found, failures = await descriptions.list_groups(client)
    return found, silent(client.routes.brokers, failures)


async def lags(
    client: Client, listed: Sequence[ListedGroupSummary]
) -> dict[str, GroupProgress | Failed]:
    """Return the lag of each listed group, or a failure if that could not be determined.

    This turns the client's retries off, so that a missing leader does not hold up the list.
    """
    client.retry = NO_RETRY
    kinds = {
        each.group: GroupProtocol.SHARE
        if each.type == GroupProtocol.SHARE
        else GroupProtocol.CLASSIC
        for each in listed
    }
    found: dict[str, GroupProgress | Failed] = {}
    described = await descriptions.describe_listed(client, listed)
    for name, own in (await progress_of_all(client, kinds, described)).items():
        if isinstance(own, ClientError):
            found[name] = failure(own)
        elif own.failures:
            found[name] = offsets_failure(*next(iter(own.failures.items())))
        else:
            found[name] = own
    return found


async def describe(
    client: Client, name: str, *, with_locks: bool = True, with_advice: bool = True
) -> GroupDescription:
    """Describe a group of any type, with its members and offsets. Raises NoSuchGroup.

    With `with_locks`, the records that a share group's members have acquired are counted too. That
    takes blocking HTTP requests for the brokers' metrics. With `with_advice`, the `failures` also
    say what to do at a terminal.
    """
    found = await describe_all(client, [name], with_locks=with_locks, with_advice=with_advice)
    return required(found)[name]


async def describe_all(
    client: Client, names: Sequence[str], *, with_locks: bool = True, with_advice: bool = True
) -> dict[str, GroupDescription | Failed]:
    """Describe groups as `describe` does, with shared requests. Each has its own failure."""
    with waiting_for(f"describing {named(names)}", COORDINATOR):
        described = await descriptions.describe_all(client, names)
        groups = {name: x for name, x in described.items() if isinstance(x, DescribedGroup)}
        counts = ShareCounts(client) if with_locks else None
        documents = await _documents(client, groups, counts, with_advice)
    found: dict[str, GroupDescription | Failed] = {}
    for name, group in described.items():
        result = documents[name] if isinstance(group, DescribedGroup) else group
        if result is None:
            advice = "`quorate group list` lists the groups"
            found[name] = NoSuchGroup(f"no such group: {name}", advice)
        elif isinstance(result, ClientError):
            found[name] = failure_of(result, f"describing group {name!r}")
        else:
            found[name] = result
    return found


def named(names: Collection[str]) -> str:
    """Name one group, or count several."""
    return f"group {next(iter(names))!r}" if len(names) == 1 else f"{len(names)} groups"


def failure_of(error: ClientError, doing: str) -> Failed:
    """Build the failure for a request about a group, with `error` as its cause."""
    failed = failure(error, doing, down=TimedOut)
    failed.__cause__ = error
    return failed


async def _documents(
    client: Client,
    groups: Mapping[str, DescribedGroup],
    counts: ShareCounts | None,
    with_advice: bool,
) -> dict[str, GroupDescription | ClientError]:
    streams = {name: group for name, group in groups.items() if group.streams is not None}
    kinds = {name: group.kind for name, group in groups.items() if name not in streams}
    try:
        topics = await _topics_of_streams(client, streams.values())
        answers = await progress_of_all(client, kinds, groups)
    except ClientError as error:
        return dict.fromkeys(groups, error)
    answers |= await client.gather(
        {name: progress(client, x, _read_by(x, topics)) for name, x in streams.items()}
    )
    known = {name: x for name, x in answers.items() if isinstance(x, GroupProgress)}
    shared = {name for name, kind in kinds.items() if kind is GroupProtocol.SHARE}
    stalled = await stalls(client, known, shared)
    documents: dict[str, GroupDescription | ClientError] = {}
    for name, found in answers.items():
        group = groups[name]
        if isinstance(found, ClientError):
            documents[name] = found
            continue
        document: GroupDescription
        if group.streams is not None:
            document = _of_streams(group, group.streams, found, stalled[name], topics)
        else:
            document = await _of_others(group, found, stalled[name], counts)
        if not with_advice:
            document["failures"] = [offsets_failure(*x).reason for x in found.failures.items()]
        documents[name] = document
    return documents


async def _of_others(
    group: DescribedGroup, found: GroupProgress, stalled: StallsRow, counts: ShareCounts | None
) -> GroupDescription:
    """Describe a group that is no streams group."""
    if group.kind is GroupProtocol.SHARE:
        offsets = await _share_rows(group, found, counts)
    else:
        offsets = _offset_rows(group, found)
    return {
        "group": group.name,
        "type": group.kind.value,
        "state": group.state,
        "assignor": group.assignor or None,
        "coordinator": group.coordinator,
        **_progress(found, offsets),
        **stalled,
        "members": [_member_row(member, found.hidden) for member in group.members],
    }


def _progress(found: GroupProgress, offsets: list[OffsetRow]) -> ProgressRow:
    failures = [offsets_failure(*each) for each in found.failures.items()]
    return {
        "lag": found.lag,
        "age_s": found.age_s,
        "offsets": offsets,
        "hidden_partitions": len(found.hidden),
        "failures": [each.message for each in failures],
        "error_kind": common_type(failures).kind if failures else None,
    }


def _offset_rows(group: DescribedGroup, found: GroupProgress) -> list[OffsetRow]:
    owners = {partition: member for member in group.members for partition in member.assignment}
    return [
        {
            **_offset_row(partition, each),
            "member": owner.id if owner else None,
            "client_id": owner.client_id if owner else None,
            "host": owner.host if owner else None,
            "metadata": each.metadata,
        }
        for partition, each in found.partitions.items()
        for owner in [owners.get(partition)]
    ]


def _offset_row(partition: TopicPartition, found: PartitionProgress) -> OffsetRow:
    return {
        "topic": partition.topic,
        "partition": partition.partition,
        "offset": found.offset,
        "end": found.end,
        "lag": found.lag,
        "age_s": found.age_s,
    }


def _identity(member: DescribedMember) -> MemberRow:
    return {
        "member": member.id,
        "instance_id": member.instance_id or None,
        "client_id": member.client_id,
        "host": member.host,
    }


def _member_row(member: DescribedMember, hidden: Collection[TopicPartition]) -> MemberRow:
    shown = [each._replace(topic=HIDDEN) if each in hidden else each for each in member.assignment]
    assignment = by_topic(sorted(shown))
    return _identity(member) | {"partitions": len(member.assignment), "assignment": assignment}


# --- share groups


async def _share_rows(
    group: DescribedGroup, found: GroupProgress, share_counts: ShareCounts | None
) -> list[OffsetRow]:
    counts = {}
    if share_counts is not None and group.members:
        counts = await share_counts.of(group.name, found.partitions)
    return [
        {
            **_offset_row(partition, each),
            "locked": counts.get(partition, {}).get(LOCKED, None if group.members else 0),
            "redelivered": counts.get(partition, {}).get(REDELIVERED),
        }
        for partition, each in found.partitions.items()
    ]


# --- streams groups


_Topics = Mapping[str, "wire.metadata.MetadataResponseTopic"]


def _sources(group: DescribedGroup) -> set[str]:
    return {topic for part in group.subtopologies for topic in sources_of(part)}


def _used_by(group: DescribedGroup) -> set[str]:
    changelogs = {t.name for part in group.subtopologies for t in part.state_changelog_topics}
    return _sources(group) | changelogs


async def _topics_of_streams(client: Client, groups: Iterable[DescribedGroup]) -> _Topics:
    names = sorted({name for group in groups for name in _used_by(group)})
    topics = (await client.metadata(names)).topics if names else ()
    return {topic.name or "": topic for topic in topics}


def _read_by(group: DescribedGroup, topics: _Topics) -> list[TopicPartition]:
    return [
        TopicPartition(name, number)
        for name in _sources(group) & topics.keys()
        for number in range(len(topics[name].partitions))
    ]


def _of_streams(
    group: DescribedGroup,
    about: wire.streams_group_describe.DescribedGroup,
    found: GroupProgress,
    stalled: StallsRow,
    topics: _Topics,
) -> StreamsGroupDescription:
    """Describe a streams group, whose members have tasks instead of partitions."""
    hidden = ErrorCode.TOPIC_AUTHORIZATION_FAILED
    there = {name for name, x in topics.items() if x.partitions or x.error_code == hidden}
    missing = _used_by(group) - there
    return {
        "group": group.name,
        "type": group.kind.value,
        "state": group.state,
        "problem": "; ".join(_problems(group, about, missing)) or None,
        "epoch": about.group_epoch,
        "assignment_epoch": about.assignment_epoch,
        "topology_epoch": None if about.topology is None else about.topology.epoch,
        "coordinator": group.coordinator,
        **_progress(found, _offset_rows(group, found)),
        **stalled,
        "members": list(map(_worker_row, group.members, about.members, strict=False)),
        "topology": [_subtopology_row(part) for part in group.subtopologies],
    }


def _problems(
    group: DescribedGroup,
    about: wire.streams_group_describe.DescribedGroup,
    missing: Collection[str],
) -> Iterator[str]:
    """Yield the problems of a streams group that an operator must fix. They are inferred here,
    because the broker reports them only to members, which soon exit without source topics."""
    if sources := group.source_topics.intersection(missing):
        yield f"missing source topics: {', '.join(sorted(sources))}"
    elif group.state == "NotReady" and missing:
        yield f"missing internal topics: {', '.join(sorted(missing))}"
    elif group.state == "NotReady":
        yield "numbers of partitions do not match: the application's log says of which topics"
    epochs = [each.topology_epoch for each in about.members]
    if old := [epoch for epoch in epochs if about.topology and epoch < about.topology.epoch]:
        yield f"{len(old)} of {len(about.members)} members have an old topology: restart them"


def _subtopology_row(part: wire.streams_group_describe.Subtopology) -> SubtopologyRow:
    return {
        "subtopology": part.subtopology_id,
        "source_topics": list(part.source_topics),
        "repartition_sources": [topic.name for topic in part.repartition_source_topics],
        "repartition_sinks": list(part.repartition_sink_topics),
        "changelogs": [topic.name for topic in part.state_changelog_topics],
    }


def _worker_row(member: DescribedMember, about: wire.streams_group_describe.Member) -> MemberRow:
    return _identity(member) | {
        "process": about.process_id,
        "epoch": about.member_epoch,
        "active": _by_subtopology(about.assignment.active_tasks),
        "standby": _by_subtopology(about.assignment.standby_tasks),
        "warmup": _by_subtopology(about.assignment.warmup_tasks),
    }


def _by_subtopology(
    tasks: Sequence[wire.streams_group_describe.TaskIds],
) -> Mapping[str, list[int]]:
    return {each.subtopology_id: sorted(each.partitions) for each in tasks}
