"""Converts protobuf messages to and from the JSON of etcd's gateway.

Fields have the names of the .proto files. 64-bit integers are strings, bytes are base64, enums are
names, and fields with default values are left out. In requests, integers and enums may be numbers,
names may be in camel case, and base64 may be URL-safe and unpadded. Unknown fields are ignored.

`google.protobuf.json_format` is not used: it accepts invalid base64, and is several times slower.
"""

import json
import re
from binascii import a2b_base64, b2a_base64
from collections.abc import Callable, Iterator
from decimal import Decimal
from functools import cache, partial
from math import inf
from typing import Any, Final, NamedTuple

import msgspec
from google.protobuf.descriptor import Descriptor, FieldDescriptor

from metadata.store.etcd.pieces import Large
from metadata.store.snapshots import LONG_REVISION

VALUES_MAX: Final = 10_000
"""A body may have at most this many JSON values, since each costs far more than its bytes."""
DIGITS_MAX: Final = 20
"""An integer in a JSON request may have at most this many characters, which is enough for 64 bits.
Python is slow to parse much longer ones."""
DEPTH_MAX: Final = 100
"""Messages in a request may nest this deeply; protobuf's own parser has the same limit."""
_STRINGS: Final = (
    FieldDescriptor.TYPE_INT64,
    FieldDescriptor.TYPE_UINT64,
)
"""The integer types that are strings in JSON, because JavaScript rounds large numbers."""
_BASE64_BYTES: Final = 12 * 1024
"""A large value is encoded in slices of this size. A multiple of three needs no padding."""
_SPACE: Final = re.compile(r"[ \t\r\n]*")


class Malformed(ValueError):
    """A request's body is not JSON, or does not match the message's fields."""


class _Field(NamedTuple):
    """How one field of a message is converted from and to JSON."""

    name: str
    read: Callable[[Any, int], Any]
    """Converts a JSON value, given its depth, to an argument of the message's constructor."""
    write: Callable[[Any], Any] | None
    """Converts the field's value to JSON; None if it needs no conversion."""
    has_presence: bool


# --- requests


def read(kind: Any, body: bytes) -> list[Any]:
    """Parse each JSON object in the body as a message of class `kind`, or raise Malformed."""
    if sum(map(body.count, (b"{", b"[", b","))) > VALUES_MAX:
        raise Malformed("the request has too many values")
    try:
        return [kind(**_arguments(kind.DESCRIPTOR, each, 0)) for each in _documents(body.decode())]
    except RecursionError:
        raise Malformed("the request is nested too deeply") from None
    except (TypeError, ValueError, OverflowError) as error:
        raise Malformed(str(error)) from error


def _refuse(constant: str) -> None:
    raise ValueError(f"{constant} is not valid JSON")


def _integer(text: str) -> int:
    if len(text) > DIGITS_MAX:
        raise ValueError("an integer is too long")
    try:
        return int(text)
    except ValueError:
        raise ValueError(f"{text!r} is not an integer") from None


class _Rounded(float):
    """A number of 15 or more digits whose last ones were left out, such as 1.7987693674911e+15."""


def _float(text: str) -> float:
    value = float(text)
    if LONG_REVISION <= abs(value) < inf and int(Decimal(text).as_tuple().exponent) > 0:
        return _Rounded(value)
    return value


_decoder: Final = json.JSONDecoder(parse_int=_integer, parse_float=_float, parse_constant=_refuse)


def _documents(text: str) -> Iterator[Any]:
    """Yield the JSON values that are concatenated in the text."""
    position = _end_of_space(text, 0)
    while position < len(text):
        document, position = _decoder.raw_decode(text, position)
        yield document
        position = _end_of_space(text, position)


def _end_of_space(text: str, position: int) -> int:
    match = _SPACE.match(text, position)
    assert match is not None
    return match.end()


def _arguments(message: Descriptor, document: Any, depth: int) -> dict[str, Any]:
    """Convert a JSON object to the keyword arguments of a message's constructor."""
    if not isinstance(document, dict):
        raise TypeError(f"{message.name} must be an object")
    if depth > DEPTH_MAX:
        raise ValueError("the request is nested too deeply")
    fields = _fields_by_name(message)
    known = ((fields[name], value) for name, value in document.items() if name in fields)
    arguments = {}
    for field, value in known:
        try:
            if value is not None:
                arguments[field.name] = field.read(value, depth)
        except Malformed:
            raise  # it names the innermost field already
        except (TypeError, ValueError) as error:
            raise Malformed(f"{message.name}.{field.name}: {error}") from error
    return arguments


def _read_bytes(value: Any, _depth: int) -> bytes:
    if not isinstance(value, str):
        raise TypeError("bytes must be a string in base64")
    text = value.replace("\r", "").replace("\n", "").replace("-", "+").replace("_", "/")
    return a2b_base64(text if "=" in text else text + "=" * (-len(text) % 4), strict_mode=True)


