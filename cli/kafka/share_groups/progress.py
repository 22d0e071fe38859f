"""How far a share group is: its coordinator knows that."""

from __future__ import annotations

from typing import Any, NamedTuple

from cli.kafka import clients, configs
from cli.kafka.connection import refused
from cli.kafka.group_coordinator import ask_coordinator
from cli.kafka.share_groups.counting import RecordCounter
from cli.kafka.topic_partitions import Place, positions
from cli.shared_options import Target
from partitions import wire
from partitions.client_connection import Connection
from partitions.errors import ErrorCode

OFFSETS_VERSION = 1
"""The first one with the lag."""
UNKNOWN = -1


class Progress(NamedTuple):
    """Numbers of messages in one topic."""

    open: int
    """Those that are not done: they wait, or a member has locked them."""
    done: int
    """Accepted, rejected, or deleted by the topic's retention."""
    members: int


class ShareGroup(NamedTuple):
    """What the coordinator says."""

    about: Any
    """ShareGroupDescribe's group: its state and members."""
    starts: dict[Place, int]
    """The first record that is not done, of each partition that the group has read."""
    lags: dict[Place, int]
    """Offsets that are not done, of these partitions. One is missing if the coordinator has no
    replica of it."""


def ask(group: str, target: Target) -> ShareGroup:
    """CommandFailed without an answer. A group that does not exist has nothing."""
    doing = f"asking for the progress of group {group!r}"
    return ask_coordinator(group, target, doing, lambda broker: _ask(broker, group))


def _ask(connection: Connection, group: str) -> ShareGroup:
    key = wire.ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS
    types = wire.messages(key)
    wanted = types.DescribeShareGroupOffsetsRequestGroup(group_id=group, topics=None)
    question = types.DescribeShareGroupOffsetsRequest(groups=[wanted])
    (offsets,) = connection.call(key, OFFSETS_VERSION, question).groups
    if offsets.error_code:
        raise refused(offsets.error_code, offsets.error_message)
    parts = {
        (topic.topic_name, part.partition_index): part
        for topic in offsets.topics
        for part in topic.partitions
        if part.start_offset != UNKNOWN
    }
    return ShareGroup(
        _describe(connection, group),
        {place: part.start_offset for place, part in parts.items()},
        {place: part.lag for place, part in parts.items() if part.lag != UNKNOWN},
    )


def _describe(connection: Connection, group: str) -> Any:
    key = wire.ApiKey.SHARE_GROUP_DESCRIBE
    question = wire.messages(key).ShareGroupDescribeRequest(group_ids=[group])
    (found,) = connection.call(key, 1, question).groups
    if found.error_code not in (0, ErrorCode.GROUP_ID_NOT_FOUND):
        raise refused(found.error_code, found.error_message)
    return found


def progress(group: str, topic: str, target: Target) -> Progress:
    """See `RecordCounter` for how exact it is. CommandFailed if a broker that knows it does not
    answer."""
    metadata, known, bounds = _look(group, topic, target)
    rows = configs.describe(configs.Owner(configs.GROUP, group), target)
    settings = {row["name"]: row["value"] for row in rows}
    committed = settings.get("share.isolation.level") == "read_committed"
    counter = RecordCounter(metadata, target, committed=committed)
    starts = {
        place: min(end, max(first, known.starts.get(place, 0)))
        for place, (first, end) in bounds.items()
    }
    ahead = {place: counter.count(place, starts[place], end) for place, (_, end) in bounds.items()}
    left = sum(min(ahead[place], lag(known, place, *bounds[place])) for place in bounds)
    before = sum(
        first + counter.count(place, first, starts[place]) for place, (first, _) in bounds.items()
    )
    return Progress(left, before + sum(ahead.values()) - left, len(known.about.members))


def is_done(group: str, topic: str, target: Target) -> bool:
    """Has the group nothing left to read or to acknowledge? Raises like `progress`."""
    _, known, bounds = _look(group, topic, target)
    return all(
        first == end or not lag(known, at, first, end) for at, (first, end) in bounds.items()
    )


def _look(
    group: str, topic: str, target: Target
) -> tuple[Any, ShareGroup, dict[Place, tuple[int, int]]]:
    """The cluster's metadata, the group, and the first and end offset of each partition."""
    from confluent_kafka.admin import OffsetSpec

    client = clients.admin(target)
    metadata = clients.metadata(client, target)
    places = [(topic, number) for number in metadata.topics[topic].partitions]
    firsts = positions(client, dict.fromkeys(places, OffsetSpec.earliest()), target).required()
    known = ask(group, target)
    # Asked for last: what is sent meanwhile is open.
    ends = positions(client, dict.fromkeys(places, OffsetSpec.latest()), target).required()
    return metadata, known, {place: (firsts[place], ends[place]) for place in places}


def lag(known: ShareGroup, place: Place, first: int, end: int) -> int:
    """Offsets of a partition that are not done, as in Kafka. `first` and `end` are the partition's;
    a group that has read nothing begins with the first one."""
    left = max(0, end - max(first, known.starts.get(place, 0)))
    return known.lags.get(place, left)
