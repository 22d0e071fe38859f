"""Measures how far a share group has got through a topic. Transaction markers and compaction leave
gaps between offsets, so messages are counted by reading batch headers instead of subtracting
offsets."""

from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from metadata.cluster.acls import AclOperation
from partitions.clients.kafka import (
    Client,
    ClientError,
    LeaderDestination,
    TopicPartition,
    authorized,
    results,
)
from partitions.clients.kafka.errors import unless_lacking
from partitions.clients.kafka.groups import progress
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.offsets import EARLIEST, LATEST
from partitions.clients.kafka.records import batches_in, fetch_all
from partitions.clients.tools.admin.queues.lookup import ShareQueue
from partitions.clients.tools.admin.topic_partitions import PartitionSelection, existing, positions
from partitions.protocol import wire
from partitions.protocol.errors import KafkaError
from partitions.protocol.records import BatchHeader, iter_records

BYTES_MAX = 16 * 1024 * 1024
"""By default, a `RecordCounter` fetches about this many bytes of batches in total. After that it
counts every offset as one record, without reading it."""
FETCH_BYTES = 1024 * 1024
KNOWN_MAX = 10_000


class Offsets(NamedTuple):
    """One partition's log start offset and end offset, with a share group's start offset and lag in
    it."""

    first: int
    start: int
    """The first offset that the share group has not finished."""
    end: int
    lag: int
    """The number of unfinished offsets, as in Kafka."""
    passed: int = 0
    """The number of offsets from the group's stored start up to the log start offset, if records
    were deleted before the group reached them; otherwise 0."""


async def offsets(
    client: Client,
    queue: ShareQueue,
    known: Mapping[TopicPartition, progress.GroupPosition] | None = None,
) -> dict[TopicPartition, Offsets]:
    """Return the log start offset, the end offset and the share group's start offset for each
    partition of the topic of `queue`. A share group that has read nothing is taken to be at the log
    start offset. `known` has the group's positions, if the caller has requested them already."""
    partitions = await existing(client, [PartitionSelection(queue.topic, ())])
    firsts = (await positions(client, dict.fromkeys(partitions, EARLIEST))).required()
    if known is None:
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
    """Counts the offsets that a share group has not finished in one partition, as the partition's
    leader reports them."""

    open: int
    """The number of unfinished offsets that are still in the log. The lag also counts deleted
    ones."""
    expired: int
    """The number of offsets that were deleted unfinished, for example by retention."""
    limit: str | None = None
    """The limit because of which the leader gives the members no further records, or None."""
    dead_letter_problem: str = ""
    """Why the leader cannot write the group's dead letters, if that is so."""


async def backlogs(
    client: Client, group: str, partitions: Mapping[TopicPartition, Offsets]
) -> dict[TopicPartition, Backlog]:
    """Ask each partition's leader how many offsets the share group has not finished, and how many
    were deleted before the group had finished them.

    Apache Kafka cannot report that. The numbers are then estimated from the offsets in
    `partitions`, which only show what was deleted since a member of the group last fetched.
    """

    async def ask(partition: TopicPartition) -> Backlog:
        request = wire.describe_share_partition.DescribeSharePartitionRequest(
            group_id=group, topic=partition.topic, partition=partition.partition
        )
        said = await unless_lacking(client.request(LeaderDestination(*partition), request))
        if said is None:
            return Backlog(partitions[partition].lag, partitions[partition].passed)
        return Backlog(
            said.open_offsets, said.deleted_offsets, said.limit, said.dead_letter_problem
        )

    asked = {partition: ask(partition) for partition in partitions}
    return results(await client.gather(asked, until_error=True))


class CountedRange(NamedTuple):
    """What was read of a range of offsets: its records up to `stop`, and the bytes that it took."""

    stop: int
    records: int = 0
    size: int = 0


type CountedRanges = dict[tuple[TopicPartition, int, bool], CountedRange]
"""By partition, first offset, and whether aborted records were left out."""


