"""A consumer that checks that log start, high watermark and last stable offset never go back."""

from collections.abc import Iterator, Sequence

from partitions.clients.kafka import ClientError
from partitions.clients.kafka.offsets import EARLIEST
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, iter_records, with_visibility
from partitions.testing.client import FetchedPartition, SimClient
from partitions.testing.copies import Violation


class WatermarkWentBack(AssertionError):
    """A client received a high watermark, last stable offset or log start below an earlier one."""


class SimConsumer:
    """Reads partitions from the start and keeps the values in order.

    It only sees committed transactions if `client.read_committed`.
    """

    def __init__(self, client: SimClient, topic: str, partitions: int) -> None:
        self.values: dict[int, list[bytes | None]] = {number: [] for number in range(partitions)}
        """What was read from each partition, indexed by offset. None stands for a transaction
        marker, an aborted record, or a record that was deleted before it was read."""
        self.starts = dict.fromkeys(range(partitions), 0)
        """The last known log start by partition."""
        self._client = client
        self._topic = topic
        self._marks = dict.fromkeys(range(partitions), 0)
        """The last known high watermark by partition."""
        self._ends = dict.fromkeys(range(partitions), 0)
        """Each partition's last known high watermark, or last stable offset under
        `read_committed`."""

    def is_behind(self, partition: int) -> bool:
        """Return whether the last fetch showed that the partition has more records than were
        read."""
        return len(self.values[partition]) < self._ends[partition]

    async def poll(self, partition: int) -> None:
        """Fetch once from a partition, and add the values.

        Raise WatermarkWentBack or another AssertionError if the response contradicts an earlier
        one.
        """
        values = self.values[partition]
        try:
            fetched = await self._client.fetch(self._topic, partition, len(values))
        except ClientError as error:
            if error.code is not ErrorCode.OFFSET_OUT_OF_RANGE:
                raise
            await self._skip_deleted(partition)
            return
        end = self._watch(partition, fetched)
        aborted = fetched.aborted if self._client.read_committed else ()
        for record in visible(fetched.records, aborted):
            if record.offset < len(values):
                continue  # the batch contains the requested offset, and begins before it
            if record.offset != len(values):
                said = f"offset {record.offset} follows {len(values) - 1}"
                raise Violation("skipped-offsets", f"{self._topic}-{partition}: {said}")
            values.append(record.value)
        assert len(values) <= end, "records above the high watermark or the last stable offset"

    def _watch(self, partition: int, fetched: FetchedPartition) -> int:
        """Check that high watermark, last stable offset and log start have not gone back. Return
        the offset up to which this consumer may read."""
        end = fetched.high_watermark
        if self._client.read_committed:
            end = fetched.last_stable_offset
        for name, seen, now in (
            ("high watermark", self._marks, fetched.high_watermark),
            ("last stable offset", self._ends, end),
            ("log start", self.starts, fetched.log_start_offset),
        ):
            if now < seen[partition]:
                raise WatermarkWentBack(
                    f"{self._topic}-{partition}: the {name} went back: {seen[partition]} was "
                    f"shown before, and node {fetched.node} now reports {now}"
                )
            seen[partition] = now
        return end

    async def _skip_deleted(self, partition: int) -> None:
        """After an out-of-range fetch, move the consumer forward to the partition's log start
        offset. Raise Violation if the consumer is not below that offset, because the log must then
        have lost records at its end."""
        start = await self._client.list_offsets(self._topic, partition, EARLIEST)
        values = self.values[partition]
        if start <= len(values):
            said = f"{len(values)} is out of range, the log starts at {start}"
            raise Violation("shrunken-log", f"{self._topic}-{partition}: {said}")
        values += [None] * (start - len(values))

    async def read_to_end(self) -> None:
        """Read every partition up to its high watermark, or its last stable offset."""
        for partition, values in self.values.items():
            end = await self._client.list_offsets(self._topic, partition)
            while len(values) < end:
                await self.poll(partition)
            self.starts[partition] = await self._client.list_offsets(
                self._topic, partition, EARLIEST
            )


def visible(data: bytes, aborted: Sequence[tuple[int, int]]) -> Iterator[Record]:
    """Yield all records of the fetched batches, with the value None for transaction markers and
    aborted records."""
    for _, batch, is_visible in with_visibility(data, aborted):
        for record in iter_records(batch):
            yield record if is_visible else record._replace(value=None)
