"""Turns a key or a value into text for a page."""

import codecs
import re
from itertools import accumulate
from typing import Final, NamedTuple

import msgspec

from cli.records import readable
from cli.servers.console.records.chunks import RecordField
from cli.servers.console.records.schemas import by_schema
from cli.servers.console.visit import Visit
from metadata.input.text import LAYOUT, printable, printable_json

VIEWS: Final = ("auto", "text", "json", "hex")
SHOWN_BYTES: Final = 128 * 1024
"""A page shows at most this many bytes of a key or a value."""
HEX_BYTES: Final = 16 * 1024
DEPTH_MAX: Final = 32
"""JSON that is nested deeper is not indented, because that would multiply its size."""
_STRING: Final = re.compile(rb'"(?:[^"\\]++|\\.)*+"')
_BRACKET: Final = re.compile(rb"[\[\]{}]")
_CONTROL: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1a\x1c-\x1f]")
_ASCII: Final = bytes(byte if 32 <= byte < 127 else ord(".") for byte in range(256))


class Shown(NamedTuple):
    """A record's key or value, formatted as text for a page."""

    kind: str
    """The format in which the bytes were interpreted, such as JSON or hex."""
    text: str
    size: int
    """Bytes of the whole key or value, even if the text is truncated."""
    is_cut: bool = False
    note: str | None = None
    """Why the data is not shown in the requested format."""

    def within(self, characters: int) -> Shown:
        """Return a copy whose text is truncated to this many characters."""
        is_cut = self.is_cut or len(self.text) > characters
        return self._replace(text=self.text[:characters], is_cut=is_cut)


async def decode(
    visit: Visit, topic: str, field: str, data: RecordField, view: str, header: bytes | None
) -> Shown:
    """Format a record's key or value in one of `VIEWS`, using its schema if it has one.

    Every record that a page shows passes through here. `field` is "key" or "value", and `header` is
    the value of the record header that may name the schema.
    """
    if view not in ("auto", "json"):
        return plain(data, view)
    found = await by_schema(visit, topic, field, data, header)
    if found.kind:
        shown = plain(RecordField(found.json, len(found.json)), "json")
        return shown._replace(kind=found.kind, size=data.size)
    shown = plain(data, view)
    return shown._replace(note=found.note or shown.note)


def plain(field: RecordField, view: str = "auto", most: int = SHOWN_BYTES) -> Shown:
    """Format the first `most` bytes as JSON, text or hex, without consulting a schema."""
    data = field.data[:most]
    is_cut = len(data) < field.size
    text = None if view == "hex" else _text(data, is_cut)
    if view == "hex" or (view == "auto" and text is None):
        return Shown("hex", _dump(data[:HEX_BYTES]), field.size, is_cut or len(data) > HEX_BYTES)
    wants_json = view == "json" or (view == "auto" and data.lstrip().startswith((b"{", b"[")))
    if wants_json and text is not None and not is_cut and (indented := _indented(data)):
        laid_out = readable.without_needless_escapes(indented.decode())
        return Shown("JSON", printable_json(laid_out, LAYOUT), field.size)
    note = None
    if view == "json":
        note = "It is too large to be indented." if is_cut else "It is not JSON."
    return Shown(
        "text", printable(data if text is None else text, LAYOUT), field.size, is_cut, note
    )


def integer(field: RecordField) -> str | None:
    """Format a record's key or value as in "int32 7" if its bytes look like the output of Java's
    IntegerSerializer or LongSerializer. Otherwise return None."""
    number = readable.integer(field.data) if field.is_whole else None
    return None if number is None else f"int{8 * field.size} {number}"


def _text(data: bytes, is_cut: bool) -> str | None:
    """Decode UTF-8, or return None for binary data. Truncated data may end within a character."""
    try:
        text = codecs.getincrementaldecoder("utf-8")().decode(data, final=not is_cut)
    except UnicodeDecodeError:
        return None
    return None if _CONTROL.search(text) else text


def _indented(data: bytes) -> bytes | None:
    """Indent JSON without changing its numbers or the order of its keys. Return None if invalid."""
    try:
        compact = msgspec.json.format(data, indent=0)
    except msgspec.DecodeError, RecursionError:
        return None
    brackets = _BRACKET.findall(_STRING.sub(b"", compact))
    depth = max(accumulate(1 if each in b"[{" else -1 for each in brackets), default=0)
    return compact if depth > DEPTH_MAX else msgspec.json.format(compact, indent=2)


def _dump(data: bytes) -> str:
    lines = [(at, data[at : at + 16]) for at in range(0, len(data), 16)]
    return "\n".join(
        f"{at:04x}  {line.hex(' '):47}  {line.translate(_ASCII).decode()}" for at, line in lines
    )
