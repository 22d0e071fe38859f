"""Works out from its records what a new process must know about the copy of a partition."""

from __future__ import annotations

from typing import Final

from partitions.client import Client, TopicPartition, imports, records
from partitions.copy.batches import fingerprint
from partitions.copy.mirror import tails
from partitions.copy.model import Span
from partitions.records import split_batches

KEYS_MAX: Final = 2_000_000
"""A partition with more keys is not compared, because their hashes are held in memory."""


async def last_batch(
    target: Client, place: TopicPartition, filled: imports.Filled
) -> tuple[int, int] | None:
    """Return what `Position.last_batch` needs, because the source's epochs are not stored."""
    for offset in range(filled.end - 1, max(filled.log_start, filled.end - 2) - 1, -1):
        fetched = await records.fetch(target, place, offset, max_bytes=1)
        for header, batch in split_batches(fetched.records or b"")[:1]:
            if header.records_count:  # the last offset may be that of a marker
                return header.base_offset, fingerprint(batch)
    return None


async def may_lack_tombstones(
    source: Client, target: Client, place: TopicPartition, span: Span, filled: imports.Filled
) -> bool:
    """Does the copy have a value for a key of which the source has no record any more?"""
    keys: set[int] = set()
    at = max(span.start, filled.log_start)
    while at < filled.end:
        found, at = await tails.read_some(target, place, at, filled.end)
        for record in found:
            (keys.discard if record.value is None else keys.add)(hash(record.key))
        if len(keys) > KEYS_MAX:
            return True
    at = span.start
    while keys and at < span.end:
        found, at = await tails.read_some(source, place, at, span.end)
        keys.difference_update([hash(record.key) for record in found])
    return bool(keys)
