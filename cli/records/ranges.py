"""Which offsets `quorate consume` reads: from an offset, between two times, or the last records."""

from __future__ import annotations

import heapq
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from cli.terminal.output import note
from partitions import client as own
from partitions.tools.admin.connecting import run
from partitions.tools.admin.topic_partitions import TopicAndPartition, positions
from partitions.tools.librdkafka import clients
from partitions.tools.notices import waiting
from partitions.tools.target import Target

if TYPE_CHECKING:
    from confluent_kafka import Consumer, Message, TopicPartition

POLL_S = 0.2
REFRESH_S = 2.0
LAST_MAX = 1_000_000
CANDIDATES_MAX = 100_000
"""Records whose offsets are collected at a time, unless one partition has more."""

Ranges = dict[TopicAndPartition, range]
Reader = Callable[[Ranges], Iterable["Message"]]
Candidate = tuple[int, int, TopicAndPartition]
"""Timestamp, offset and partition of a record."""


class RecordSelection(NamedTuple):
    """The records that the options ask for."""

    topics: tuple[str, ...]
    partitions: tuple[int, ...] = ()
    offset: str | int = "earliest"
    """`earliest`, `latest`, an offset, or if negative the distance from the end."""
    since_ms: int | None = None
    until_ms: int | None = None
    last: int | None = None
    until_end: bool = False
    lateness_ms: int | None = None

    @property
    def stop_ms(self) -> int | None:
        """Reading a partition stops at its first record from this time on."""
        if self.until_ms is None or self.lateness_ms is None:
            return None
        return min(self.until_ms + self.lateness_ms, 2**63 - 1)

    @property
    def ends(self) -> bool:
        """Whether reading stops at the present end, or before."""
        return self.until_end or self.until_ms is not None or self.last is not None


def partition_of(message: Message) -> TopicAndPartition:
    """Topic and partition of a record or an event."""
    return message.topic() or "", message.partition() or 0


def ranges_of(
    client: Consumer, partitions: list[TopicAndPartition], wanted: RecordSelection, target: Target
) -> Ranges:
    """The offsets to read that the partitions have now. An empty range starts where to wait."""
    from confluent_kafka import TopicPartition

    # Before the times: a record that comes in between must not be missed.
    logs = {
        partition: watermarks(client, TopicPartition(*partition), target)
        for partition in partitions
    }
    since, stops = (
        _at(time_ms, partitions, target) for time_ms in (wanted.since_ms, wanted.stop_ms)
    )
    found = {}
    for partition, (low, high) in logs.items():
        if wanted.since_ms is not None:
            start = since.get(partition, high)
        elif isinstance(wanted.offset, str):
            start = low if wanted.offset == "earliest" else high
        else:
            start = wanted.offset if wanted.offset >= 0 else max(low, high + wanted.offset)
        found[partition] = range(start, min(high, stops.get(partition, high)) if low < high else 0)
    if isinstance(wanted.offset, int):
        short = [partition for partition in partitions if wanted.offset > logs[partition][1]]
        if short:
            which = f"partition{'s' * (len(short) > 1)} {named(short, len(wanted.topics) > 1)}"
            note(f"quorate: {which} end{'s' * (len(short) == 1)} before offset {wanted.offset}")
    return found


def named(partitions: Iterable[TopicAndPartition], with_topics: bool) -> str:
    """Partitions in a message."""
    names = (f"{topic}:{n}" if with_topics else str(n) for topic, n in sorted(partitions))
    return ", ".join(names)


def _at(
    time_ms: int | None, partitions: list[TopicAndPartition], target: Target
) -> dict[TopicAndPartition, int]:
    """The first offset at or after the time, for partitions that have one."""
    if time_ms is None:
        return {}
    times = {own.TopicPartition(*partition): time_ms for partition in partitions}
    found = run(target, positions, times).required()
    return {partition: offset for partition, offset in found.items() if offset >= 0}


def last_records(ranges: Ranges, count: int, read: Reader) -> Ranges:
    """The parts of `ranges` that hold the `count` newest records, by their timestamps.

    Offsets do not count records, because of compaction and transactions. So they are read.
    """
    partitions = [partition for partition, offsets in ranges.items() if offsets]
    step = max(1, CANDIDATES_MAX // count)
    newest: list[Candidate] = []
    for at in range(0, len(partitions), step):
        tails = _tails(
            {partition: ranges[partition] for partition in partitions[at : at + step]}, count, read
        )
        newest = list(islice(heapq.merge(newest, *tails, reverse=True), count))
    stops = {partition: offset + 1 for _, offset, partition in reversed(newest)}
    return {partition: range(offset, stops[partition]) for _, offset, partition in newest}


def _tails(ranges: Ranges, count: int, read: Reader) -> Iterator[list[Candidate]]:
    """The last `count` records of each partition, backwards."""
    tails: dict[TopicAndPartition, list[Candidate]] = {partition: [] for partition in ranges}
    width = count
    while ranges:
        found = {
            partition: deque[Candidate](maxlen=count - len(tails[partition]))
            for partition in ranges
        }
        for message in read({partition: offsets[-width:] for partition, offsets in ranges.items()}):
            partition = partition_of(message)
            found[partition].append((message.timestamp()[1], message.offset() or 0, partition))
        for partition, candidates in found.items():
            tails[partition] += reversed(candidates)
        ranges = {
            partition: offsets[:-width]
            for partition, offsets in ranges.items()
            if len(offsets) > width and len(tails[partition]) < count
        }
        width *= 4
    return iter(tails.values())


def by_time(messages: Iterable[Message]) -> list[Message]:
    """The partitions merged by timestamps; each keeps its own order."""
    partitions: dict[TopicAndPartition, list[Message]] = {}
    for message in messages:
        partitions.setdefault(partition_of(message), []).append(message)
    return list(heapq.merge(*partitions.values(), key=lambda message: message.timestamp()[1]))


def watermarks(
    client: Consumer, topic_partition: TopicPartition, target: Target
) -> tuple[int, int]:
    """First and next offset. Waits for a leader, which librdkafka does not do here by itself."""
    from confluent_kafka import KafkaError as Codes
    from confluent_kafka import KafkaException

    # librdkafka maps LEADER_NOT_AVAILABLE to the first; that the partition exists was checked
    # before.
    between_leaders = (Codes._UNKNOWN_PARTITION, Codes.NOT_LEADER_FOR_PARTITION)
    deadline = time.monotonic() + target.timeout_s
    doing = f"asking for the end of {topic_partition.topic} partition {topic_partition.partition}"
    with waiting(f"{doing}: waiting for its leader"):
        while True:
            try:
                return client.get_watermark_offsets(topic_partition, timeout=target.timeout_s)
            except KafkaException as error:
                if error.args[0].code() not in between_leaders or time.monotonic() > deadline:
                    clients.fail(error.args[0], target, doing)
            client.poll(POLL_S)  # nothing is assigned yet: this only returns errors
            # It answers from its metadata cache, which only this refreshes soon.
            with suppress(KafkaException):
                client.list_topics(topic_partition.topic, timeout=REFRESH_S)
