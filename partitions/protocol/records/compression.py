"""Compresses the records of a batch, and decompresses them with a size limit.

Compressed data is untrusted. So every decompression has an output limit, and memory grows with the
actual output, not with the size that a length field claims. The output is in memory only once: it
is collected in a `BytesIO`, which hands over its bytes without a copy.

The libraries are imported when a codec is first used, because a broker that only stores and
forwards batches needs none. zstd comes from cramjam, since `compression.zstd` is missing in a
Python that was built without libzstd.
"""

import struct
import zlib
from collections.abc import Callable, Iterator
from enum import IntEnum
from io import SEEK_END, BytesIO

from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records.expansion import of_gzip, of_lz4, of_snappy, of_zstd
from raftlog.types import Buffer

DECOMPRESSED_BYTES_MAX = 64 * 1024 * 1024
"""By default, a batch may decompress to at most this many bytes."""

_GZIP_WINDOW_BITS = 31
_GZIP_MEMBERS_MAX = 16
_TINY_BYTES, _TINY_OUTPUT_BYTES = 1024, 32 * 1024
"""Tiny zstd data first gets a small buffer, as clearing a whole block would double its time."""
_PIECE_BYTES = 256 * 1024
"""gzip and LZ4 are decompressed in pieces of this size, or of the input's if that is larger,
because zlib copies the remaining input for each piece."""
_SNAPPY_RATIO_MAX = 32
"""A snappy block that claims to expand by more than this factor is rejected as corrupt. In valid
data, three bytes yield at most 64 (snappy's format description, section 2.2)."""

_LZ4_MAGIC = b"\x04\x22\x4d\x18"
_LZ4_INDEPENDENT_BLOCKS = 0x20
"""The bit of an LZ4 frame's FLG byte, after the magic, for blocks that refer to no earlier ones."""

_XERIAL_MAGIC = b"\x82SNAPPY\x00"
_XERIAL_HEAD = struct.Struct(">8sii")
_XERIAL_BLOCK_BYTES = 32 * 1024
_INT32 = struct.Struct(">i")


class Codec(IntEnum):
    """The compression codecs, numbered as in bits 0-2 of a batch's attributes."""

    NONE = 0
    GZIP = 1
    SNAPPY = 2
    LZ4 = 3
    ZSTD = 4


LAST_CODEC = Codec.ZSTD.value
DEFAULT_LEVELS = {Codec.GZIP: -1, Codec.LZ4: 9, Codec.ZSTD: 3}
"""Kafka's defaults, for the codecs that have levels."""


def compress(codec: Codec, data: Buffer, level: int | None = None) -> Buffer:
    """Compress `data` in the framing of Kafka's Java client; `level` is Kafka's level."""
    if codec not in DEFAULT_LEVELS:
        return _COMPRESSORS[codec](data)
    return _LEVELLED[codec](data, DEFAULT_LEVELS[codec] if level is None else level)


def decompress(codec: int, data: Buffer, max_bytes: int = DECOMPRESSED_BYTES_MAX) -> Buffer:
    """Decompress `data` to at most `max_bytes`.

    Raises KafkaError: CORRUPT_MESSAGE if it is invalid, MESSAGE_TOO_LARGE if the output is larger,
    UNSUPPORTED_COMPRESSION_TYPE for an unknown codec.
    """
    if codec not in _DECOMPRESSORS:
        raise KafkaError(
            ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, f"compression codec {codec} is unknown"
        )
    return _DECOMPRESSORS[codec](data, max_bytes)


def expected_bytes(codec: int, data: Buffer, max_bytes: int) -> int:
    """Estimate the size of `data` when decompressed, or return any number above `max_bytes` if it
    is larger. Invalid data gives an arbitrary result."""
    return _ESTIMATES[codec](data, max_bytes) if codec in _ESTIMATES else len(data)


def has_linked_blocks(codec: int, data: Buffer) -> bool:
    """Return whether `data` is an LZ4 frame whose blocks refer to earlier ones, which Kafka's Java
    client cannot read."""
    return (
        codec == Codec.LZ4
        and len(data) > len(_LZ4_MAGIC)
        and bytes(data[: len(_LZ4_MAGIC)]) == _LZ4_MAGIC
        and not data[len(_LZ4_MAGIC)] & _LZ4_INDEPENDENT_BLOCKS
    )


