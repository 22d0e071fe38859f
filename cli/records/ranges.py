"""Finds the offsets that `quorate consume` reads: from an offset, between times, or the last N."""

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
from partitions.client.offsets import EARLIEST, LATEST
from partitions.client.read_ends import times_between
from partitions.tools.admin.connecting import run
from partitions.tools.admin.open_transactions import lacking_ends, read_ends
from partitions.tools.admin.topic_partitions import TopicAndPartition, positions
from partitions.tools.librdkafka import clients
from partitions.tools.librdkafka.messages import arrived, fetched_watermarks
from partitions.tools.notices import waiting
from partitions.tools.target import Target

if TYPE_CHECKING:
    from confluent_kafka import Consumer, Message

POLL_S = 0.2
REFRESH_S = 2.0
FETCH_AT_END_S = 5.0
"""The longest wait for the fetches that tell the high watermarks."""
LAST_MAX = 1_000_000
CANDIDATES_MAX = 100_000
"""To find the N newest records for `consume --last N`, the last N of every partition are read.
Partitions are read in groups with at most this many such records in total, or singly if N is
larger."""

Ranges = dict[TopicAndPartition, range]
Reader = Callable[[Ranges], Iterable["Message"]]
Candidate = tuple[int, int, TopicAndPartition]
"""A candidate for the newest records is a record's timestamp, offset and partition."""


class RecordSelection(NamedTuple):
    """The topics, partitions and range of records that the options of `quorate consume` select."""

    topics: tuple[str, ...]
    partitions: tuple[int, ...] = ()
    offset: str | int = "earliest"
    """Reading starts at `earliest`, at `latest`, at this offset, or if it is negative that far
    before the end."""
    since_ms: int | None = None
    until_ms: int | None = None
    last: int | None = None
    until_end: bool = False
    lateness_ms: int | None = None

    @property
    def stop_ms(self) -> int | None:
        """Return the timestamp at which reading a partition stops, or None to search to its end."""
        if self.until_ms is None or self.lateness_ms is None:
            return None
        return min(self.until_ms + self.lateness_ms, 2**63 - 1)

    @property
    def ends(self) -> bool:
        """Return whether `quorate consume` exits at or before the partitions' present end offsets,
        instead of waiting for new records."""
        return self.until_end or self.until_ms is not None or self.last is not None

    @property
    def counts_from_end(self) -> bool:
        """Return whether the first record to print depends on where the partitions end."""
        return self.last is not None or (isinstance(self.offset, int) and self.offset < 0)

    @property
    def follows_log_start(self) -> bool:
        """Return whether the read ends, and starts at offsets that the user has not named. Such a
        read may begin later if records were deleted after it has looked up those offsets."""
        names_offset = isinstance(self.offset, int) and self.offset >= 0
        return self.ends and not names_offset


def partition_of(message: Message) -> TopicAndPartition:
    """Return the topic and partition of a librdkafka record or event."""
    return message.topic() or "", message.partition() or 0


class ReadPlan(NamedTuple):
    """The offsets that a selection covers in each partition."""

    ranges: Ranges
    """Those that can be read now. Even if a range is empty, its start is the offset from which to
    consume new records."""
    unstable: Ranges
    """Those from an open transaction on, which may have final records."""
    ends: dict[TopicAndPartition, int]
    """The last stable offsets."""


def ranges_of(
    client: Consumer, partitions: list[TopicAndPartition], wanted: RecordSelection, target: Target
) -> ReadPlan:
    """Return the already written offsets that the selection `wanted` covers."""
    # Get the end offsets before looking up the times. In the other order, a record that arrives in
    # between would be found by neither, and be skipped.
    logs = _watermarks_of_all(client, partitions, target)
    ends = {partition: end for partition, (_, end) in logs.items()}
    highs = dict(ends)
    if wanted.ends and wanted.offset != "latest" and _reads_committed(target):
        highs = _high_watermarks(client, ends, target)
        # A high watermark that was asked for later may be ahead without any transaction.
        if behind := [partition for partition in ends if ends[partition] < highs[partition]]:
            ends |= listed_offsets(client, behind, LATEST, target)
    since, stops = (
        _at(time_ms, partitions, target) for time_ms in (wanted.since_ms, wanted.stop_ms)
    )
    ranges, unstable = {}, {}
    for partition, (low, _) in logs.items():
        end, high = ends[partition], max(ends[partition], highs[partition])
        if wanted.since_ms is not None:
            start = since.get(partition, high)
        elif isinstance(wanted.offset, str):
            start = low if wanted.offset == "earliest" else end
        else:
            start = wanted.offset if wanted.offset >= 0 else max(low, end + wanted.offset)
        stop = min(high, stops.get(partition, high))
        ranges[partition] = range(start, min(end, stop) if low < end else 0)
        if rest := range(max(start, end), stop):
            unstable[partition] = rest
    if isinstance(wanted.offset, int):
        short = [each for each in partitions if wanted.offset > max(ends[each], highs[each])]
        if short:
            which = f"partition{'s' * (len(short) > 1)} {named(short, len(wanted.topics) > 1)}"
            note(f"quorate: {which} end{'s' * (len(short) == 1)} before offset {wanted.offset}")
    return ReadPlan(ranges, unstable, ends)


