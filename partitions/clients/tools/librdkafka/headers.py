"""Fetches record headers with our own client, when librdkafka cannot decode their names."""

from contextlib import suppress
from typing import TYPE_CHECKING

from partitions.clients.kafka import Client, ClientError, TopicPartition
from partitions.clients.kafka.records import batches_in, fetch
from partitions.clients.tools.admin.connecting import run
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.target import Target
from partitions.protocol.errors import KafkaError
from partitions.protocol.records import iter_records
from partitions.protocol.records.unpacking import Headers

if TYPE_CHECKING:
    from confluent_kafka import Message

FETCH_BYTES = 1024 * 1024
_RECORDS_KEPT = 10_000


class StoredHeaders:
    """Fetches a record again to get its headers. Names that are not UTF-8 have surrogate
    escapes."""

    def __init__(self, target: Target) -> None:
        self._target = target
        self._fetched: dict[tuple[TopicPartition, int], Headers] = {}
        """The headers of all records in the last Fetch response, by partition and offset. If
        librdkafka cannot decode one record's header names, the next records probably need this
        too."""

    def of(self, message: Message) -> Headers:
        """Return the headers of a consumed message. Fail if its leader does not send the record."""
        partition = TopicPartition(message.topic() or "", message.partition() or 0)
        offset = message.offset() or 0
        if (partition, offset) not in self._fetched:
            self._fetched = run(self._target.renewed(), _headers_from, partition, offset)
        if (partition, offset) not in self._fetched:
            raise Failed(
                f"the headers at offset {offset} of {partition[0]} partition {partition[1]} "
                f"cannot be read ({self._target.servers}); a --format without %h prints the rest"
            )
        return self._fetched[partition, offset]


async def _headers_from(
    client: Client, partition: TopicPartition, first: int
) -> dict[tuple[TopicPartition, int], Headers]:
    found = {}
    size = 0
    with suppress(ClientError, KafkaError):  # the batches before it count
        part = await fetch(client, partition, first, max_bytes=FETCH_BYTES)
        for _, batch, shown in batches_in(part):
            if shown:
                for record in iter_records(batch, errors="surrogateescape"):
                    found[partition, record.offset] = record.headers
                    size += sum(len(name) + len(value or b"") + 1 for name, value in record.headers)
            if len(found) > _RECORDS_KEPT or size > FETCH_BYTES:
                break
    return found
