"""Recompresses batches whose codec differs from their topic's `compression.type`.

The codec runs on the event loop, and some data takes long to compress. So the compression levels
are limited, and large batches keep their producer's codec, which is safe because consumers read all
codecs. The records themselves are not decoded.
"""

import struct

from metadata.cluster.settings import TopicConfig
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records.compression import DEFAULT_LEVELS, Codec, compress, decompress
from partitions.protocol.records.header import (
    ATTRIBUTES_AT,
    CODEC_MASK,
    HEADER_BYTES,
    LENGTH_PREFIX_BYTES,
    BatchHeader,
)
from partitions.protocol.records.validation import write_crc
from raftlog.types import Buffer

EXPANDED_BYTES_MAX = 1024 * 1024
"""A batch that decompresses to more than this is not recompressed. The slowest codec takes up to
0.5 s for it, which is too short to cause an election."""
LEVEL_MAX = {Codec.GZIP: 6, Codec.LZ4: 6, Codec.ZSTD: 9}
"""Compression levels are capped at these, above which some data takes several seconds. Kafka's
level 9 of LZ4 selects the fast mode."""

_CODECS = {
    "uncompressed": Codec.NONE,
    "gzip": Codec.GZIP,
    "snappy": Codec.SNAPPY,
    "lz4": Codec.LZ4,
    "zstd": Codec.ZSTD,
}
_PUT_LENGTH = struct.Struct(">i").pack_into
_PUT_ATTRIBUTES = struct.Struct(">h").pack_into


def recompressed(
    batch: Buffer, header: BatchHeader, config: TopicConfig, body: Buffer | None = None
) -> bytearray | None:
    """Return the batch in the topic's codec, or None if it stays as it is. The caller must validate
    the result like any batch. Raise CORRUPT_MESSAGE if it cannot be decompressed.

    `body` has its decompressed records, if they are at hand.
    """
    codec = _CODECS[config.compression_type]
    if codec == header.codec:
        return None
    if body is None:
        try:
            body = decompress(header.codec, memoryview(batch)[HEADER_BYTES:], EXPANDED_BYTES_MAX)
        except KafkaError as error:
            if error.code is ErrorCode.MESSAGE_TOO_LARGE:
                return None
            raise
    if len(body) > EXPANDED_BYTES_MAX:
        return None
    anew = bytearray(memoryview(batch)[:HEADER_BYTES])
    anew += compress(codec, body, _level(codec, config))
    _PUT_LENGTH(anew, 8, len(anew) - LENGTH_PREFIX_BYTES)
    _PUT_ATTRIBUTES(anew, ATTRIBUTES_AT, header.attributes & ~CODEC_MASK | codec)
    write_crc(anew)
    return anew


def _level(codec: Codec, config: TopicConfig) -> int | None:
    wanted = {
        Codec.GZIP: config.compression_gzip_level,
        Codec.LZ4: config.compression_lz4_level,
        Codec.ZSTD: config.compression_zstd_level,
    }
    if codec not in wanted or wanted[codec] == DEFAULT_LEVELS[codec]:
        return None
    return min(wanted[codec], LEVEL_MAX[codec])
