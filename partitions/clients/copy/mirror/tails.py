"""Reads the last records of partitions, to compare a copy with its source."""

from typing import Final

from partitions.clients.copy.batches import fetched_chunk
from partitions.clients.copy.model import CopyUnavailable, SourceTopic
from partitions.clients.kafka import Client, ClientError, TopicPartition, records
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import Record, iter_records, split_batches

TAIL_OFFSETS: Final = 2
"""How many offsets at a partition's end are compared; the last may be a transaction marker."""


async def has_the_last_records(source: Client, target: Client, topic: SourceTopic) -> bool:
    """Return whether the target has the source's last records of each partition, at the same
    offsets.

    A topic without records proves nothing, so it gives False.
    """
    is_shown = False
    for topic_partition, span in topic.spans():
        if span is None:
            return False
        partition = TopicPartition(topic.name, topic_partition.partition)
        start = max(span.end - TAIL_OFFSETS, span.start)
        ours = await between(target, partition, start, span.end)
        if ours is None or ours != await between(source, partition, start, span.end):
            return False
        is_shown = is_shown or bool(ours)
    return is_shown


async def between(
    client: Client, partition: TopicPartition, start: int, end: int
) -> dict[int, Record] | None:
    """Return the records that consumers see between two offsets, or None if they are deleted or
    cannot be read."""
    found: dict[int, Record] = {}
    try:
        while start < end:
            some, start = await read_some(client, partition, start, end)
            found |= {each.offset: each for each in some}
    except CopyUnavailable:
        return None
    except ClientError as error:
        if error.code is not ErrorCode.OFFSET_OUT_OF_RANGE:
            raise
        return None
    return found


async def read_some(
    client: Client, topic_partition: TopicPartition, start: int, end: int
) -> tuple[list[Record], int]:
    """Fetch once with `read_committed`, and return the records and the offset at which to
    continue."""
    part = await records.fetch(client, topic_partition, start, committed=True)
    unreadable = (
        f"{topic_partition.topic}-{topic_partition.partition} cannot be read at offset {start}"
    )
    try:
        chunk = fetched_chunk(part, start, end)
        batches = split_batches(chunk.batches)
        found = [each for _, batch in batches for each in iter_records(batch, errors="replace")]
    except KafkaError as error:
        raise CopyUnavailable(f"{unreadable}: {error}") from error
    if chunk.end == start:
        raise CopyUnavailable(unreadable)
    return found, chunk.end
