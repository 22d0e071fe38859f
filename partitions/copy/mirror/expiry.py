"""Finds the mirrored topics whose retention would delete records as soon as they are promoted.

That can be more than their source deletes. A transaction's marker has the time of its commit, and
so keeps a segment of old events alive. A copy has no markers.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from math import inf
from typing import Final

from partitions import wire
from partitions.client import Client, ClientError, TopicPartition, offsets
from partitions.copy.batches import read_chunk
from partitions.copy.model import CopyChunk, SourceTopic
from partitions.copy.retention import FirstSegment, config_of, retention_ms
from partitions.errors import KafkaError
from partitions.storage.retention import is_surplus

READ_BYTES_MAX: Final = 16 * 1024 * 1024
"""Clients wait for a promotion, so it reads at most this much of a partition's old records. If
there are more, it assumes that they fill a segment."""
NOTICE_READS_MAX: Final = 32
"""A promotion makes at most this many reads for what it only reports."""
NOTICE_BYTES_MAX: Final = 1024 * 1024
"""Those reads leave a partition after this many bytes."""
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
    for at in since:
        is_alike = at in here and at in there and here[at] <= there[at]
        if at.topic in found or is_alike:
            continue
        if at not in here or await _may_expire(target, copies[at.topic], at, now_ms, here[at]):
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
    target: Client, copy: SourceTopic, at: TopicPartition, now_ms: int, first_young: float
) -> bool:
    if (span := copy.partitions[at.partition]) is None:
        return True
    segment = FirstSegment(config_of(copy.effective), now_ms, span.start)
    while span.start < first_young and segment.end < span.end and not segment.is_decided:
        if segment.size > READ_BYTES_MAX or not await _read_on(target, at, segment, span.end):
            return True
    # After a trim or a compaction, the first segment may end anywhere.
    is_unsure = segment.has_old_gaps and (span.start > 0 or copy.is_compacted)
    return segment.expires or (segment.begins_expired and (is_unsure or segment.rolls_when_idle))


async def _read_on(target: Client, at: TopicPartition, segment: FirstSegment, end: int) -> bool:
    """Add the copy's next batches to `segment`, and return whether they could be read."""
    with suppress(ClientError, KafkaError):
        if isinstance(read := await read_chunk(target, at, segment.end, end), CopyChunk):
            segment.add_batches(read.batches, read.end)
            return True
    return False


async def exceeded_limits(target: Client, copies: Mapping[str, SourceTopic]) -> list[str]:
    """Return a notice for each retention limit that deletes records once the `copies` are open.

    The source may be about to delete them too, but its setting may be a mistake. If the end of the
    first segment is not found quickly, the segment counts as full, with records of equal size.
    """
    now_ms, reads, found = target.network.wall_ms(), 0, set[tuple[str, str]]()
    young = await _first_since(target, _cutoffs(copies, now_ms, 1))
    sizes = await _sizes(target)
    for name, copy in copies.items():
        config = config_of(copy.effective)
        for number, span in enumerate(copy.partitions):
            if not span or span.start == span.end:
                continue
            at, segment = TopicPartition(name, number), FirstSegment(config, now_ms, span.start)
            size = sizes.get(at, 0)
            old_share = (min(young.get(at, 0), span.end) - span.start) / (span.end - span.start)
            is_suspect = old_share > 0 or is_surplus(segment.limits, 0, size)
            while is_suspect and reads < NOTICE_READS_MAX and segment.size < NOTICE_BYTES_MAX:
                reads += 1
                is_read = await _read_on(target, at, segment, span.end)
                if not is_read or segment.is_full or segment.end == span.end:
                    break
            if segment.is_full or segment.end == span.end:
                first_size, expires = segment.size, segment.expires
            else:
                first_size = min(size, config.segment_bytes)
                expires = old_share == 1 or old_share * size > first_size
            if expires or (segment.begins_expired and segment.rolls_when_idle):
                found.add((name, f"retention.ms={config.retention_ms}"))
            if is_surplus(segment.limits, first_size, max(size, segment.log_size)):
                found.add((name, f"retention.bytes={config.retention_bytes}"))
    return [f"topic {name}: {limit} may delete records at once" for name, limit in sorted(found)]


async def _sizes(target: Client) -> dict[TopicPartition, int]:
    """Return the bytes of each partition, as far as brokers tell without delay."""
    request, sizes = wire.describe_log_dirs.DescribeLogDirsRequest(topics=None), {}
    brokers = await target.brokers()
    works = {node: target.send(at, request, timeout_s=2) for node, at in brokers.items()}
    answers = [a for a in (await target.gather(works)).values() if not isinstance(a, ClientError)]
    for topic in [topic for a in answers for result in a.results for topic in result.topics]:
        for each in topic.partitions:
            sizes[TopicPartition(topic.name, each.partition_index)] = each.partition_size
    return sizes
