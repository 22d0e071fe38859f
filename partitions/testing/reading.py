"""Reads whole partitions as a consumer would."""

from collections.abc import Iterable

from partitions.clients.kafka import Client, TopicPartition, offsets, records, results
from partitions.protocol.records import Record, iter_records, with_visibility


async def bounds(client: Client, name: str, partition: int = 0) -> tuple[int, int]:
    """Return a partition's log start offset and its last stable offset."""
    topic_partition = TopicPartition(name, partition)
    found = []
    for time in (offsets.EARLIEST, offsets.LATEST):
        listed = await offsets.list_offsets(client, {topic_partition: time}, committed=True)
        found.append(results(listed)[topic_partition].offset)
    return found[0], found[1]


async def visible(
    client: Client, name: str, partition: int = 0, *, committed: bool = True
) -> list[Record]:
    """Return the records that a consumer sees in a partition, from the log start to the last stable
    offset."""
    at, end = await bounds(client, name, partition)
    found = []
    while at < end:
        part = await records.fetch(client, TopicPartition(name, partition), at, committed=committed)
        aborted = [(e.first_offset, e.producer_id) for e in part.aborted_transactions or ()]
        for header, batch, is_shown in with_visibility(part.records or b"", aborted):
            found += [each for each in iter_records(batch) if is_shown and each.offset >= at]
            at = max(at, header.next_offset)
    return found


def latest(found: Iterable[Record]) -> dict[bytes | None, Record]:
    """Return the latest record of each key, without keys whose latest record is a tombstone."""
    return {key: r for key, r in {r.key: r for r in found}.items() if r.value is not None}
