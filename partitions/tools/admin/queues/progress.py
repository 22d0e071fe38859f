"""How far a queue is. Markers of transactions and compaction leave gaps between offsets, so its
messages are counted."""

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
"""What one counter reads."""
FETCH_BYTES = 1024 * 1024
ASKED_AT_ONCE = 50


class Offsets(NamedTuple):
    """Of one partition of a queue."""

    first: int
    start: int
    """The first one that is not done."""
    end: int
    lag: int
    """Those that are not done, as in Kafka."""
    passed: int = 0
    """The log's start is so far beyond the group's position."""


async def offsets(client: Client, queue: ShareQueue) -> dict[TopicPartition, Offsets]:
    """A group that has read nothing begins with the first offset."""
    partitions = await existing(client, [PartitionSelection(queue.topic, ())])
    firsts = (await positions(client, dict.fromkeys(partitions, EARLIEST))).required()
    known = await progress.positions(client, queue.group, GroupProtocol.SHARE)
    # Asked for last: what is sent meanwhile is open.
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
    """What the leader of a queue's partition adds to its `Offsets`."""

    open: int
    """Unlike the lag, this leaves out deleted offsets."""
    expired: int
    """These offsets were deleted before they were done."""
    limit: str | None = None
    """Why workers get no further messages."""


async def backlogs(
    client: Client, group: str, partitions: Mapping[TopicPartition, Offsets]
) -> dict[TopicPartition, Backlog]:
    """Brokers of earlier releases only tell what was deleted since a worker last asked."""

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
    """Reads the headers of batches. Offsets that it cannot read count as records: those after
    BYTES_MAX, and all if the leader does not answer or the client may not read."""

    def __init__(
        self, client: Client, *, committed: bool = False, bytes_max: int | None = None
    ) -> None:
        """`committed`: aborted records do not count. `bytes_max` replaces BYTES_MAX."""
        self._client = client
        self._committed = committed
        self._left = BYTES_MAX if bytes_max is None else bytes_max

    async def count(self, partition: TopicPartition, at: int, end: int) -> int:
        """The records from offset `at` on, before `end`; never too few."""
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
    """Only a batch that is compacted and partly outside is decoded."""
    offsets = min(end, header.next_offset) - max(first, header.base_offset)
    if offsets <= header.last_offset_delta and header.records_count <= header.last_offset_delta:
        with suppress(KafkaError):
            return sum(first <= record.offset < end for record in iter_records(batch))
    return min(offsets, header.records_count)
