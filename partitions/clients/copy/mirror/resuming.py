"""Recovers from the target's records what a restarted mirror must know about a partition's copy."""

from partitions.clients.copy.batches import fingerprint
from partitions.clients.kafka import Client, TopicPartition, imports, records
from partitions.protocol.records import split_batches


async def last_batch(
    target: Client, partition: TopicPartition, filled: imports.Filled
) -> tuple[int, int] | None:
    """Fetch the last batch of a mirrored partition from the target cluster, and return its base
    offset and content checksum, or None if none is found.

    A restarted mirror compares this batch with the source's, to detect a truncation. It cannot use
    leader epochs, because the target does not store the source's.
    """
    for offset in range(filled.end - 1, max(filled.log_start, filled.end - 2) - 1, -1):
        fetched = await records.fetch(target, partition, offset, max_bytes=1)
        for header, batch in split_batches(fetched.records or b"")[:1]:
            if header.records_count:  # the last offset may be that of a marker
                return header.base_offset, fingerprint(batch)
    return None
