"""Resolves arguments of the form `topic[:partition,...]`, and requests partitions' offsets."""

from collections.abc import Container, Iterable, Mapping, Sequence
from difflib import get_close_matches
from typing import NamedTuple

from metadata.input.text import hint
from partitions.clients.kafka import Client, ClientError, TopicPartition
from partitions.clients.kafka.offsets import list_offsets
from partitions.clients.tools.admin.connecting import failure
from partitions.clients.tools.errors import (
    BadReference,
    ClusterUnavailable,
    Denied,
    Failed,
    NotFound,
    TimedOut,
)
from partitions.clients.tools.notices import waiting
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.time_slices import slices

TopicAndPartition = tuple[str, int]
"""A partition is identified by its topic's name and its number."""
SIMILAR = 0.75
"""A topic whose name is at least this similar (0 to 1) to a missing one is suggested instead."""
NAMES_AT_ONCE = 500
EXPLAINED_MAX = 5
"""If the user names topics that do not exist, a similar name is suggested for at most this many of
them, since each has to be compared with all topics."""


class PartitionSelection(NamedTuple):
    """Partitions of one topic that were given as an argument."""

    topic: str
    partitions: tuple[int, ...]
    """Those that the user has named; empty for all."""


async def existing(client: Client, wanted: Sequence[PartitionSelection]) -> list[TopicPartition]:
    """List the partitions that the `topic[:partition,...]` arguments in `wanted` stand for. Fail if
    a topic or a partition does not exist."""
    names = dict.fromkeys(each.topic for each in wanted)
    topics = (await client.metadata(names)).topics
    counts = {each.name or "": len(each.partitions) for each in topics if each.partitions}
    await require_listed(client, names, counts)
    return existing_in(counts, wanted)


def existing_in(
    counts: Mapping[str, int], wanted: Iterable[PartitionSelection]
) -> list[TopicPartition]:
    """List the partitions that the `topic[:partition,...]` arguments in `wanted` stand for, given
    each topic's partition count. Fail if a partition does not exist."""
    found: set[TopicPartition] = set()
    for topic, partitions in wanted:
        for number in partitions:
            if number >= counts[topic]:
                raise no_partition(topic, number, counts[topic])
        found.update(TopicPartition(topic, each) for each in partitions or range(counts[topic]))
    return sorted(found)


async def require_listed(client: Client, names: Iterable[str], listed: Container[str]) -> None:
    """Fail, with the reason, if any of the topics in `names` is missing from `listed`."""
    if unlisted := [name for name in dict.fromkeys(names) if name not in listed]:
        raise await why_unlisted(client, *unlisted)


async def why_unlisted(client: Client, *names: str) -> Failed:
    """Return the failure that explains why topics are missing from the cluster's list.

    Brokers list only the topics that the user may describe. A request by name shows whether the
    permission or the topic is missing.
    """
    topics = (await client.metadata(names)).topics
    if denied := _denied(topics):
        return _not_described(denied)
    new = {x.name for x in topics if x.partitions or x.error_code == ErrorCode.LEADER_NOT_AVAILABLE}
    if missing := [name for name in names if name not in new]:
        return no_topic(
            *missing, advice=(await advice_for(client, missing[:1])).get(missing[0], "")
        )
    return ClusterUnavailable(f"topic {names[0]} is just being created", "try again")


async def hidden(client: Client, names: Iterable[str]) -> list[str]:
    """Return those of the named topics that the user may not describe, existing or not."""
    found = []
    for some in slices(sorted(names), NAMES_AT_ONCE):
        found += _denied((await client.metadata(some)).topics)
    return found


async def require_not_hidden(client: Client, names: Iterable[str]) -> None:
    """Raise Denied unless the user may know whether these topics exist."""
    if denied := await hidden(client, names):
        raise _not_described(denied)


def _denied(topics: Iterable[wire.metadata.MetadataResponseTopic]) -> list[str]:
    return [x.name or "" for x in topics if x.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED]