def _corrupt(codec: str, reason: object) -> KafkaError:
    return KafkaError(ErrorCode.CORRUPT_MESSAGE, f"{codec} data of the batch is invalid: {reason}")


def _too_large(codec: str, max_bytes: int) -> KafkaError:
    return KafkaError(
        ErrorCode.MESSAGE_TOO_LARGE,
        f"{codec} data of the batch is larger than {max_bytes} bytes when decompressed",
    )


def _identity(data: Buffer) -> Buffer:
    return data


def _bounded_identity(data: Buffer, max_bytes: int) -> Buffer:
    if len(data) > max_bytes:
        raise _too_large("uncompressed", max_bytes)
    return data


def _joined(codec: str, pieces: Iterator[bytes], max_bytes: int) -> bytes:
    out = BytesIO(next(pieces, b""))
    out.seek(0, SEEK_END)
    while out.tell() <= max_bytes:
        piece = next(pieces, None)
        if piece is None:
            return out.getvalue()
        out.write(piece)
    raise _too_large(codec, max_bytes)


def _filled(size: int, decompress_into: Callable[[Buffer, Buffer], int], data: Buffer) -> bytes:
    """Decompress into a buffer of `size` bytes, of which only the written pages take memory."""
    out = BytesIO(bytes(size))
    with out.getbuffer() as view:
        used = decompress_into(data, view)
    out.truncate(used)
    return out.getvalue()


def _piece_bytes(data: Buffer, max_bytes: int) -> int:
    return min(max(_PIECE_BYTES, len(data)), max_bytes + 1)


def _gzip_compress(data: Buffer, level: int) -> Buffer:
    compressor = zlib.compressobj(level, wbits=_GZIP_WINDOW_BITS)
    return compressor.compress(data) + compressor.flush()


def _gzip_decompress(data: Buffer, max_bytes: int) -> Buffer:
    return _joined("gzip", _gzip_pieces(data, _piece_bytes(data, max_bytes)), max_bytes)


def _gzip_pieces(data: Buffer, piece_bytes: int) -> Iterator[bytes]:
    """Decompress one or more gzip members (RFC 1952, section 2.2). Their number is limited, because
    each costs a copy of the remaining input."""
    for _ in range(_GZIP_MEMBERS_MAX):
        member = zlib.decompressobj(wbits=_GZIP_WINDOW_BITS)
        while not member.eof:
            try:
                piece = member.decompress(data, piece_bytes)
            except zlib.error as error:
                raise _corrupt("gzip", error) from None
            if not piece and not member.eof:
                raise _corrupt("gzip", "it ends too early")
            data = member.unconsumed_tail
            yield piece
        data = member.unused_data
        if not data:
            return
    raise _corrupt("gzip", f"more than {_GZIP_MEMBERS_MAX} members")


def _snappy_compress(data: Buffer) -> Buffer:
    """Compress in the framing of xerial's snappy-java: a header, then blocks that are prefixed with
    their length."""
    import cramjam

    out = bytearray(_XERIAL_HEAD.pack(_XERIAL_MAGIC, 1, 1))
    view = memoryview(data)
    for start in range(0, len(view), _XERIAL_BLOCK_BYTES):
        block = bytes(cramjam.snappy.compress_raw(view[start : start + _XERIAL_BLOCK_BYTES]))
        out += _INT32.pack(len(block))
        out += block
    return out


def _snappy_decompress(data: Buffer, max_bytes: int) -> Buffer:
    """Decompress snappy data in xerial's framing, or as the single raw block that librdkafka
    writes."""
    view = memoryview(data)
    if bytes(view[: len(_XERIAL_MAGIC)]) != _XERIAL_MAGIC:
        return _snappy_block(view, max_bytes)
    return _joined("snappy", _snappy_blocks(view, max_bytes), max_bytes)


def _snappy_blocks(view: memoryview, max_bytes: int) -> Iterator[bytes]:
    position = _XERIAL_HEAD.size
    if position > len(view):
        raise _corrupt("snappy", "its header is cut off")
    while position < len(view):
        start = position + _INT32.size
        if start > len(view):
            raise _corrupt("snappy", "a block's length is cut off")
        (size,) = _INT32.unpack_from(view, position)
        position = start + size
        if size < 0 or position > len(view):
            raise _corrupt("snappy", f"a block of {size} bytes does not fit")
        block = _snappy_block(view[start:position], max_bytes)
        max_bytes -= len(block)
        yield block


