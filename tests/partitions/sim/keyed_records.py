"""Writes records for compaction."""

from partitions.protocol.records import Record, build_batch
from partitions.testing.client import SimClient

TOPIC = "words"
KEYS = 5


async def write(client: SimClient, first: int, count: int = 60) -> None:
    """Records with a few keys, and their number as value."""
    for number in range(first, first + count):
        record = Record(key=b"%d" % (number % KEYS), value=b"%06d" % number + bytes(200))
        await client.produce(TOPIC, 0, bytes(build_batch([record], base_timestamp=1000)))
