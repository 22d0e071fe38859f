"""Produce records from the console, and hash keys as the common producers' partitioners do."""

from __future__ import annotations

import struct
import zlib
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from partitions.client import Client, TopicPartition, records
from partitions.records import Record, build_batch

_MASK: Final = 0xFFFF_FFFF


def murmur2(key: bytes) -> int:
    """Return Austin Appleby's MurmurHash2 of the key, with Kafka's seed and without the sign
    bit."""
    factor, whole = 0x5BD1E995, len(key) & ~3
    state = 0x9747B28C ^ len(key)
    for (word,) in struct.iter_unpack("<I", key[:whole]):
        word = word * factor & _MASK
        state = (state * factor ^ (word ^ word >> 24) * factor) & _MASK
    if rest := key[whole:]:
        state = (state ^ int.from_bytes(rest, "little")) * factor & _MASK
    state = (state ^ state >> 13) * factor & _MASK
    return (state ^ state >> 15) & _MASK >> 1


PARTITIONERS: Final[Mapping[str, Callable[[bytes], int]]] = {
    "murmur2": murmur2,
    "crc32": zlib.crc32,
}
"""Java's clients partition keys by murmur2 by default, and librdkafka by CRC-32."""


async def send(client: Client, partition: TopicPartition, some: Iterable[Record]) -> int:
    """Write one batch, and return its first offset once a majority has it."""
    batch = bytes(build_batch(some, base_timestamp=client.network.wall_ms()))
    return await records.produce(client, partition, batch)