def released(
    plan: ReadPlan, wanted: RecordSelection, target: Target, on_step: Callable[[], object]
) -> tuple[Ranges, dict[TopicAndPartition, int]]:
    """Wait for the open transactions that hold back final records of the selection.

    Return the further offsets that can be read then, and the ends of the partitions that still lack
    records.
    """
    if not plan.unstable:
        return {}, {}
    times = times_between(wanted.since_ms, wanted.until_ms)
    found = run(target, read_ends, plan.ends, plan.unstable, target.patience_s, times, on_step)
    further: Ranges = {
        partition: range(offsets.start, min(offsets.stop, end))
        for partition, end in found.ends.items()
        if (offsets := plan.unstable.get(partition)) and offsets.start < end
    }
    return further, lacking_ends(found)


def extended(plan: ReadPlan, further: Ranges, wanted: RecordSelection) -> Ranges:
    """Return the plan's ranges together with the `further` ones, for a selection that counts from
    the end."""
    ranges = dict(plan.ranges)
    for partition, offsets in further.items():
        whole = range(ranges[partition].start, offsets.stop)
        ranges[partition] = whole[wanted.offset :] if isinstance(wanted.offset, int) else whole
    return ranges


def _reads_committed(target: Target) -> bool:
    return dict(target.client_settings).get("isolation.level", "").lower() != "read_uncommitted"


def _high_watermarks(
    client: Consumer, ends: dict[TopicAndPartition, int], target: Target
) -> dict[TopicAndPartition, int]:
    """Fetch once at each partition's end, and return the high watermarks of the responses.

    librdkafka lists only last stable offsets for a reader of committed records, and a second
    consumer would cost connections, threads and a login. Our own client asks for those that the
    fetches leave unknown.
    """
    from confluent_kafka import KafkaException, TopicPartition

    unanswered = set(ends)
    deadline = time.monotonic() + min(target.timeout_s, FETCH_AT_END_S)
    client.assign([TopicPartition(*partition, end) for partition, end in ends.items()])
    with suppress(KafkaException):
        while unanswered and time.monotonic() < deadline:
            unanswered.difference_update(map(partition_of, arrived(client, len(ends))))
    high_watermarks = {partition: fetched_watermarks(client, partition)[1] for partition in ends}
    client.assign([])
    if unknown := [own.TopicPartition(*p) for p, high in high_watermarks.items() if high < 0]:
        found = run(target, positions, dict.fromkeys(unknown, LATEST)).required()
        high_watermarks.update(found.items())
    return high_watermarks


def named(partitions: Iterable[TopicAndPartition], with_topics: bool) -> str:
    """Format partitions for a message, as `topic:0, topic:1` or as numbers alone."""
    names = (f"{topic}:{n}" if with_topics else str(n) for topic, n in sorted(partitions))
    return ", ".join(names)


def _at(
    time_ms: int | None, partitions: list[TopicAndPartition], target: Target
) -> dict[TopicAndPartition, int]:
    """Return the first offset at or after `time_ms`, for each partition that has one."""
    if time_ms is None:
        return {}
    times = {own.TopicPartition(*partition): time_ms for partition in partitions}
    found = run(target, positions, times).required()
    return {partition: offset for partition, offset in found.items() if offset >= 0}


def last_records(ranges: Ranges, count: int, read: Reader) -> Ranges:
    """Narrow `ranges` to the `count` records with the newest timestamps.

    The records must be read to find them, because compaction and transactions leave gaps in
    offsets.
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
    """Return the last `count` records of each partition, the last one first."""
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
    """Merge the partitions' messages by timestamp, keeping the order within each partition."""
    partitions: dict[TopicAndPartition, list[Message]] = {}
    for message in messages:
        partitions.setdefault(partition_of(message), []).append(message)
    return list(heapq.merge(*partitions.values(), key=lambda message: message.timestamp()[1]))


def _watermarks_of_all(
    client: Consumer, partitions: list[TopicAndPartition], target: Target
) -> dict[TopicAndPartition, tuple[int, int]]:
    """Return the `watermarks` of partitions, with two requests to each leader.

    A partition that these leave open is asked for singly, which waits for a leader and names the
    cause.
    """
    found = {}
    if len(partitions) > 1:
        with waiting("asking for offsets: waiting for the leaders"):
            lows = listed_offsets(client, partitions, EARLIEST, target)
            highs = listed_offsets(client, partitions, LATEST, target) if lows else {}
            found = {each: (lows[each], highs[each]) for each in lows.keys() & highs.keys()}
    return {
        partition: found.get(partition) or watermarks(client, partition, target)
        for partition in partitions
    }


def listed_offsets(
    client: Consumer, partitions: list[TopicAndPartition], special_time: int, target: Target
) -> dict[TopicAndPartition, int]:
    """Return the EARLIEST or LATEST offsets of those partitions for which the request succeeds."""
    from confluent_kafka import KafkaException, TopicPartition

    asked = [TopicPartition(*partition, special_time) for partition in partitions]
    try:
        answers = client.offsets_for_times(asked, timeout=target.timeout_s / 2)
    except KafkaException:
        return {}
    return {(x.topic, x.partition): x.offset for x in answers if not x.error and x.offset >= 0}


def watermarks(client: Consumer, partition: TopicAndPartition, target: Target) -> tuple[int, int]:
    """Return a partition's first and next offset. Wait for a leader, which librdkafka would not
    do."""
    from confluent_kafka import KafkaError as Codes
    from confluent_kafka import KafkaException, TopicPartition

    topic_partition = TopicPartition(*partition)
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
                if error.args[0].code() not in between_leaders:
                    clients.fail(error.args[0], target, doing)
                if time.monotonic() > deadline:
                    clients.fail(error.args[0], target, f"{doing}, which has no leader")
            client.poll(POLL_S)  # nothing is assigned yet: this only returns errors
            # It answers from its metadata cache, which only this refreshes soon.
            with suppress(KafkaException):
                client.list_topics(topic_partition.topic, timeout=REFRESH_S)
