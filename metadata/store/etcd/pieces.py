"""Encodes responses of any size piece by piece, as fast as the client reads them."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from raftlog.types import Buffer

_LENGTH_DELIMITED = 2


class Large:
    """A protobuf message that is too large to build in memory at once.

    It consists of a small `message`, and further `fields` whose items are produced while they are
    encoded.

    Each field is a name and an iterable of items. An item is a message, another `Large`, or a
    memoryview for a field of bytes. An item None adds nothing, and lets the encoder pause for other
    work. The iterables must allow several passes.
    """

    __slots__ = ("fields", "message", "size")

    def __init__(self, message: Any, *fields: tuple[str, Iterable[Any]]) -> None:
        self.message = message
        self.fields = fields
        self.size: int | None = None
        """The size of the protobuf encoding, once it has been counted."""


class Mapped:
    """Like `map`, but can be iterated several times; each time makes the items anew."""

    def __init__(self, make: Callable[[Any], Any], source: Iterable[Any]) -> None:
        self._make = make
        self._source = source

    def __iter__(self) -> Iterator[Any]:
        return map(self._make, self._source)


def as_protobuf(large: Large) -> Iterator[Buffer]:
    """Serialize a large message in pieces. Empty pieces let the caller do other work."""
    yield large.message.SerializeToString()
    for name, items in large.fields:
        number = large.message.DESCRIPTOR.fields_by_name[name].number
        tag = _varint(number << 3 | _LENGTH_DELIMITED)
        for item in items:
            if item is None:
                yield b""
            elif type(item) is memoryview:
                yield tag + _varint(len(item))
                yield item
            elif type(item) is Large:
                # Protobuf puts a nested message's size first, so encode it once just to count.
                if item.size is None:
                    size = 0
                    for piece in as_protobuf(item):
                        size += len(piece)
                        yield b""
                    item.size = size
                yield tag + _varint(item.size)
                yield from as_protobuf(item)
            else:
                data = item.SerializeToString()
                yield tag + _varint(len(data)) + data


def _varint(number: int) -> bytes:
    if number < 0x80:
        return bytes((number,))
    return bytes((number & 0x7F | 0x80,)) + _varint(number >> 7)
