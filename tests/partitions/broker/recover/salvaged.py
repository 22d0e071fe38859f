"""Reads what was salvaged."""

from partitions.protocol.records import iter_records, split_batches


async def offsets_of(client, topic):
    found, offset, end = [], 0, await client.list_offsets(topic, 0)
    while offset < end:
        for header, batch in split_batches((await client.fetch(topic, 0, offset)).records):
            found += [record.offset for record in iter_records(batch)]
            offset = header.next_offset
    return found
