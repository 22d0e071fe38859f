"""Decides which of a topic's records belong to a table. The offset ranges are fixed once, so that
sampling and every later read of the table see the same records."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Final

import numpy as np

from partitions.clients.kafka import Client, TopicPartition
from partitions.clients.kafka.offsets import LATEST
from partitions.clients.kafka.ranges import TimeRange
from partitions.clients.kafka.reader import LostOffsets
from partitions.clients.tools.admin.connecting import run
from partitions.clients.tools.admin.open_transactions import lacking_ends, read_ends
from partitions.clients.tools.admin.topic_partitions import (
    PartitionSelection,
    TopicAndPartition,
    existing,
    positions,
)
from partitions.clients.tools.errors import Denied, Failed
from partitions.clients.tools.reading.bounds import bounds_of, offsets_at
from partitions.clients.tools.reading.records import note_later_start
from partitions.clients.tools.tables.fetching import DeletedRange, RecordColumns, fetch
from partitions.clients.tools.tables.latest import LatestValueFilter
from partitions.clients.tools.tables.options import Offsets, TableOptions
from partitions.clients.tools.target import Target
from partitions.protocol.records.unpacking import ALL_FIELDS, NeededFields

_ROUNDS_MAX: Final = 5
"""When only each key's latest value is read, a gap in the offsets may mean that compaction has
replaced a value by a newer one, so reading continues past the end offsets that were fixed at first.

