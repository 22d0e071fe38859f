"""Lists and describes consumer, share and streams groups, and resets their offsets.

The commands, the console and the debug bundle share these operations.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from metadata.input.text import hint
from partitions import wire
from partitions.client import (
    NO_RETRY,
    Client,
    ClientError,
    TopicPartition,
    by_topic,
)
from partitions.client.groups import descriptions, resets
from partitions.client.groups.descriptions import (
    DescribedGroup,
    DescribedMember,
    GroupProtocol,
    ListedGroupSummary,
    sources_of,
)
from partitions.client.groups.progress import (
    GroupProgress,
    PartitionProgress,
    positions,
    progress,
    progress_of_all,
)
from partitions.client.groups.resets import Goal, Move
from partitions.errors import ErrorCode
from partitions.tools.admin.connecting import doing, failure, silent, told
from partitions.tools.admin.error_codes import code_name, type_of
from partitions.tools.admin.group_rows import (
    GroupDescription,
    MemberRow,
    OffsetRow,
    ProgressRow,
    ResetRow,
    StreamsGroupDescription,
    SubtopologyRow,
)
from partitions.tools.admin.group_stalls import stalls
from partitions.tools.admin.share_counts import LOCKED, REDELIVERED, ShareCounts
from partitions.tools.admin.topic_partitions import PartitionSelection, existing, offsets_failure
from partitions.tools.errors import Failed, NotFound, TimedOut, common_type

Plan = Goal | Mapping[TopicPartition, Goal]
"""Where to reset a group's offsets to: one goal for all partitions, or one for each."""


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
) -> dict[str, int | Failed | None]:
    """Return the total lag of each listed group. The value is a failure if the lag could not be
    determined, and None if the group has no partition with a known lag.

    This turns the client's retries off, so that a missing leader does not hold up the list.
    """
    client.retry = NO_RETRY
    kinds = {
        each.group: GroupProtocol.SHARE
        if each.type == GroupProtocol.SHARE
        else GroupProtocol.CLASSIC
        for each in listed
    }
    found: dict[str, int | Failed | None] = {}
    described = await descriptions.describe_listed(client, listed)
    for name, own in (await progress_of_all(client, kinds, described)).items():
        if isinstance(own, ClientError):
            found[name] = failure(own)
        elif own.failures:
            found[name] = offsets_failure(*next(iter(own.failures.items())))
        else:
            found[name] = own.lag
    return found


async def describe(client: Client, name: str, *, with_locks: bool = True) -> GroupDescription:
    """Describe a group of any type, with its members and offsets. Raises NoSuchGroup.

    With `with_locks`, the records that a share group's members have acquired are counted too. That
    takes blocking HTTP requests for the brokers' metrics.
    """
    with doing(f"describing group {name!r}", COORDINATOR, down=TimedOut):
        group = await descriptions.describe(client, name)
        if group is None:
            raise NoSuchGroup(f"no such group: {name}", "`quorate group list` lists the groups")
        if group.streams is not None:
            return await _of_streams(client, name, group, group.streams)
        found = await progress(client, group)
        offsets = _offset_rows(group, found)
        if group.kind is GroupProtocol.SHARE:
            offsets = await _share_rows(client, group, found, with_locks)
        return {
            "group": name,
            "type": group.kind.value,
            "state": group.state,
            "assignor": group.assignor or None,
            "coordinator": group.coordinator,
            **_progress(found, offsets),
            **await stalls(client, name, found),
            "members": [_member_row(member) for member in group.members],
        }


def _progress(found: GroupProgress, offsets: list[OffsetRow]) -> ProgressRow:
    failures = [offsets_failure(*each) for each in found.failures.items()]
    return {
        "lag": found.lag,
        "offsets": offsets,
        "hidden_partitions": found.hidden,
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
    }


def _identity(member: DescribedMember) -> MemberRow:
    return {
        "member": member.id,
        "instance_id": member.instance_id or None,
        "client_id": member.client_id,
        "host": member.host,
    }


def _member_row(member: DescribedMember) -> MemberRow:
    assignment = by_topic(sorted(member.assignment))
    return _identity(member) | {"partitions": len(member.assignment), "assignment": assignment}


# --- share groups


async def _share_rows(
    client: Client, group: DescribedGroup, found: GroupProgress, with_locks: bool
) -> list[OffsetRow]:
    asks = with_locks and group.members
    counts = await ShareCounts(client).of(group.name, found.partitions) if asks else {}
    return [
        {
            **_offset_row(partition, each),
            "locked": counts.get(partition, {}).get(LOCKED, None if group.members else 0),
            "redelivered": counts.get(partition, {}).get(REDELIVERED),
        }
        for partition, each in found.partitions.items()
    ]


# --- streams groups