def _snappy_block(block: memoryview, max_bytes: int) -> bytes:
    import cramjam

    try:
        size = cramjam.snappy.decompress_raw_len(block)
        if size > max_bytes:
            raise _too_large("snappy", max_bytes)
        if size > _SNAPPY_RATIO_MAX * len(block):
            raise _corrupt("snappy", f"{len(block)} bytes cannot expand to {size}")
        return _filled(size, cramjam.snappy.decompress_raw_into, block)
    except cramjam.DecompressionError as error:
        raise _corrupt("snappy", error) from None


def _lz4_compress(data: Buffer, level: int) -> Buffer:
    """Compress to an LZ4 frame. As in Kafka, the default level uses the fast compressor, and other
    levels the high-compression one."""
    import lz4.frame

    fast = level == DEFAULT_LEVELS[Codec.LZ4]
    compressed: bytes = lz4.frame.compress(
        data,
        compression_level=0 if fast else max(level, lz4.frame.COMPRESSIONLEVEL_MINHC),
        block_size=lz4.frame.BLOCKSIZE_MAX64KB,
        block_linked=False,
        store_size=False,
    )
    return compressed


def _lz4_decompress(data: Buffer, max_bytes: int) -> Buffer:
    return _joined("lz4", _lz4_pieces(data, _piece_bytes(data, max_bytes)), max_bytes)


def _lz4_pieces(data: Buffer, piece_bytes: int) -> Iterator[bytes]:
    """Decompress exactly one LZ4 frame, and reject trailing bytes."""
    import lz4.frame

    context = lz4.frame.create_decompression_context()
    rest = memoryview(data)
    is_done = False
    while not is_done:
        try:
            piece, read, is_done = lz4.frame.decompress_chunk(context, rest, piece_bytes)
        except RuntimeError as error:
            raise _corrupt("lz4", error) from None
        if not piece and not is_done:
            raise _corrupt("lz4", "it ends too early")
        rest = rest[read:]
        yield piece
    if rest:
        raise _corrupt("lz4", f"{len(rest)} bytes follow the frame")


def _zstd_compress(data: Buffer, level: int) -> Buffer:
    import cramjam

    return bytes(cramjam.zstd.compress(data, level))


def _zstd_decompress(data: Buffer, max_bytes: int) -> Buffer:
    """Decompress zstd data. Only tiny data, or that of several frames, may need another attempt
    with a larger buffer."""
    import cramjam

    is_tiny = len(data) <= _TINY_BYTES
    size = min(_TINY_OUTPUT_BYTES if is_tiny else of_zstd(data, max_bytes), max_bytes)
    while True:
        try:
            return _filled(size, cramjam.zstd.decompress_into, data)
        except cramjam.DecompressionError as error:
            if "failed to write whole buffer" not in str(error):
                raise _corrupt("zstd", error) from None
            if size == max_bytes:
                raise _too_large("zstd", max_bytes) from None
            size = min(max(size * 4, of_zstd(data, max_bytes)), max_bytes)


_COMPRESSORS: dict[int, Callable[[Buffer], Buffer]] = {
    Codec.NONE: _identity,
    Codec.SNAPPY: _snappy_compress,
}
_LEVELLED: dict[int, Callable[[Buffer, int], Buffer]] = {
    Codec.GZIP: _gzip_compress,
    Codec.LZ4: _lz4_compress,
    Codec.ZSTD: _zstd_compress,
}
_ESTIMATES: dict[int, Callable[[Buffer, int], int]] = {
    Codec.GZIP: of_gzip,
    Codec.SNAPPY: of_snappy,
    Codec.LZ4: of_lz4,
    Codec.ZSTD: of_zstd,
}
_DECOMPRESSORS: dict[int, Callable[[Buffer, int], Buffer]] = {
    Codec.NONE: _bounded_identity,
    Codec.GZIP: _gzip_decompress,
    Codec.SNAPPY: _snappy_decompress,
    Codec.LZ4: _lz4_decompress,
    Codec.ZSTD: _zstd_decompress,
}
