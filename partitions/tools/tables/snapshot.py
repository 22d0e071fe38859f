"""Decides which of a topic's records belong to a table. The offset ranges are fixed once, so that
sampling and every later read of the table see the same records."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from partitions.client import Client, TopicPartition
from partitions.client.offsets import EARLIEST, LATEST
from partitions.client.read_ends import times_between
from partitions.tools.admin.connecting import run
from partitions.tools.admin.open_transactions import lacking_ends, read_ends
from partitions.tools.admin.topic_partitions import (
    PartitionSelection,
    TopicAndPartition,
    existing,
    positions,
)
from partitions.tools.errors import Denied, Failed
from partitions.tools.tables.fetching import (
    NOTHING_UNUSED,
    DeletedRange,
    RecordColumns,
    Unused,
    fetch,
)
from partitions.tools.tables.latest import LatestValueFilter
from partitions.tools.tables.options import Offsets, TableOptions
from partitions.tools.target import Target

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
        unused: Unused = NOTHING_UNUSED,
    ) -> None:
        has_times = options.since_ms is not None or options.until_ms is not None
        self._unused = Unused(unused.keys, unused.timestamps and not has_times)
        if options.latest:
            self._unused = NOTHING_UNUSED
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

        async def at(time_ms: int | None, *, committed: bool = True) -> dict[int, int]:
            if time_ms is None:
                return {}
            found = await positions(client, dict.fromkeys(partitions, time_ms), committed=committed)
            return {
                topic_partition[1]: offset
                for topic_partition, offset in found.required().items()
                if offset >= 0
            }

        high_watermarks, ends = await client.network.gather(
            [at(LATEST, committed=False), at(LATEST)]
        )
        # Timestamps need not rise with offsets, and no request finds the last record before a time.
        # So only the user can tell that the rest of a partition has no row.
        late = {}
        if options.until_ms is not None and options.lateness_ms is not None:
            late = await at(min(options.until_ms + options.lateness_ms, 2**63 - 1), committed=False)

        def stop_of(partition: int, end: int) -> int:
            return min(end, late.get(partition, end), _bound(options.end_offset, partition, end))

        settled = await read_ends(
            client,
            {(self._topic, partition): end for partition, end in ends.items()},
            {
                (self._topic, n): range(_bound(options.start_offset, n, 0), stop_of(n, high))
                for n, high in high_watermarks.items()
            },
            self._target.patience_s,
            times_between(options.since_ms, options.until_ms),
            lambda: self._on_poll(0),
        )
        ends = {partition: end for (_, partition), end in settled.ends.items()}
        self.held_back = lacking_ends(settled)
        firsts, since = await at(EARLIEST), await at(options.since_ms)
        until = await at(options.until_ms)
        for partition, end in ends.items():
            start = _bound(options.start_offset, partition, firsts[partition])
            if options.since_ms is not None:
                start = max(start, since.get(partition, end))
            stop = stop_of(partition, end)
            self.ranges[partition] = range(start, stop)
            self._without_late[partition] = range(start, min(stop, until.get(partition, stop)))
            self._whole[partition] = range(firsts[partition], end)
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
        return fetch(self._target, self._topic, ranges, self._on_poll, self._unused)

    def _in_time(self, records: RecordColumns) -> RecordColumns:
        if self._options.since_ms is not None:
            records = records.where(records.timestamps >= self._options.since_ms)
        if self._options.until_ms is not None:
            records = records.where(records.timestamps < self._options.until_ms)
        return records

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
        from partitions.tools.admin import (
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
