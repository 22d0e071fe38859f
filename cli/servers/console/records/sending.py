"""Produce records from the console."""

from collections.abc import Iterable

from partitions.clients.kafka import Client, TopicPartition, records
from partitions.protocol.records import Record, build_batch


async def send(client: Client, partition: TopicPartition, some: Iterable[Record]) -> int:
    """Write one batch, and return its first offset once a majority has it."""
    batch = bytes(build_batch(some, base_timestamp=client.network.wall_ms()))
    return await records.produce(client, partition, batch)
