"""Looks up the offsets between which a read of a partition can find records."""

from collections.abc import Sequence
from typing import NamedTuple

from partitions.clients.kafka import Client, TopicPartition
from partitions.clients.kafka.offsets import EARLIEST, LATEST
from partitions.clients.kafka.ranges import ENDLESS, TimeRange
from partitions.clients.tools.admin.topic_partitions import positions


class LogBounds(NamedTuple):
    """The offsets of one partition when a read begins."""

    first: int
    end: int
    """Where a read has to stop for now: the last stable offset, if it reads committed records."""
    high: int
    """All records that were acknowledged before the read began are below this offset."""
    timely: range
    """The offsets that can have records of the read's times, also in the future."""


async def bounds_of(
    client: Client, partitions: Sequence[TopicPartition], times: TimeRange, *, committed: bool
) -> dict[TopicPartition, LogBounds]:
    """Ask the partitions' leaders for their offsets. Raises Failed."""

    # The order matters. An end that is asked for after the high watermark is only below it if a
    # transaction is open. And a record that arrives after the search for a time, but before the
    # question for the end, would be found by neither.
    highs = await offsets_at(client, partitions, LATEST)
    ends = await offsets_at(client, partitions, LATEST, committed=True) if committed else highs
    since = await offsets_at(client, partitions, times.since_ms)
    stops = await offsets_at(client, partitions, times.stop_ms)
    firsts = await offsets_at(client, partitions, EARLIEST)
    found = {}
    for each in partitions:
        high = max(highs[each], ends[each])
        start = 0 if times.since_ms is None else since.get(each, high)
        timely = range(start, stops.get(each, ENDLESS))
        found[each] = LogBounds(firsts[each], ends[each], high, timely)
    return found


async def offsets_at(
    client: Client,
    partitions: Sequence[TopicPartition],
    time_ms: int | None,
    *,
    committed: bool = False,
) -> dict[TopicPartition, int]:
    """Return the first offset at or after `time_ms`, for each partition that has one."""
    if time_ms is None:
        return {}
    found = await positions(client, dict.fromkeys(partitions, time_ms), committed=committed)
    return {partition: offset for partition, offset in found.required().items() if offset >= 0}
