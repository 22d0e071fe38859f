"""Which records a table has. The offsets are fixed once, so that every pass reads the same."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

import numpy as np

from cli.errors import Failed
from cli.kafka.connecting import run
from cli.kafka.topic_partitions import PartitionSelection, existing, positions
from cli.tables.fetching import Gap, Records, fetch
from cli.tables.options import Offsets, Options
from cli.target import Target
from partitions.client import Client
from partitions.client.offsets import EARLIEST, LATEST


class Snapshot:
    """The committed records that a topic has now, within the bounds of the options."""

    def __init__(
        self, target: Target, topic: str, options: Options, on_poll: Callable[[int], None]
    ) -> None:
        self._target, self._topic, self._options, self._on_poll = target, topic, options, on_poll
        self._whole: dict[int, range] = {}
        self._without_late: dict[int, range] = {}
        self.ranges: dict[int, range] = {}
        self._topic_id = run(target, self._find_ranges)

    async def _find_ranges(self, client: Client) -> bytes:
        options = self._options
        places = await existing(client, [PartitionSelection(self._topic, options.partitions)])
        topic_id = await client.topic_id(self._topic)

        async def at(time_ms: int | None) -> dict[int, int]:
            if time_ms is None:
                return {}
            found = await positions(client, dict.fromkeys(places, time_ms), committed=True)
            return {place[1]: offset for place, offset in found.required().items() if offset >= 0}

        ends, firsts, since = await at(LATEST), await at(EARLIEST), await at(options.since_ms)
        until = await at(options.until_ms)
        # Timestamps need not rise with offsets, and no request finds the last record before a time.
        # So only the user can tell that the rest of a partition has no row.
        late = {}
        if options.until_ms is not None and options.lateness_ms is not None:
            late = await at(min(options.until_ms + options.lateness_ms, 2**63 - 1))
        for partition, end in ends.items():
            start = _bound(options.start_offset, partition, firsts[partition])
            if options.since_ms is not None:
                start = max(start, since.get(partition, end))
            stop = min(end, late.get(partition, end), _bound(options.end_offset, partition, end))
            self.ranges[partition] = range(start, stop)
            self._without_late[partition] = range(start, min(stop, until.get(partition, stop)))
            self._whole[partition] = range(firsts[partition], end)
        return topic_id

    def sample(self, is_enough: Callable[[], bool]) -> Iterator[Records]:
        """Records from both ends of each partition. Offsets need not have values, so more follow
        until it `is_enough`: at last from outside the bounds, for an empty table's columns."""
        size, ranges = self._options.sample, self.ranges
        if not size or sum(map(len, ranges.values())) <= size:
            yield from _records(self._within(ranges))
        else:
            each = -(-size // (2 * sum(map(bool, ranges.values()))))
            yield from _records(self._within({n: x[:each] for n, x in ranges.items()}))
            tails = {n: x[each:][-each:] for n, x in self._without_late.items()}
            yield from _records(self._within(tails))
        newest = {partition: offsets[-100:] for partition, offsets in self._whole.items()}
        outside = fetch(self._target, self._topic, newest, self._on_poll)
        for further in (_records(self._within(ranges)), _records(outside)):
            while not is_enough() and (records := next(further, None)):
                yield records

    def read(self) -> Iterator[Records | Gap]:
        """One pass over all records."""
        yield from self._latest() if self._options.latest else self._within(self.ranges)
        if run(self._target, Client.topic_id, self._topic) != self._topic_id:
            raise Failed(f"topic {self._topic} was deleted and created again while it was read")

    def _within(self, ranges: dict[int, range]) -> Iterator[Records | Gap]:
        since_ms, until_ms = self._options.since_ms, self._options.until_ms
        for found in fetch(self._target, self._topic, ranges, self._on_poll):
            if isinstance(found, Records) and since_ms is not None:
                found = found.where(found.timestamps >= since_ms)
            if isinstance(found, Records) and until_ms is not None:
                found = found.where(found.timestamps < until_ms)
            yield found

    def _latest(self) -> Iterator[Records | Gap]:
        """Two passes keep only the keys in memory. Nothing replaces a record without a key."""
        wanted = self._latest_places()
        for found in self._within(self.ranges):
            if isinstance(found, Records):
                places = list(zip(found.partitions.tolist(), found.offsets.tolist(), strict=True))
                is_latest = np.array([place in wanted for place in places], bool)
                wanted.difference_update(places)
                found = found.where(is_latest | np.array(found.keys.is_null(), bool))
            yield found
        for partition, offset in sorted(wanted):
            yield Gap(partition, offset, "the latest value of a key was deleted before it was read")

    def _latest_places(self) -> set[tuple[int, int]]:
        """Offsets decide within a partition, and timestamps between partitions."""
        last: dict[int, dict[bytes | None, tuple[int, int, int, bool]]] = {
            n: {} for n in self.ranges
        }
        for found in _records(self._within(self.ranges)):
            columns = found.timestamps, found.partitions, found.offsets, found.values.is_valid()
            rows = zip(*(each.tolist() for each in columns), strict=True)
            for key, row in zip(found.keys.to_pylist(), rows, strict=True):
                last[row[1]][key] = row
        _, newest = last.popitem()
        while last:
            for key, row in last.popitem()[1].items():
                newest[key] = max(row, newest.get(key, row))
        newest.pop(None, None)
        return {(partition, offset) for _, partition, offset, exists in newest.values() if exists}


def _bound(given: Offsets, partition: int, default: int) -> int:
    offset = given.get(partition) if isinstance(given, Mapping) else given
    return default if offset is None else offset


def _records(source: Iterator[Records | Gap]) -> Iterator[Records]:
    """Gaps are left to the pass that gives the rows, which meets them too."""
    return (each for each in source if isinstance(each, Records))
