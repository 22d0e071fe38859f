"""Measures a queue's progress. Transaction markers and compaction leave gaps between offsets, so
messages are counted by reading batch headers instead of subtracting offsets."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from partitions.client import Client, ClientError, TopicPartition, results
from partitions.client.errors import unless_lacking
from partitions.client.groups import progress, share_partitions
from partitions.client.groups.descriptions import GroupProtocol
from partitions.client.offsets import EARLIEST, LATEST
from partitions.client.records import fetch
from partitions.errors import KafkaError
from partitions.records import BatchHeader, iter_records, with_visibility
from partitions.tools.admin.queues.lookup import ShareQueue
from partitions.tools.admin.topic_partitions import PartitionSelection, existing, positions
from raftlog.time_slices import slices

BYTES_MAX = 16 * 1024 * 1024
"""One `RecordCounter` stops fetching after this many bytes, and estimates the rest."""
FETCH_BYTES = 1024 * 1024
ASKED_AT_ONCE = 50


class Offsets(NamedTuple):
    """The log's bounds and the share group's position in one partition of a queue."""

    first: int
    start: int
    """This is the first offset that the share group has not finished."""
    end: int
    lag: int
    """This counts the offsets that the share group has not finished, as Kafka's lag does."""
    passed: int = 0
    """This is how far the log's start offset has moved beyond the share group's position."""


async def offsets(client: Client, queue: ShareQueue) -> dict[TopicPartition, Offsets]:
    """Return the offsets of each partition of a queue. A group that has read nothing is taken to
    start at the log's first offset."""
    partitions = await existing(client, [PartitionSelection(queue.topic, ())])
    firsts = (await positions(client, dict.fromkeys(partitions, EARLIEST))).required()
    known = await progress.positions(client, queue.group, GroupProtocol.SHARE)
    # The end offsets are requested last, so that messages produced meanwhile count as open.
    ends = (await positions(client, dict.fromkeys(partitions, LATEST))).required()
    found = {}
    for partition in partitions:
        first, end, at = firsts[partition], ends[partition], known.get(partition)
        position = at.offset if at else 0
        start = min(end, max(first, position))
        lag = end - start if at is None or at.lag is None or first == end else at.lag
        found[partition] = Offsets(first, start, end, lag, max(0, first - position))
    return found


class Backlog(NamedTuple):
    """The unfinished offsets of one partition of a queue, as its leader counts them."""

    open: int
    """This counts the unfinished offsets. Unlike the lag, it leaves out deleted offsets."""
    expired: int
    """This counts the offsets that were deleted before the share group had finished them."""
    limit: str | None = None
    """This says why workers get no further messages, and is None if no limit is reached."""


async def backlogs(
    client: Client, group: str, partitions: Mapping[TopicPartition, Offsets]
) -> dict[TopicPartition, Backlog]:
    """Request each partition's backlog from its leader. For brokers of earlier releases it is
    estimated from `partitions`, which only shows what was deleted since a worker last fetched."""

    async def ask(partition: TopicPartition) -> Backlog:
        said = await unless_lacking(share_partitions.describe(client, group, partition))
        if said is None:
            return Backlog(partitions[partition].lag, partitions[partition].passed)
        return Backlog(said.open_offsets, said.deleted_offsets, said.limit)

    found: dict[TopicPartition, Backlog] = {}
    for some in slices(list(partitions), ASKED_AT_ONCE):
        found |= results(await client.gather({partition: ask(partition) for partition in some}))
    return found


class RecordCounter:
    """Counts the records in ranges of offsets, by reading batch headers.

    An offset that cannot be read counts as one record. That applies beyond the budget of BYTES_MAX,
    and if the leader does not respond or the user may not read the topic.
    """

    def __init__(
        self, client: Client, *, committed: bool = False, bytes_max: int | None = None
    ) -> None:
        """With `committed`, aborted records do not count. `bytes_max` replaces BYTES_MAX."""
        self._client = client
        self._committed = committed
        self._left = BYTES_MAX if bytes_max is None else bytes_max

    async def count(self, partition: TopicPartition, at: int, end: int) -> int:
        """Count the records from offset `at` up to `end`, exclusive. The count is never too low."""
        count, before = 0, -1
        while before < at < end and self._left > 0:
            try:
                part = await fetch(
                    self._client, partition, at, max_bytes=FETCH_BYTES, committed=self._committed
                )
            except ClientError as error:
                self._left = 0 if error.retriable else self._left  # one timeout is enough
                break
            before = at
            self._left -= len(part.records or b"")
            aborted = [(e.first_offset, e.producer_id) for e in part.aborted_transactions or ()]
            for header, batch, shown in with_visibility(part.records or b"", aborted):
                if header.base_offset >= end:
                    return count
                if shown:
                    count += _records_in(header, batch, at, end)
                at = header.next_offset
        return count + max(0, end - at)


def _records_in(header: BatchHeader, batch: memoryview, first: int, end: int) -> int:
    """Count a batch's records from `first` up to `end`. The batch is decoded only if it is
    compacted and lies partly outside that range."""
    offsets = min(end, header.next_offset) - max(first, header.base_offset)
    if offsets <= header.last_offset_delta and header.records_count <= header.last_offset_delta:
        with suppress(KafkaError):
            return sum(first <= record.offset < end for record in iter_records(batch))
    return min(offsets, header.records_count)
