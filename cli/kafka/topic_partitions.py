"""Partitions in arguments (`topic[:partition,...]`), and their first and end offsets."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from cli.exits import CommandFailed, ExitCode
from cli.kafka import clients
from cli.shared_options import Target

if TYPE_CHECKING:
    from confluent_kafka.admin import AdminClient, ClusterMetadata, OffsetSpec

Place = tuple[str, int]
"""Topic and partition."""


class PartitionSelection(NamedTuple):
    """Partitions of one topic that were given as an argument."""

    topic: str
    partitions: tuple[int, ...]
    """If it is empty, all partitions of the topic are meant."""


class PartitionSelectionType(click.ParamType[PartitionSelection]):
    """`topic` or `topic:0,1,2`."""

    name = "topic[:partition,...]"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> PartitionSelection:
        """Parse, or fail with the part that is wrong. Names of topics hold no colon."""
        if isinstance(value, PartitionSelection):
            return value
        topic, colon, numbers = str(value).partition(":")
        parts = numbers.split(",") if colon else []
        if not topic or not all(part.isdecimal() and int(part) < 2**31 for part in parts):
            self.fail(f"{value!r} is not topic or topic:0,1,2", param, ctx)
        return PartitionSelection(topic, tuple(sorted({int(part) for part in parts})))


def existing(client: Any, wanted: Iterable[PartitionSelection], target: Target) -> list[Place]:
    """All given partitions; CommandFailed for a topic or a partition that does not exist."""
    return existing_in(clients.metadata(client, target), wanted)


def existing_in(cluster: ClusterMetadata, wanted: Iterable[PartitionSelection]) -> list[Place]:
    """The same, from metadata that is at hand."""
    found = cluster.topics
    places: set[Place] = set()
    for topic, partitions in wanted:
        if topic not in found:
            raise CommandFailed(f"no such topic: {topic}; `quorate topic list` lists the topics")
        there = found[topic].partitions
        for number in partitions:
            if number not in there:
                raise clients.no_partition(topic, number, len(there))
        places.update((topic, number) for number in partitions or there)
    return sorted(places)


NO_SUCH_TIME = -1
"""The offset for a time after the last record. librdkafka's own -1001 is below it."""


class Positions(NamedTuple):
    """Offsets of partitions, and errors of those that have none."""

    offsets: dict[Place, int]
    gone: set[Place]
    """Partitions that do not exist (any more)."""
    failures: dict[Place, CommandFailed]

    def required(self) -> dict[Place, int]:
        """The offsets of all partitions; raises the first failure."""
        for place in self.gone:
            raise CommandFailed(f"{place[0]} has no partition {place[1]} any more")
        for failure in self.failures.values():
            raise failure
        return self.offsets


def positions(client: AdminClient, specs: Mapping[Place, OffsetSpec], target: Target) -> Positions:
    """Request the offsets of all partitions from their leaders, in one call."""
    from confluent_kafka import KafkaError, KafkaException, TopicPartition

    found = Positions({}, set(), {})
    if not specs:
        return found
    question = {TopicPartition(*place): spec for place, spec in specs.items()}
    answers = client.list_offsets(question, request_timeout=target.timeout_s)
    for each, future in answers.items():
        place = (each.topic, each.partition)
        try:
            doing = f"asking for offsets of {place[0]} {place[1]}"
            takes = "the leaders of all these partitions"
            offset = clients.result_of(future, target, doing, changes=False, takes=takes).offset
            if offset < NO_SUCH_TIME:
                raise _not_asked(place, target)
            found.offsets[place] = offset
        except CommandFailed as failure:
            cause = failure.__cause__ or failure.__context__
            code = cause.args[0].code() if isinstance(cause, KafkaException) else None
            if code == KafkaError.UNKNOWN_TOPIC_OR_PART:
                found.gone.add(place)
            else:
                found.failures[place] = failure
    return found


def _not_asked(place: Place, target: Target) -> CommandFailed:
    """The error for partitions for which librdkafka returns neither an offset nor an error."""
    return CommandFailed(
        f"{place[0]} {place[1]}: its leader does not respond ({target.servers}); see "
        "`quorate cluster status`",
        ExitCode.TIMED_OUT,
    )