class RecordCounter:
    """Counts the records in ranges of offsets, by fetching the batches and reading their headers.

    An offset that is not fetched counts as one record, although it may be a gap or a transaction
    marker. That happens once the counter has fetched its limit of bytes, if the leader does not
    respond, and if the user may not read the topic.
    """

    def __init__(
        self,
        client: Client,
        *,
        committed: bool = False,
        bytes_max: int | None = None,
        fetch_bytes: int = FETCH_BYTES,
        known: CountedRanges | None = None,
    ) -> None:
        """Create a record counter that stops fetching after `bytes_max` bytes, or BYTES_MAX for
        None. With `committed`, records of aborted transactions are not counted.

        Counters that share `known` continue each other's ranges. What is known counts towards the
        limit of bytes, so counting the same offsets again and again soon fetches nothing.
        """
        self._known = {} if known is None else known
        self._client = client
        self._committed = committed
        self._fetch_bytes = fetch_bytes
        self._left = BYTES_MAX if bytes_max is None else bytes_max
        self._readable: dict[str, bool] = {}

    async def count(self, ranges: Mapping[TopicPartition, range]) -> dict[TopicPartition, int]:
        """Count the records in a range of offsets of each partition.

        Every offset that cannot be fetched counts as a record, so a result may be too high, but
        never too low.
        """
        if len(self._known) > KNOWN_MAX:
            self._known.clear()
        read = {partition: self._recall(partition, each) for partition, each in ranges.items()}
        self._left -= sum(each.size for each in read.values())

        def unread(partition: TopicPartition) -> range:
            return range(read[partition].stop, ranges[partition].stop)

        wanted = [partition for partition in ranges if unread(partition)]
        has_advanced = True
        while wanted and has_advanced and self._left > 0:
            parts = await self._fetch({partition: read[partition].stop for partition in wanted})
            has_advanced = False
            for partition, part in parts.items():
                earlier = read[partition]
                read[partition] = _counted(part, earlier, ranges[partition].stop)
                has_advanced |= read[partition].stop != earlier.stop
                self._known[partition, ranges[partition].start, self._committed] = read[partition]
            wanted = [each for each in wanted if each in parts and unread(each)]
        return {at: each.records + len(unread(at)) for at, each in read.items()}

    def _recall(self, partition: TopicPartition, offsets: range) -> CountedRange:
        known = self._known.get((partition, offsets.start, self._committed))
        return known if known and known.stop <= offsets.stop else CountedRange(offsets.start)

    async def _fetch(
        self, offsets: Mapping[TopicPartition, int]
    ) -> dict[TopicPartition, wire.fetch.PartitionData]:
        """Fetch once from these partitions, and leave out those that cannot be read."""
        try:
            allowed = {at: x for at, x in offsets.items() if await self._may_read(at.topic)}
        except ClientError as error:
            self._note(error)
            return {}
        answers = await fetch_all(
            self._client, allowed, self._fetch_bytes, committed=self._committed
        )
        parts = {}
        for partition, answer in answers.items():
            if isinstance(answer, ClientError):
                self._note(answer)
            else:
                self._left -= len(answer.records or b"")
                parts[partition] = answer
        return parts

    def _note(self, error: ClientError) -> None:
        if error.retriable:  # one timeout is enough
            self._left = 0

    async def _may_read(self, topic: str) -> bool:
        if topic not in self._readable:
            self._readable[topic] = await authorized.on_topic(
                self._client, topic, AclOperation.READ
            )
        return self._readable[topic]


def _counted(part: wire.fetch.PartitionData, earlier: CountedRange, end: int) -> CountedRange:
    """Extend a counted range by the fetched records before the offset `end`."""
    at, count, size = earlier
    for header, batch, shown in batches_in(part):
        if header.base_offset >= end:
            return CountedRange(end, count, size)
        if shown:
            count += _records_in(header, batch, at, end)
        at, size = header.next_offset, size + header.size
    return CountedRange(min(at, end), count, size)


def _records_in(header: BatchHeader, batch: memoryview, first: int, end: int) -> int:
    """Count a batch's records from `first` up to `end`. The batch is decoded only if it is
    compacted and lies partly outside that range."""
    offsets = min(end, header.next_offset) - max(first, header.base_offset)
    if offsets <= header.last_offset_delta and header.records_count <= header.last_offset_delta:
        with suppress(KafkaError):
            return sum(first <= record.offset < end for record in iter_records(batch))
    return min(offsets, header.records_count)
