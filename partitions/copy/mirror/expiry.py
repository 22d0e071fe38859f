"""Finds the mirrored topics whose `retention.ms` would at once delete what their source keeps.

A transaction's marker has the time of its commit, and so keeps a segment of old events alive. A
copy has no markers.
"""

from __future__ import annotations

from collections.abc import Mapping
from math import inf
from typing import Final

from partitions.client import Client, ClientError, TopicPartition, offsets
from partitions.copy.batches import read_chunk
from partitions.copy.model import CopyChunk, SourceTopic
from partitions.copy.retention import FirstSegment, retention_ms
from partitions.errors import KafkaError

READ_BYTES_MAX: Final = 16 * 1024 * 1024
"""Clients wait for a promotion, so it reads at most this much of a partition's old records. If
there are more, it assumes that they fill a segment."""
MARKER_AGE: Final = 0.999
"""A marker counts until it has reached this share of the retention. Every marker is a little
younger than its records, which is no reason to keep them."""


async def expiring_early(
    target: Client,
    copies: Mapping[str, SourceTopic],
    source: Client | None,
    originals: Mapping[str, SourceTopic],
) -> list[str]:
    """Return the names of the `copies` that would lose such records, or may. `originals` has the
    source's topics by name, as far as they are known."""
    now_ms = target.network.wall_ms()
    since = _cutoffs(copies, now_ms, 1)
    here = await _first_since(target, since)
    there = (
        await _first_since(source, _cutoffs(originals, now_ms, MARKER_AGE))
        if source and originals
        else {}
    )
    found: list[str] = []
    for at, since_ms in since.items():
        is_alike = at in here and at in there and here[at] <= there[at]
        if at.topic in found or is_alike:
            continue
        if at not in here or await _may_expire(target, copies[at.topic], at, since_ms, here[at]):
            found.append(at.topic)
    return found


def _cutoffs(
    topics: Mapping[str, SourceTopic], now_ms: int, share: float
) -> dict[TopicPartition, int]:
    return {
        TopicPartition(name, number): now_ms - int(age_ms * share)
        for name, topic in topics.items()
        if 0 <= (age_ms := retention_ms(topic.effective)) < now_ms
        for number in range(len(topic.partitions))
    }


async def _first_since(
    client: Client, times: Mapping[TopicPartition, int]
) -> dict[TopicPartition, float]:
    """Return the offset of each partition's first record or marker from its time on, or infinity.
    A partition whose leader does not answer is left out."""
    return {
        partition: inf if found.offset < 0 else found.offset
        for partition, found in (await offsets.list_offsets(client, times)).items()
        if not isinstance(found, ClientError)
    }


async def _may_expire(
    target: Client, copy: SourceTopic, at: TopicPartition, since_ms: int, first_young: float
) -> bool:
    if (span := copy.partitions[at.partition]) is None:
        return True
    segment = FirstSegment(copy.effective, since_ms, span.start)
    while span.start < first_young and segment.end < span.end and not segment.is_decided:
        try:
            read = await read_chunk(target, at, segment.end, span.end)
        except (ClientError, KafkaError):
            return True
        if not isinstance(read, CopyChunk) or segment.size > READ_BYTES_MAX:
            return True
        segment.add_batches(read.batches, read.end)
    # After a trim or a compaction, the first segment may end anywhere.
    is_unsure = span.start > 0 or copy.tombstones_ms is not None
    return segment.expires or (is_unsure and segment.has_gaps and 0 <= segment.first_ms < since_ms)
