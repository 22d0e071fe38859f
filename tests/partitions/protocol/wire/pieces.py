"""Requests with their lengths apart from the bytes between them, so that a length can lie."""

import struct
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from partitions.protocol.wire.schema import FIXED, LENGTH_CODE, WireField, WireSchema
from partitions.protocol.wire.varints import write_uvarint
from tests.kits.broker.bodies import schema_of


class Length(NamedTuple):
    """How many bytes or elements follow; -1 is null."""

    number: int
    code: str
    """As `struct` writes it; empty for a varint, which is one more than the number."""
    nullable: bool

    @property
    def number_max(self) -> int:
        """The largest that can be written."""
        return (1 << 15 if self.code == "h" else 1 << 31) - 1

    def encode(self) -> bytes:
        """Its bytes, also those of a lie."""
        if self.code:
            return struct.pack(">" + self.code, self.number)
        encoded = bytearray()
        write_uvarint(encoded, self.number + 1)
        return bytes(encoded)


Piece = bytes | Length


def framed(pieces: Sequence[Piece]) -> bytes:
    """All of them after the frame's size."""
    content = b"".join(each.encode() if isinstance(each, Length) else each for each in pieces)
    return struct.pack(">i", len(content)) + content


def lied(pieces: Sequence[Piece], index: int, number: int) -> bytes:
    """The frame when the length at `index` says `number`."""
    length = pieces[index]
    assert isinstance(length, Length)
    return framed([*pieces[:index], length._replace(number=number), *pieces[index + 1 :]])


def request_pieces(key: int, version: int, body: Any) -> Iterator[Piece]:
    """The request without tagged fields and with client id `me`."""
    schema = schema_of(key)
    yield struct.pack(">hhi", key, version, 1)
    yield from (Length(2, "h", nullable=True), b"me")
    if version >= schema.flexible:
        yield b"\0"
    yield from _struct(schema, schema.request, version, body)


def _struct(schema: WireSchema, name: str, version: int, body: Any) -> Iterator[Piece]:
    for field in schema.fields(name, version):
        if field.tag is None:
            yield from _field(schema, field, version, getattr(body, field.name))
    if version >= schema.flexible:
        yield b"\0"


def _field(schema: WireSchema, field: WireField, version: int, value: Any) -> Iterator[Piece]:
    nullable = field.nullable_in(version)
    if not field.is_array:
        if field.type in schema.structs and nullable:
            yield b"\xff" if value is None else b"\x01"
        yield from _value(schema, field.type, version, value, nullable)
        return
    code = "" if version >= schema.flexible else "i"
    yield Length(-1 if value is None else len(value), code, nullable)
    for element in value or ():
        yield from _value(schema, field.element, version, element, nullable=False)


def _value(
    schema: WireSchema, kind: str, version: int, value: Any, nullable: bool
) -> Iterator[Piece]:
    if kind in FIXED:
        yield struct.pack(">" + FIXED[kind], value)
    elif kind in LENGTH_CODE:
        data = value.encode() if isinstance(value, str) else value
        code = "" if version >= schema.flexible else LENGTH_CODE[kind]
        yield Length(-1 if data is None else len(data), code, nullable)
        yield data or b""
    elif value is not None:
        yield from _struct(schema, kind, version, value)
