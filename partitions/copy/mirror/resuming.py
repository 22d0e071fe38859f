"""Works out from its records what a new process must know about the copy of a partition."""

from __future__ import annotations

from partitions.client import Client, TopicPartition, imports, records
from partitions.copy.batches import fingerprint
from partitions.records import split_batches


async def last_batch(
    target: Client, partition: TopicPartition, filled: imports.Filled
) -> tuple[int, int] | None:
    """Return what `CopyPosition.last_batch` needs, because the source's epochs are not stored."""
    for offset in range(filled.end - 1, max(filled.log_start, filled.end - 2) - 1, -1):
        fetched = await records.fetch(target, partition, offset, max_bytes=1)
        for header, batch in split_batches(fetched.records or b"")[:1]:
            if header.records_count:  # the last offset may be that of a marker
                return header.base_offset, fingerprint(batch)
    return None
