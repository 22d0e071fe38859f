"""Hashes keys as the common producers do, and finds the one that has placed a topic's keys."""

import math
import struct
import zlib
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final, NamedTuple

KeyHash = Callable[[bytes], int]
PlacedKey = tuple[bytes, int]
"""A record's key and its partition."""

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


def fnv1a(key: bytes) -> int:
    """Return the key's FNV-1a hash as Sarama uses it: the magnitude of its signed 32 bits."""
    state = 0x811C9DC5
    for byte in key:
        state = (state ^ byte) * 0x01000193 & _MASK
    return min(state, 2**32 - state)


PARTITIONERS: Final[Mapping[str, KeyHash]] = {
    "crc32": zlib.crc32,
    "murmur2": murmur2,
    "fnv1a": fnv1a,
}
"""The default partitioners of librdkafka, of Java's clients, and of Sarama."""
DEFAULT: Final = "crc32"
_ODDS: Final = 1000
"""A fit proves nothing if one in this many samples of unrelated keys would fit as well."""


class Fit(NamedTuple):
    """The partitioner that best explains where some keys are."""

    name: str
    missed: int
    """How many of the keys it would send elsewhere. Unless that is 0, a compacted topic's
    partitioner is unknown."""


def best_fit(keys: Iterable[PlacedKey], count: int) -> Fit:
    """Return the partitioner for a topic with `count` partitions and these keys. If several fit
    equally, as in an empty topic, that is the first of `PARTITIONERS`."""
    distinct = set(keys)
    fits = [
        Fit(name, sum(key_hash(key) % count != partition for key, partition in distinct))
        for name, key_hash in PARTITIONERS.items()
    ]
    return min(fits, key=lambda fit: fit.missed)


def prevailing(keys: Collection[PlacedKey], count: int) -> str:
    """Return the partitioner that has placed most of these distinct keys. That is `DEFAULT` if the
    best misses more than half as many as chance would, or if the keys are too few to tell. So the
    choice stays the same if none has placed them, as after partitions were added."""
    fit, size = best_fit(keys, count), len(keys)
    is_most = 2 * fit.missed * count <= size * (count - 1)
    is_proven = _ODDS * math.comb(size, fit.missed) <= count ** (size - fit.missed)
    return fit.name if is_most and is_proven else DEFAULT
