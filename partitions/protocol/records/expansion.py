"""Estimates from its framing how many bytes compressed data has when it is decompressed.

The data is not checked, and may lie. So an estimate only chooses a buffer or a thread, and the
limit on the output is enforced while decompressing. Each walk over blocks ends above `max_bytes`.
"""

from typing import Final

from raftlog.types import Buffer

_USUAL_RATIO: Final = 4
_ZSTD_BLOCK_BYTES: Final = 128 * 1024
_ZSTD_RUN_BLOCK: Final = 1
_LZ4_BLOCK_BYTES_MIN: Final = 64 * 1024


def of_gzip(data: Buffer, max_bytes: int) -> int:
    """Return the size in the trailer of the last member (RFC 1952, section 2.3.1)."""
    return int.from_bytes(data[-4:], "little")


def of_snappy(data: Buffer, max_bytes: int) -> int:
    """Guess the size, which is at most eight times the result."""
    return _USUAL_RATIO * len(data)


def of_lz4(data: Buffer, max_bytes: int) -> int:
    """Count the blocks of the frame as full, and guess the size of the last."""
    if len(data) < 7:
        return 0
    flags, block_bytes = data[4], max(_LZ4_BLOCK_BYTES_MIN, 256 << 2 * (data[5] >> 4 & 7))
    at = 7 + (8 if flags & 0x08 else 0) + (4 if flags & 0x01 else 0)
    checksum_bytes = 4 if flags & 0x10 else 0
    full = total = 0
    while total <= max_bytes and (size := int.from_bytes(data[at : at + 4], "little") & 0x7FFFFFFF):
        total = full + min(block_bytes, _USUAL_RATIO * size)
        full += block_bytes
        at += 4 + size + checksum_bytes
    return total


def of_zstd(data: Buffer, max_bytes: int) -> int:
    """Return the most that the blocks of the first frame can hold (RFC 8878, section 3.1.1)."""
    if len(data) < 5:
        return 0
    flags = data[4]
    is_one_segment = flags >> 5 & 1
    size_bytes = (is_one_segment, 2, 4, 8)[flags >> 6]
    at = 6 - is_one_segment + (0, 1, 2, 4)[flags & 3] + size_bytes
    total, is_last = 0, False
    while total <= max_bytes and at < len(data) and not is_last:
        head = int.from_bytes(data[at : at + 3], "little")
        at += 3 + (1 if head >> 1 & 3 == _ZSTD_RUN_BLOCK else head >> 3)
        total, is_last = total + _ZSTD_BLOCK_BYTES, bool(head & 1)
    return total
