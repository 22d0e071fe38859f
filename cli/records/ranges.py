"""Finds the offsets that `quorate consume` reads: from an offset, between times, or the last N."""

import heapq
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import islice, repeat
from typing import NamedTuple

from cli.terminal.output import note
from partitions.clients.kafka import Client, TopicPartition
from partitions.clients.kafka.ranges import TimeRange
from partitions.clients.tools.admin.open_transactions import lacking_ends, read_ends
from partitions.clients.tools.admin.topic_partitions import TopicAndPartition
from partitions.clients.tools.reading.bounds import bounds_of
from partitions.protocol.records.unpacking import PartitionRecords

RESET_SETTINGS = ("auto.offset.reset", "topic.auto.offset.reset")
"""librdkafka's two names for where to go on without a valid offset."""
LAST_MAX = 1_000_000
CANDIDATES_MAX = 100_000
"""To find the N newest records for `consume --last N`, the last N of every partition are read.
Partitions are read in groups with at most this many such records in total, or singly if N is
larger."""

Ranges = dict[TopicPartition, range]
Reader = Callable[[Ranges], Iterable[PartitionRecords]]
Candidate = tuple[int, int, TopicPartition]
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
    def times(self) -> TimeRange:
        """Return the times of the selected records."""
        return TimeRange(self.since_ms, self.until_ms, self.lateness_ms)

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
    def names_offset(self) -> bool:
        """Return whether the user has named the first offset. Any other read begins later if its
        first records are deleted before it can fetch them."""
        return isinstance(self.offset, int) and self.offset >= 0


class ReadPlan(NamedTuple):
    """The offsets that a selection covers in each partition."""

    ranges: Ranges
    """Those that can be read now. Even if a range is empty, its start is the offset from which to
    consume new records."""
    unstable: Ranges
    """Those from an open transaction on, which may have final records."""
    ends: dict[TopicPartition, int]
    """The last stable offsets."""


async def ranges_of(
    client: Client, partitions: list[TopicPartition], wanted: RecordSelection, *, committed: bool
) -> ReadPlan:
    """Return the already written offsets that the selection `wanted` covers."""
    bounds = await bounds_of(client, partitions, wanted.times, committed=committed)
    ranges, unstable = {}, {}
    for partition, (first, end, high, timely) in bounds.items():
        if wanted.since_ms is not None:
            start = timely.start
        elif isinstance(wanted.offset, str):
            start = first if wanted.offset == "earliest" else end
        else:
            start = wanted.offset if wanted.offset >= 0 else max(first, end + wanted.offset)
        stop = min(high, timely.stop)
        ranges[partition] = range(start, min(end, stop) if first < end else 0)
        if wanted.offset != "latest" and (rest := range(max(start, end), stop)):
            unstable[partition] = rest
    if isinstance(wanted.offset, int):
        short = [each for each in partitions if wanted.offset > bounds[each].high]
        if short:
            which = f"partition{'s' * (len(short) > 1)} {_named(short, len(wanted.topics) > 1)}"
            note(f"quorate: {which} end{'s' * (len(short) == 1)} before offset {wanted.offset}")
    return ReadPlan(ranges, unstable, {each: own.end for each, own in bounds.items()})


async def released(
    client: Client,
    plan: ReadPlan,
    wanted: RecordSelection,
    patience_s: float,
    on_step: Callable[[], object],
) -> tuple[Ranges, dict[TopicAndPartition, int]]:
    """Wait for the open transactions that hold back final records of the selection.

    Return the further offsets that can be read then, and the ends of the partitions that still lack
    records.
    """
    if not plan.unstable:
        return {}, {}
    times = wanted.times.timestamps
    found = await read_ends(client, plan.ends, plan.unstable, patience_s, times, on_step)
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


def _named(partitions: Iterable[TopicAndPartition], with_topics: bool) -> str:
    """Format partitions for a message, as `topic:0, topic:1` or as numbers alone."""
    names = (f"{topic}:{n}" if with_topics else str(n) for topic, n in sorted(partitions))
    return ", ".join(names)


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
    tails: dict[TopicPartition, list[Candidate]] = {partition: [] for partition in ranges}
    width = count
    while ranges:
        found = {
            partition: deque[Candidate](maxlen=count - len(tails[partition]))
            for partition in ranges
        }
        for records in read({partition: offsets[-width:] for partition, offsets in ranges.items()}):
            partition = TopicPartition(records.topic, records.partition)
            found[partition] += zip(records.timestamps, records.offsets, repeat(partition))
        for partition, candidates in found.items():
            tails[partition] += reversed(candidates)
        ranges = {
            partition: offsets[:-width]
            for partition, offsets in ranges.items()
            if len(offsets) > width and len(tails[partition]) < count
        }
        width *= 4
    return iter(tails.values())


def by_time(source: Iterable[PartitionRecords]) -> list[PartitionRecords]:
    """Merge the partitions' records by timestamp, keeping the order within each partition."""
    partitions: dict[TopicAndPartition, list[PartitionRecords]] = {}
    for records in source:
        singles = [records.cut(row, row + 1) for row in range(len(records))]
        partitions.setdefault((records.topic, records.partition), []).extend(singles)
    in_order = [partitions[each] for each in sorted(partitions)]
    return list(heapq.merge(*in_order, key=lambda single: single.timestamps[0]))