def _not_described(names: Sequence[str]) -> Denied:
    return Denied(
        f"you may not describe the topic {', '.join(names)}, nor know whether it exists "
        "[TOPIC_AUTHORIZATION_FAILED]",
        "that takes the permission DESCRIBE on it",
    )


def no_topic(*names: str, advice: str = "") -> NotFound:
    """Build the error for topics that a broker has reported as nonexistent."""
    advice = advice or "`quorate topic list` lists the topics"
    return NotFound(f"no such topic: {', '.join(names)}", advice)


async def advice_for(client: Client, names: Sequence[str]) -> dict[str, str]:
    """Suggest what the user may have meant by each of the first few missing topic names."""
    try:
        listed = [each.name or "" for each in (await client.metadata()).topics]
    except ClientError:
        return {}  # The failure that is being explained matters more.
    return {
        name: what_was_meant(name, listed) for name in names[:EXPLAINED_MAX] if name not in listed
    }


def what_was_meant(name: str, listed: Iterable[str]) -> str:
    """Suggest a topic with a similar name, or explain that a name is not a pattern. Return "" if
    neither applies."""
    if _is_pattern(name):
        listing = hint("quorate topic list", name)
        return f"wildcards are not expanded here: {listing} shows the topics that match"
    by_folded = {each.casefold(): each for each in listed}
    near = get_close_matches(name.casefold(), by_folded, n=1, cutoff=SIMILAR)
    return f"did you mean {by_folded[near[0]]}?" if near else ""


def creation_advice(command: str, name: str, listed: Iterable[str]) -> str:
    """Advise to create a missing topic with this command, unless the name looks like a mistake."""
    meant, create = what_was_meant(name, listed), f"create it with {hint(command, name)}"
    return f"{meant} If not, {create}" if meant and not _is_pattern(name) else meant or create


def _is_pattern(name: str) -> bool:
    return not set(name).isdisjoint("*?[")


def no_partition(topic: str, partition: int, count: int) -> Failed:
    """Build the error for a partition number that the topic does not have."""
    return BadReference(f"topic {topic} has no partition {partition}; it has {count}")


class Positions(NamedTuple):
    """The offsets that leaders have returned for some partitions, and the failures of the
    others."""

    offsets: dict[TopicPartition, int]
    gone: set[TopicPartition]
    """Requested partitions that do not exist, or no longer do."""
    failures: dict[TopicPartition, Failed]

    def required(self) -> dict[TopicPartition, int]:
        """Return the offset that each requested partition's leader has reported. If a partition no
        longer exists or its request has failed, raise that failure instead."""
        for partition in self.gone:
            raise NotFound(f"{partition[0]} no longer has partition {partition[1]}")
        for failed in self.failures.values():
            raise failed
        return self.offsets


async def positions(
    client: Client, times: Mapping[TopicPartition, int], *, committed: bool = False
) -> Positions:
    """Request each partition's offset at a timestamp, `EARLIEST` or `LATEST`, from all leaders in
    parallel. With `committed`, `LATEST` is the last stable offset."""
    found = Positions({}, set(), {})
    with waiting("asking for offsets: waiting for the leaders of all these partitions"):
        answers = await list_offsets(client, times, committed=committed)
    for partition, answer in answers.items():
        if not isinstance(answer, ClientError):
            found.offsets[partition] = answer.offset
        elif answer.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            found.gone.add(partition)
        else:
            found.failures[partition] = offsets_failure(partition, answer)
    return found


def offsets_failure(
    partition: TopicPartition, error: ClientError, doing: str = "asking for offsets of"
) -> Failed:
    """Build the error for a failed request about a partition's offsets. A missing leader is
    reported as ClusterUnavailable rather than as a timeout, since the cluster did respond."""
    text = f"{doing} {partition.topic} {partition.partition}"
    failed = failure(error, text, down=TimedOut)
    has_no_leader = error.code is ErrorCode.LEADER_NOT_AVAILABLE
    return ClusterUnavailable(failed.reason, failed.advice) if has_no_leader else failed
