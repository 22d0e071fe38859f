"""Faults of requests that Kafka's parser overlooks, so that real clients have them."""

from random import Random

from partitions.protocol.wire.varints import write_uvarint

_CLIENT_ID_AT = 12
_TAILS = (b"", b"\0", b"\0\0\0", b"\xff" * 7)


def sloppy(frame: bytes, is_flexible: bool, random: Random) -> bytes:
    """The request with another header, and with bytes after its body. Both have their size."""
    length = int.from_bytes(frame[_CLIENT_ID_AT : _CLIENT_ID_AT + 2])
    body_at = _CLIENT_ID_AT + 2 + length
    name = frame[_CLIENT_ID_AT + 2 : body_at] + b"\xe9"  # in Latin-1
    tags = bytearray()
    if is_flexible:
        count = random.choice([0, 1, 200])
        write_uvarint(tags, count)
        for tag in range(count):  # a header has no known ones
            write_uvarint(tags, tag)
            tags += b"\x01x"
        body_at += 1
    header = frame[4:_CLIENT_ID_AT] + len(name).to_bytes(2) + name + tags
    request = header + frame[body_at:] + random.choice(_TAILS)
    return len(request).to_bytes(4) + request
