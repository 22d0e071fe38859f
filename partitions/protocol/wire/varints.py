"""Reads and writes unsigned varints and skips tagged fields (KIP-482), for the compiled codecs."""

from partitions.protocol.wire.errors import MalformedFrame
from raftlog.types import Buffer

_LAST_SHIFT = 28


def read_uvarint(buffer: Buffer, position: int) -> tuple[int, int]:
    """Read an unsigned varint at `position`, and return its value and the position after it.

    Raise MalformedFrame if it is longer than five bytes, and IndexError at the buffer's end.
    """
    value = shift = 0
    while True:
        byte = buffer[position]
        position += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value, position
        shift += 7
        if shift > _LAST_SHIFT:
            raise MalformedFrame("a varint is longer than five bytes")


def read_compact_length(buffer: Buffer, position: int) -> tuple[int, int]:
    """Read the varint length prefix of a compact string or array (KIP-482). Return it as it is
    stored, which is the length plus one, and the position after it.

    A length beyond 31 bits wraps around, as it does in Kafka's Java code.
    """
    value, position = read_uvarint(buffer, position)
    return (value - 1 + 2**31) % 2**32 - 2**31 + 1, position


def write_uvarint(out: bytearray, value: int) -> None:
    """Append a non-negative number to `out` as an unsigned varint."""
    while value >= 0x80:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)


def skip_tags(buffer: Buffer, position: int) -> int:
    """Skip a section of unknown tagged fields, and return the position after it."""
    end = len(buffer)
    count, position = read_uvarint(buffer, position)
    for _ in range(count):
        _, position = read_uvarint(buffer, position)
        size, position = read_uvarint(buffer, position)
        position += size
        if position > end:
            raise MalformedFrame("a tagged field is longer than what is left of the frame")
    return position