async def _of_streams(
    client: Client,
    name: str,
    group: DescribedGroup,
    about: wire.streams_group_describe.DescribedGroup,
) -> StreamsGroupDescription:
    """Describe a streams group, whose members have tasks instead of partitions."""
    sources = {topic for part in group.subtopologies for topic in sources_of(part)}
    changelogs = {t.name for part in group.subtopologies for t in part.state_changelog_topics}
    topics = (await client.metadata(sorted(sources | changelogs))).topics
    sizes = {topic.name: len(topic.partitions) for topic in topics}
    hidden = {x.name for x in topics if x.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED}
    missing = {name for name in sources | changelogs if not sizes.get(name) and name not in hidden}
    read = [TopicPartition(topic, n) for topic in sources for n in range(sizes.get(topic, 0))]
    found = await progress(client, group, read)
    return {
        "group": name,
        "type": group.kind.value,
        "state": group.state,
        "problem": "; ".join(_problems(group, about, missing)) or None,
        "epoch": about.group_epoch,
        "assignment_epoch": about.assignment_epoch,
        "topology_epoch": None if about.topology is None else about.topology.epoch,
        "coordinator": group.coordinator,
        **_progress(found, _offset_rows(group, found)),
        **await stalls(client, name, found),
        "members": list(map(_worker_row, group.members, about.members)),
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


# --- resetting offsets


async def reset(
    client: Client,
    name: str,
    wanted: Sequence[PartitionSelection],
    plan: Plan,
    execute: bool,
    *,
    whole_topics: bool = False,
) -> list[ResetRow]:
    """Reset a group's offsets, or without `execute` only plan that. Return a row for each
    partition.

    Without `wanted`, the partitions with committed offsets are reset, as in Kafka's tool.
    `whole_topics` adds the other partitions of those topics, except for a shift, which needs a
    committed offset.
    """
    group = await descriptions.describe(client, name)
    if group is not None and group.state != "Empty":
        raise _active(group)
    kind = GroupProtocol.CLASSIC if group is None else group.kind
    current = {at: each.offset for at, each in (await positions(client, name, kind)).items()}
    if isinstance(plan, Goal):
        chosen = await existing(client, wanted) if wanted else _all_topics(name, group, current)
        if whole_topics and not wanted and plan.kind != "shift":
            names = sorted({each.topic for each in chosen})
            chosen = await existing(client, [PartitionSelection(each, ()) for each in names])
        plan = dict.fromkeys(chosen, plan)
    else:
        await existing(client, [PartitionSelection(topic, (number,)) for topic, number in plan])
    planned = await resets.plan(client, plan, current)
    moves = {at: _required(at, planned[at]) for at in sorted(planned)}
    offsets = {at: move.new for at, move in moves.items()}
    codes = await resets.set_offsets(client, name, kind, offsets) if execute else {}
    errors = {
        at: code_name(code) if kind is GroupProtocol.SHARE else told(ClientError.of(code))
        for at, code in codes.items()
        if code
    }
    kinds = {at: type_of(code).kind for at, code in codes.items() if code}
    return [
        {
            "topic": at.topic,
            "partition": at.partition,
            "old": move.old,
            "new": move.new,
            "remark": move.remark,
            "error": errors.get(at),
            "error_kind": kinds.get(at),
            "new_group": group is None and not current,
            "group": name,
        }
        for at, move in moves.items()
    ]


def _active(group: DescribedGroup) -> Failed:
    count = len(group.members)
    members = f", with {count} member{'s' if count != 1 else ''}" if count else ""
    users = (
        "the instances of the application"
        if group.kind is GroupProtocol.STREAMS
        else "its consumers"
    )
    return Failed(
        f"group {group.name!r} is {group.state}{members}: its offsets can be reset only while it "
        f"has no members. Stop {users} first",
        f"{hint('quorate group describe', group.name, options='--members')} shows them",
    )


def _all_topics(
    name: str, group: DescribedGroup | None, current: Mapping[TopicPartition, int]
) -> list[TopicPartition]:
    """Choose the partitions for an offset reset that names no topic: those in which the group has
    committed offsets.

    For a streams group, only its input topics count. The records in its repartition topics were
    derived from the input at the old offsets.
    """
    sources = (
        group.source_topics if group is not None and group.kind is GroupProtocol.STREAMS else None
    )
    found = [each for each in current if sources is None or each.topic in sources]
    if not found:
        raise NotFound(
            f"group {name!r} has committed nothing in the topics that you may describe",
            "name a topic with --topic, or see `quorate group list`",
        )
    return found


def _required(at: TopicPartition, move: Move | ClientError | None) -> Move:
    if move is None:
        raise Failed(
            f"{at.topic} {at.partition}: there is no committed offset to shift",
            "leave the partition out, or use --to-offset",
        )
    if isinstance(move, Move):
        return move
    if move.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        raise NotFound(f"{at.topic} no longer has partition {at.partition}")
    raise offsets_failure(at, move)