def _read_integer(value: Any, _depth: int) -> int:
    """Convert a JSON number or string to an integer. The message checks the range later."""
    if type(value) is str:
        return _integer(value)
    if type(value) is not int and not (isinstance(value, float) and value.is_integer()):
        raise TypeError("an integer must be a whole number, or a string with one")
    return int(value)


def _read_revision(value: Any, depth: int) -> int:
    """Refuse a rounded revision, with which a watch would miss changes without an error."""
    if isinstance(value, _Rounded):
        raise ValueError(
            "the client has rounded this revision. Send all its digits, or keep revisions short "
            "with `quorate meta snapshot restore --bump-revision`"
        )
    return _read_integer(value, depth)


def _read_enum(value: Any, depth: int) -> int | str:
    return value if type(value) is str else _read_integer(value, depth)


def _read_flag(value: Any, _depth: int) -> bool:
    if value not in (False, True):
        raise TypeError("a flag must be true or false")
    return bool(value)


def _read_text(value: Any, _depth: int) -> str:
    if type(value) is not str:
        raise TypeError("a text field must be a JSON string")
    return value


def _read_repeated(read_one: Callable[[Any, int], Any], values: Any, depth: int) -> list[Any]:
    if not isinstance(values, list):
        raise TypeError("a repeated field must be an array")
    return [read_one(value, depth) for value in values]


def _reader(field: FieldDescriptor) -> Callable[[Any, int], Any]:
    if field.message_type is not None:
        message = field.message_type
        return lambda value, depth: _arguments(message, value, depth + 1)
    if field.name.rpartition("_")[2] in ("revision", "rev"):
        return _read_revision
    readers: dict[int, Callable[[Any, int], Any]] = {
        field.TYPE_BYTES: _read_bytes,
        field.TYPE_STRING: _read_text,
        field.TYPE_BOOL: _read_flag,
        field.TYPE_ENUM: _read_enum,
    }
    return readers.get(field.type, _read_integer)


# --- responses


def write(message: Any) -> bytes:
    """Serialize a protobuf message as a JSON object."""
    return msgspec.json.encode(_document(message.DESCRIPTOR, message))


def write_pieces(large: Large) -> Iterator[bytes]:
    """Serialize a large message as JSON in pieces. Empty pieces let the caller do other work."""
    start = write(large.message)[:-1]
    comma = b"," if len(start) > 1 else b""
    yield start
    for name, items in large.fields:
        repeated = large.message.DESCRIPTOR.fields_by_name[name].is_repeated
        before = b'%b"%b":%b' % (comma, name.encode(), b"[" if repeated else b"")
        for item in items:
            if item is None:
                yield b""
                continue
            if type(item) is Large:
                yield before
                yield from write_pieces(item)
            elif type(item) is memoryview:
                yield before + b'"'
                for at in range(0, len(item), _BASE64_BYTES):
                    yield b2a_base64(item[at : at + _BASE64_BYTES], newline=False)
                yield b'"'
            else:
                yield before + write(item)
            before = comma = b","
        if repeated and before == b",":
            yield b"]"
    yield b"}"


def _document(kind: Descriptor, message: Any) -> dict[str, Any]:
    """Convert a message to a dict for the JSON encoder, which turns bytes into base64."""
    document = {}
    for name, _, convert, has_presence in _fields(kind):
        if has_presence and not message.HasField(name):
            continue
        value = getattr(message, name)
        if value or has_presence:
            document[name] = value if convert is None else convert(value)
    return document


def _writer(field: FieldDescriptor) -> Callable[[Any], Any] | None:
    if field.message_type is not None:
        return partial(_document, field.message_type)
    if field.enum_type is not None:
        names = {number: each.name for number, each in field.enum_type.values_by_number.items()}
        return lambda number: names.get(number, number)
    return str if field.type in _STRINGS else None


# --- fields


@cache
def _fields(message: Descriptor) -> tuple[_Field, ...]:
    """Return the converters of a message's fields, ordered by field number."""
    return tuple(_field(field) for field in sorted(message.fields, key=lambda each: each.number))


@cache
def _fields_by_name(message: Descriptor) -> dict[str, _Field]:
    fields = {field.name: field for field in _fields(message)}
    return {_camel_case(name): field for name, field in fields.items()} | fields


def _camel_case(name: str) -> str:
    return re.sub(r"_(.)", lambda match: match[1].upper(), name)


def _field(field: FieldDescriptor) -> _Field:
    read_one, write_one = _reader(field), _writer(field)
    if not field.is_repeated:
        return _Field(field.name, read_one, write_one, field.has_presence)
    convert = write_one or _same
    return _Field(
        field.name,
        partial(_read_repeated, read_one),
        lambda values: [convert(value) for value in values],
        False,
    )


def _same(value: Any) -> Any:
    return value
