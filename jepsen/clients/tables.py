"""Clients of a compacted topic: a table with the latest value of each key."""

from collections.abc import Mapping
from typing import Any, Final

from jepsen.clients.client import Failed, Unknown, number_in
from jepsen.clients.protocol import name_of, new_client
from partitions.clients.kafka import (
    Address,
    ClientError,
    LeaderDestination,
    Network,
    TopicPartition,
    records,
    topics,
)
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch, iter_records, split_batches

TOPIC: Final = "table"
PARTITIONS: Final = 2
"""The table's topic has this many partitions. Record key K goes to partition K modulo this."""
PADDING: Final = bytes(100)
"""Each record carries this padding, so that segments fill up and are compacted early."""
_COMPACTED: Final = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"}
BY_SIZE: Final = _COMPACTED | {"segment.bytes": "2000"}
BY_TIME: Final = _COMPACTED | {"segment.ms": "1000"}
"""Rolls segments every second, for brokers that refuse a tiny `segment.bytes`, as Kafka does."""


class TableClient:
    """An `AsyncClient` for a compacted topic, which never retries a request.

    `write` sets a key, or deletes it with a tombstone if the value is None. `read` returns all
    records.
    """

    def __init__(
        self,
        network: Network,
        broker: Address,
        replicas: int,
        topic: str = TOPIC,
        settings: Mapping[str, str] = BY_SIZE,
    ) -> None:
        self._topic, self._settings = topic, settings
        self._client = new_client(network, [broker])
        self._replicas = replicas

    async def invoke(self, f: str, value: Any) -> Any:
        try:
            await self._connect()
        except ClientError as error:
            raise Failed(name_of(error)) from error
        try:
            if f == "write":
                return [value[0], [await self._write(*value), value[1]]]
            return [record for part in range(PARTITIONS) for record in await self._read(part)]
        except ClientError as error:
            raise Unknown(name_of(error)) from error

    async def _connect(self) -> None:
        """Connect to the leaders of the compacted topic's partitions. If the topic does not exist,
        create it for the next operation, and still raise the error."""
        try:
            for partition in range(PARTITIONS):
                await self._client.connect(LeaderDestination(self._topic, partition))
        except ClientError as error:
            if error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                await topics.create(
                    self._client, self._topic, PARTITIONS, self._replicas, self._settings
                )
            raise

    async def _write(self, key: int, value: int | None) -> int:
        """Set a key, or delete it; returns the record's offset."""
        text = None if value is None else b"%d" % value
        record = Record(key=b"%d" % key, value=text, headers=(("padding", PADDING),))
        batch = bytes(build_batch([record], base_timestamp=self._client.network.wall_ms()))
        return await records.produce(
            self._client, TopicPartition(self._topic, key % PARTITIONS), batch
        )

    async def _read(self, partition: int) -> list[Any]:
        """Read all records of a partition, each as `[offset, key, value]`.

        The read follows the high watermark of the latest response, not of the first. Otherwise it
        could miss a key whose record compaction has meanwhile replaced by a later one.
        """
        found, offset, end = [], 0, 1
        while offset < end:
            part = await records.fetch(self._client, TopicPartition(self._topic, partition), offset)
            end = part.high_watermark
            if offset < end and not part.records:
                raise Unknown(f"no records at offset {offset}")
            for header, batch in split_batches(bytes(part.records or b"")):
                found += [
                    [
                        record.offset,
                        number_in(record.key),
                        None if record.value is None else number_in(record.value),
                    ]
                    for record in iter_records(batch)
                    if not header.control
                ]
                offset = header.next_offset
        return found

    async def close(self) -> None:
        """Close the connections; the next operation opens new ones."""
        self._client.close()
