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
from partitions.tools.admin.topic_partitions import Place, positions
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

Ranges = dict[Place, range]
Reader = Callable[[Ranges], Iterable["Message"]]
Candidate = tuple[int, int, Place]
"""Timestamp, offset and partition of a record."""


class Selection(NamedTuple):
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


def place_of(message: Message) -> Place:
    """Topic and partition of a record or an event."""
    return message.topic() or "", message.partition() or 0


def ranges_of(client: Consumer, places: list[Place], wanted: Selection, target: Target) -> Ranges:
    """The offsets to read that the partitions have now. An empty range starts where to wait."""
    from confluent_kafka import TopicPartition

    # Before the times: a record that comes in between must not be missed.
    logs = {place: watermarks(client, TopicPartition(*place), target) for place in places}
    since, stops = (_at(time_ms, places, target) for time_ms in (wanted.since_ms, wanted.stop_ms))
    found = {}
    for place, (low, high) in logs.items():
        if wanted.since_ms is not None:
            start = since.get(place, high)
        elif isinstance(wanted.offset, str):
            start = low if wanted.offset == "earliest" else high
        else:
            start = wanted.offset if wanted.offset >= 0 else max(low, high + wanted.offset)
        found[place] = range(start, min(high, stops.get(place, high)) if low < high else 0)
    if isinstance(wanted.offset, int):
        short = [place for place in places if wanted.offset > logs[place][1]]
        if short:
            which = f"partition{'s' * (len(short) > 1)} {named(short, len(wanted.topics) > 1)}"
            note(f"quorate: {which} end{'s' * (len(short) == 1)} before offset {wanted.offset}")
    return found


def named(places: Iterable[Place], with_topics: bool) -> str:
    """Partitions in a message."""
    names = (f"{topic}:{n}" if with_topics else str(n) for topic, n in sorted(places))
    return ", ".join(names)


def _at(time_ms: int | None, places: list[Place], target: Target) -> dict[Place, int]:
    """The first offset at or after the time, for partitions that have one."""
    if time_ms is None:
        return {}
    times = {own.TopicPartition(*place): time_ms for place in places}
    found = run(target, positions, times).required()
    return {place: offset for place, offset in found.items() if offset >= 0}


def last_records(ranges: Ranges, count: int, read: Reader) -> Ranges:
    """The parts of `ranges` that hold the `count` newest records, by their timestamps.

    Offsets do not count records, because of compaction and transactions. So they are read.
    """
    places = [place for place, offsets in ranges.items() if offsets]
    step = max(1, CANDIDATES_MAX // count)
    newest: list[Candidate] = []
    for at in range(0, len(places), step):
        tails = _tails({place: ranges[place] for place in places[at : at + step]}, count, read)
        newest = list(islice(heapq.merge(newest, *tails, reverse=True), count))
    stops = {place: offset + 1 for _, offset, place in reversed(newest)}
    return {place: range(offset, stops[place]) for _, offset, place in newest}


def _tails(ranges: Ranges, count: int, read: Reader) -> Iterator[list[Candidate]]:
    """The last `count` records of each partition, backwards."""
    tails: dict[Place, list[Candidate]] = {place: [] for place in ranges}
    width = count
    while ranges:
        found = {place: deque[Candidate](maxlen=count - len(tails[place])) for place in ranges}
        for message in read({place: offsets[-width:] for place, offsets in ranges.items()}):
            place = place_of(message)
            found[place].append((message.timestamp()[1], message.offset() or 0, place))
        for place, candidates in found.items():
            tails[place] += reversed(candidates)
        ranges = {
            place: offsets[:-width]
            for place, offsets in ranges.items()
            if len(offsets) > width and len(tails[place]) < count
        }
        width *= 4
    return iter(tails.values())


def by_time(messages: Iterable[Message]) -> list[Message]:
    """The partitions merged by timestamps; each keeps its own order."""
    partitions: dict[Place, list[Message]] = {}
    for message in messages:
        partitions.setdefault(place_of(message), []).append(message)
    return list(heapq.merge(*partitions.values(), key=lambda message: message.timestamp()[1]))


def watermarks(client: Consumer, place: TopicPartition, target: Target) -> tuple[int, int]:
    """First and next offset. Waits for a leader, which librdkafka does not do here by itself."""
    from confluent_kafka import KafkaError as Codes
    from confluent_kafka import KafkaException

    # librdkafka maps LEADER_NOT_AVAILABLE to the first; that the partition exists was checked
    # before.
    between_leaders = (Codes._UNKNOWN_PARTITION, Codes.NOT_LEADER_FOR_PARTITION)
    deadline = time.monotonic() + target.timeout_s
    doing = f"asking for the end of {place.topic} partition {place.partition}"
    with waiting(f"{doing}: waiting for its leader"):
        while True:
            try:
                return client.get_watermark_offsets(place, timeout=target.timeout_s)
            except KafkaException as error:
                if error.args[0].code() not in between_leaders or time.monotonic() > deadline:
                    clients.fail(error.args[0], target, doing)
            client.poll(POLL_S)  # nothing is assigned yet: this only returns errors
            # It answers from its metadata cache, which only this refreshes soon.
            with suppress(KafkaException):
                client.list_topics(place.topic, timeout=REFRESH_S)