That is repeated at most this many times, because transactions leave gaps too.
"""


class TopicSnapshot:
    """Fixes the offset range of committed records to read in each partition of a topic, as of one
    moment and within the offsets and times that the user has asked for."""

    def __init__(
        self,
        target: Target,
        topic: str,
        options: TableOptions,
        on_poll: Callable[[int], None],
        needed: NeededFields = ALL_FIELDS,
    ) -> None:
        self._times = TimeRange(options.since_ms, options.until_ms, options.lateness_ms)
        self._needed = needed._replace(timestamps=needed.timestamps or self._times.is_bounded)
        if options.latest:
            self._needed = ALL_FIELDS
        self._begun: set[int] = set()
        """The partitions whose first offset is fixed, because the user has named it, or because a
        record was fetched."""
        self._target, self._topic, self._options, self._on_poll = target, topic, options, on_poll
        self._whole: dict[int, range] = {}
        self._without_late: dict[int, range] = {}
        self.ranges: dict[int, range] = {}
        self.held_back: dict[TopicAndPartition, int] = {}
        """The ends of the ranges that lack final records, because a transaction is open."""
        self._topic_id = run(target, self._find_ranges)

    async def _find_ranges(self, client: Client) -> bytes:
        options = self._options
        partitions = await existing(client, [PartitionSelection(self._topic, options.partitions)])
        for bound in (options.start_offset, options.end_offset):
            if isinstance(bound, Mapping):
                await existing(client, [PartitionSelection(self._topic, tuple(bound))])
        topic_id = await client.topic_id(self._topic)
        bounds = await bounds_of(client, partitions, self._times, committed=True)
        wanted = {}
        for each, (first, _, _, timely) in bounds.items():
            given = _bound(options.start_offset, each.partition, -1)
            if given >= 0:
                self._begun.add(each.partition)
            stop = min(timely.stop, _bound(options.end_offset, each.partition, timely.stop))
            wanted[each] = range(max(timely.start, first if given < 0 else given), stop)
        settled = await read_ends(
            client,
            {each: own.end for each, own in bounds.items()},
            {each: range(x.start, min(x.stop, bounds[each].high)) for each, x in wanted.items()},
            self._target.patience_s,
            self._times.timestamps,
            lambda: self._on_poll(0),
        )
        self.held_back = lacking_ends(settled)
        until = await offsets_at(client, partitions, options.until_ms)
        for each, end in settled.ends.items():
            start, stop = wanted[each].start, min(end, wanted[each].stop)
            self.ranges[each.partition] = range(start, stop)
            self._without_late[each.partition] = range(start, min(stop, until.get(each, stop)))
            self._whole[each.partition] = range(bounds[each].first, end)
        return topic_id

    @property
    def is_sample_whole(self) -> bool:
        """Return whether column types are inferred from all records in this snapshot, rather than
        from only some."""
        size = self._options.sample
        return not size or sum(map(len, self.ranges.values())) <= size

    def sample(self, is_enough: Callable[[], bool]) -> Iterator[RecordColumns]:
        """Yield the sample of records from which the table's column types are inferred: batches
        from the start and the end of each partition.

        These may hold only null values, so more batches follow until `is_enough` returns True. As a
        last resort, the topic's newest records outside the requested range are yielded, so that an
        empty table has columns too.
        """
        size, ranges = self._options.sample, self.ranges
        if self.is_sample_whole:
            yield from _records(self._within(ranges))
        else:
            each = -(-size // (2 * sum(map(bool, ranges.values()))))
            yield from _records(self._within({n: x[:each] for n, x in ranges.items()}))
            tails = {n: x[each:][-each:] for n, x in self._without_late.items()}
            yield from _records(self._within(tails))
        newest = {partition: offsets[-100:] for partition, offsets in self._whole.items()}
        for further in (_records(self._within(ranges)), _records(self._fetch(newest))):
            while not is_enough() and (records := next(further, None)):
                yield records

    def read(self) -> Iterator[RecordColumns | DeletedRange]:
        """Yield all records in this snapshot's offset ranges in batches, and a `DeletedRange`
        wherever records were deleted before they could be read.

        Raises Failed if the topic was deleted and created again.
        """
        yield from self._latest() if self._options.latest else self._within(self.ranges)
        if run(self._target, Client.topic_id, self._topic) != self._topic_id:
            raise Failed(f"topic {self._topic} was deleted and created again while it was read")

    def _within(self, ranges: dict[int, range]) -> Iterator[RecordColumns | DeletedRange]:
        for found in self._fetch(ranges):
            yield self._in_time(found) if isinstance(found, RecordColumns) else found

    def _fetch(self, ranges: dict[int, range]) -> Iterator[RecordColumns | DeletedRange]:
        for found in fetch(self._target, self._topic, ranges, self._on_poll, self._needed):
            if not isinstance(found, LostOffsets):
                self._begun.update(np.unique(found.partitions).tolist())
                yield found
                continue
            number = found.partition.partition
            if found.has_begun or number in self._begun:
                last = min(found.resumed, ranges[number].stop) - 1
                offsets = f"the offsets {found.position} to {last}"
                cause = f"retention or a trim has deleted {offsets} before they were read"
                yield DeletedRange(number, found.position, cause)
            elif found.resumed > self.ranges[number].start:
                self._start_at(number, found.resumed)

    def _start_at(self, number: int, offset: int) -> None:
        """Let a partition begin at its new log start."""
        for ranges in (self.ranges, self._without_late):
            ranges[number] = range(offset, ranges[number].stop)
        note_later_start([TopicPartition(self._topic, number)])

    def _in_time(self, records: RecordColumns) -> RecordColumns:
        if not self._times.is_bounded:
            return records
        wanted, times = self._times.timestamps, records.timestamps
        return records.where((times >= wanted.start) & (times <= wanted.stop - 1))

    def _latest(self) -> Iterator[RecordColumns | DeletedRange]:
        """Yield only the latest record of each key, even while compaction runs.

        Compaction can remove a key's value in favour of a newer one past the snapshot's end, and
        leaves only a gap in the offsets. For example, the snapshot ends at 100, a key has values at
        40 and 120, and compaction removes the one at 40: the key would be missing. So a partition
        with gaps is read further, for the keys that have no row yet.
        """
        latest, ranges = LatestValueFilter(), self.ranges
        for number in range(1 + _ROUNDS_MAX):
            latest.choose(_records(self._within(ranges)))
            counts: Counter[int] = Counter()
            for found in self._fetch(ranges):
                if isinstance(found, RecordColumns):
                    counts.update(found.partitions.tolist())
                    found = latest.select(self._in_time(found), keyless=number == 0)
                yield found
            ends = {n: x.stop for n, x in ranges.items() if counts[n] < len(x)}
            if not ends or not self._may_be_compacted():
                break
            ranges = self._from(ends)
            for partition in [*filter(self._has_given_end, ranges)]:
                yield from self._unknown_key(latest, partition, ranges.pop(partition).stop)
        yield from latest.missing()

    def _may_be_compacted(self) -> bool:
        from partitions.clients.tools.admin import (
            configs,  # It imports all settings, which slows each query's start.
        )

        try:
            rows = run(
                self._target, configs.describe, configs.ConfigOwner(configs.TOPIC, self._topic)
            )
        except Denied:
            return True
        return not any(row["name"] == "cleanup.policy" and row["value"] == "delete" for row in rows)

    def _from(self, starts: dict[int, int]) -> dict[int, range]:
        """Fetch the current last stable offsets of the partitions in `starts`. Return, for each,
        the offset range from its value in `starts` up to there."""
        partitions = {TopicPartition(self._topic, partition): LATEST for partition in starts}
        ends = run(self._target, positions, partitions, committed=True).required()
        return {partition: range(starts[partition], end) for (_, partition), end in ends.items()}

    def _has_given_end(self, partition: int) -> bool:
        options = self._options
        return options.until_ms is not None or _bound(options.end_offset, partition, -1) >= 0

    def _unknown_key(
        self, latest: LatestValueFilter, partition: int, end: int
    ) -> Iterator[DeletedRange]:
        """Check that compaction has not removed a key, when the user reads each key's latest value
        up to an offset or time before the partition's `end`.

        Yield a `DeletedRange` for the first record past the user's limit whose key did not occur
        before it. Compaction may have removed that key's earlier value, and a newer value is no
        substitute.
        """
        cause = (
            "its key has no record before the given end, where compaction may have removed one; "
            "without that end, the latest values are complete"
        )
        later = {partition: range(self._without_late[partition].stop, end)}
        for records in _records(self._fetch(later)):
            for key, offset in zip(records.keys.to_pylist(), records.offsets.tolist(), strict=True):
                if key is not None and not latest.knows(key):
                    yield DeletedRange(partition, offset, cause)
                    return


def _bound(given: Offsets, partition: int, default: int) -> int:
    offset = given.get(partition) if isinstance(given, Mapping) else given
    return default if offset is None else offset


def _records(source: Iterator[RecordColumns | DeletedRange]) -> Iterator[RecordColumns]:
    """Yield the batches of records from `source`, and skip its reports of deleted offset ranges.
    This is for preliminary reads, such as for inferring column types; the user learns of deletions
    when the table's rows are read."""
    return (each for each in source if isinstance(each, RecordColumns))
