"""Responses of any size: they are encoded piece by piece, while the client takes them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from raftlog.types import Buffer

_LENGTH_DELIMITED = 2


class Large:
    """A message, with further fields that are not in memory.

    A field is a name and its items: messages, `Large` ones, or a memoryview for a field of bytes.
    None stands for work without an item. The items are iterated several times.
    """

    __slots__ = ("fields", "message", "size")

    def __init__(self, message: Any, *fields: tuple[str, Iterable[Any]]) -> None:
        self.message = message
        self.fields = fields
        self.size: int | None = None
        """Bytes as protobuf, once they were counted."""


class Mapped:
    """Items that are made anew for each iteration."""

    def __init__(self, make: Callable[[Any], Any], source: Iterable[Any]) -> None:
        self._make = make
        self._source = source

    def __iter__(self) -> Iterator[Any]:
        return map(self._make, self._source)


def as_protobuf(large: Large) -> Iterator[Buffer]:
    """The encoded message in pieces. Some are empty, so that none takes long."""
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
