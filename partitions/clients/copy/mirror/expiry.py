"""Finds the mirrored topics whose retention would delete records as soon as they are promoted.

That can be more than their source deletes. A transaction's marker has the time of its commit, and
so keeps a segment of old events alive. A copy has no markers. The source may also count from the
records' arrival. If the copy does that, it keeps them longer than the source, and is left alone.
"""

from collections.abc import Mapping
from contextlib import suppress
from math import inf
from typing import Final

from partitions.clients.copy.batches import read_chunk
from partitions.clients.copy.model import CopyChunk, OffsetSpan, SourceTopic
from partitions.clients.copy.phases import for_each
from partitions.clients.copy.retention import (
    FirstSegment,
    config_of,
    counts_from_arrival,
    retention_ms,
)
from partitions.clients.kafka import Client, ClientError, TopicPartition, offsets
from partitions.protocol import wire
from partitions.protocol.errors import KafkaError
from partitions.protocol.retention import is_surplus

READ_BYTES_MAX: Final = 16 * 1024 * 1024
"""Clients wait for a promotion, so it reads at most this much of a partition's old records. If
there are more, it assumes that they fill a segment."""
READS_AT_ONCE: Final = 32
NOTICE_READS_MAX: Final = 32
"""A promotion makes at most this many reads for what it only reports."""
NOTICE_BYTES_MAX: Final = 1024 * 1024
"""Those reads leave a partition after this many bytes."""
NOTICE_READS_AT_ONCE: Final = 8
"""So many partitions can be read up to that limit."""
SIZES_S: Final = 5.0
"""A broker has this long to connect, and again to tell its partitions' sizes."""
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
    found: set[str] = set()

    async def check(at: TopicPartition) -> None:
        is_alike = at in here and at in there and here[at] <= there[at]
        if at.topic in found or is_alike:
            return
        if at not in here or await _may_expire(target, copies[at.topic], at, now_ms, here[at]):
            found.add(at.topic)

    # The topics take turns, because one partition that expires spares the reading of the others.
    await for_each(target, sorted(since, key=lambda at: at.partition), check, at_once=READS_AT_ONCE)
    return [name for name in copies if name in found]


def _cutoffs(
    topics: Mapping[str, SourceTopic], now_ms: int, share: float
) -> dict[TopicPartition, int]:
    return {
        TopicPartition(name, number): now_ms - int(age_ms * share)
        for name, topic in topics.items()
        if 0 <= (age_ms := retention_ms(topic.effective)) < now_ms
        and not counts_from_arrival(topic.effective)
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
    sizes, silent = await _sizes(target)
    configs = {name: config_of(copy.effective) for name, copy in copies.items()}

    async def check(at: TopicPartition, span: OffsetSpan) -> None:
        nonlocal reads
        config, size = configs[at.topic], sizes.get(at, 0)
        segment = FirstSegment(config, now_ms, span.start)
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
            found.add((at.topic, f"retention.ms={config.retention_ms}"))
        if is_surplus(segment.limits, first_size, max(size, segment.log_size)):
            found.add((at.topic, f"retention.bytes={config.retention_bytes}"))

    filled = [
        (TopicPartition(name, number), span)
        for name, copy in copies.items()
        for number, span in enumerate(copy.partitions)
        if span and span.start < span.end
    ]
    await for_each(target, filled, lambda each: check(*each), at_once=NOTICE_READS_AT_ONCE)
    notices = [f"topic {name}: {limit} may delete records at once" for name, limit in sorted(found)]
    if any(config.retention_bytes >= 0 for config in configs.values()):
        notices += [
            f"retention.bytes may not be checked: broker {node} did not tell its partitions' sizes"
            for node in silent
        ]
    return notices


async def _sizes(target: Client) -> tuple[dict[TopicPartition, int], list[int]]:
    """Return the bytes of each partition, as far as brokers tell without delay, and the ids of the
    brokers that do not."""
    request, sizes = wire.describe_log_dirs.DescribeLogDirsRequest(topics=None), {}
    brokers = await target.brokers()
    works = {node: target.send(at, request, timeout_s=SIZES_S) for node, at in brokers.items()}
    said = await target.gather(works)
    answers = [each for each in said.values() if not isinstance(each, ClientError)]
    for topic in [topic for a in answers for result in a.results for topic in result.topics]:
        for each in topic.partitions:
            sizes[TopicPartition(topic.name, each.partition_index)] = each.partition_size
    return sizes, [node for node, each in said.items() if isinstance(each, ClientError)]
