"""Parses lines of JSON as records.

A key or value that is an object, a list or a number is copied from the line and not parsed. So it
keeps its digits, and takes no more memory than its bytes.
"""

import binascii
import json
import re
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec import UNSET, Raw, UnsetType

from cli.records.parsing import DECODERS, INDENTED, NOW, Headers, KeyCheck, RecordFields, Schemas
from metadata.input.dates import moment_ms
from metadata.input.files import (
    DEPTH_MAX,
    MIB,
    RECORDS,
    InvalidFile,
    Source,
    check_text_depth,
    decoded,
    lines,
    parse_json,
)

if TYPE_CHECKING:
    from partitions.clients.tools.registry_client.encoding import RegistryEncoder


class _Line(msgspec.Struct, forbid_unknown_fields=True, gc=False):
    """The accepted fields, also the ignored ones of `quorate consume --output json` and `kcat -J`.
    A missing field of the type Raw is empty."""

    key: Raw = Raw()
    value: Raw = Raw()
    payload: Raw = Raw()
    headers: Raw = Raw()
    timestamp_ms: int | str | UnsetType | None = UNSET
    ts: int | str | UnsetType | None = UNSET
    partition: int | None = None
    key_schema: Raw = Raw()
    value_schema: Raw = Raw()
    topic: Raw = Raw()
    offset: Raw = Raw()
    tstype: Raw = Raw()
    broker: Raw = Raw()


_KNOWN: Final = "headers, key, partition, timestamp_ms, value"
_PARSED: Final = ("timestamp_ms", "ts", "partition")
_NO_HEADERS: Final = Raw(b"[]")
_QUOTE, _BACKSLASH = b'"\\'
_MAY_BE_ENCODED: Final = re.compile(rb'\{\s*"(?:hex"|base64"|[^"]*\\)')
_NOT_FOR_MSGSPEC: Final = {
    re.compile(rb"\\u[dD]"): rb"\\u0",
    re.compile(rb"NaN|-?Infinity"): b"[]",
}
"""What Python's parser accepts beyond msgspec's, with a replacement that both accept."""
_BETWEEN = re.compile(r"[\s{:,]*")
_DECODER = json.JSONDecoder()
_decode_line: Final = msgspec.json.Decoder(_Line).decode
_decode_members: Final = msgspec.json.Decoder(dict[str, Raw]).decode
_decode: Final = msgspec.json.Decoder().decode


def json_records(
    source: Source, schemas: Schemas | None = None, admits: KeyCheck | None = None
) -> Iterator[RecordFields]:
    """Yield a record for each line, which must be a JSON object. Raises InvalidFile otherwise."""
    schemas = schemas or {}
    for number, line in enumerate(lines(source, RECORDS), 1):
        try:
            try:
                found = _decode_line(line)
            except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
                if not line.decode(errors="replace").strip():
                    continue
                found = _unusual(line, source, number)
            errors = "strict"
            if found.payload:  # Only kcat writes any bytes into its strings.
                errors = "strict" if _is_utf8(line) else "surrogateescape"
            elif not line.isascii():
                decoded(line, source, number)
            if len(line) > 2 * DEPTH_MAX and _may_be_deep(line, found.value or found.payload):
                check_text_depth(line, source, number)
            record = _record(found, errors, schemas)
        except InvalidFile:
            raise
        except UnicodeEncodeError:
            cause = "a string has half of a surrogate pair, or a header's name is not UTF-8"
            raise InvalidFile(source, cause, number) from None
        except ValueError as error:
            raise InvalidFile(source, str(error), number) from error
        if record[0] is not None or admits is None or admits(number, False):
            yield record


def _may_be_deep(line: bytes, value: Raw) -> bool:
    """Return False if the line is short apart from a value that is a string."""
    return len(line) - len(value) > 2 * DEPTH_MAX or memoryview(value)[0] != _QUOTE


def _is_utf8(line: bytes) -> bool:
    try:
        line.decode()
    except UnicodeDecodeError:
        return False
    return True


def _unusual(line: bytes, source: Source, number: int) -> _Line:
    """Explain why msgspec has refused a line, or read it if that was only for NaN or half of a
    surrogate pair. A number of a wrong type is left for `_record` to refuse."""
    if line.strip() in (b"[", b"{"):
        raise ValueError(INDENTED)
    if len(line) > MIB:
        check_text_depth(line, source, number)
        _check_without_parsing(line)
    text = line.decode(errors="surrogateescape")
    found = parse_json(text, source, number)
    if not (isinstance(found, dict) and "payload" in found):
        decoded(line, source, number)
    _check_names(found)
    members: dict[str, Any] = {
        name: found[name] if name in _PARSED else Raw(own.encode(errors="surrogateescape"))
        for name, own in _sources(text).items()
    }
    return _Line(**members)


def _check_without_parsing(line: bytes) -> None:
    """Refuse what is no record, before Python's parser builds an object for every few bytes."""
    line = line.decode(errors="replace").encode()
    for pattern, replacement in _NOT_FOR_MSGSPEC.items():
        line = pattern.sub(replacement, line)
    try:
        _check_names(_decode_members(line))
    except msgspec.ValidationError:
        _check_names(None)
    except msgspec.DecodeError as error:
        raise ValueError(f"this is not JSON: {error}") from None


def _check_names(found: object) -> None:
    if not isinstance(found, dict):
        raise ValueError("a JSON object is expected")
    if unknown := found.keys() - _Line.__struct_fields__:
        raise ValueError(
            f"{min(unknown)[:80]!r} is not known; the valid fields are {_KNOWN}. "
            "Without --input json, each line is sent as it is"
        )


def _record(found: _Line, errors: str, schemas: Schemas) -> RecordFields:
    """Build a record from a line's fields. Raises ValueError."""
    if found.payload and found.value:
        raise _both("payload", "value")
    name, timestamp = "timestamp_ms", found.timestamp_ms
    if found.ts is not UNSET:
        if timestamp is not UNSET:
            raise _both("ts", name)
        name, timestamp = "ts", found.ts
    headers = None
    if found.headers and found.headers != _NO_HEADERS:
        headers = _headers(_parsed(bytes(found.headers), errors), errors)
    key, value = bytes(found.key), bytes(found.value or found.payload)
    if schemas or found.key_schema or found.value_schema:
        key_data = _by_schema("key", key, found.key_schema, errors, schemas, headers)
        value_data = _by_schema("value", value, found.value_schema, errors, schemas, headers)
    else:
        key_data, value_data = _content(key, errors), _content(value, errors)
    if type(timestamp) is not int or not 0 <= timestamp < 2**63:
        timestamp = _timestamp(name, timestamp)
    partition = found.partition
    if partition is None:
        partition = -1
    elif type(partition) is not int or not 0 <= partition < 2**31:
        raise _not_a_number("partition", 2**31 - 1)
    return key_data, value_data, headers, timestamp, partition


def _both(name: str, other: str) -> ValueError:
    return ValueError(f"the line has both fields, but only one of {name} and {other} is possible")


def _parsed(text: bytes, errors: str) -> Any:
    return json.loads(text.decode(errors=errors))


def _content(text: bytes, errors: str) -> bytes | None:
    """Return the bytes that the JSON text of a key or value stands for."""
    if text and text[0] == _QUOTE:
        if _BACKSLASH not in text:
            return text[1:-1]
        try:
            string: str = _decode(text)
        except msgspec.DecodeError, UnicodeDecodeError:
            string = _parsed(text, errors)
        return string.encode("utf-8", errors)
    if text in (b"", b"null"):
        return None
    if _MAY_BE_ENCODED.match(text) and _is_encoded(found := _parsed(text, errors)):
        return _bytes(found, errors)
    return text


def _by_schema(
    field: str, text: bytes, described: Raw, errors: str, schemas: Schemas, headers: Headers | None
) -> bytes | None:
    """Return the bytes of the "key" or "value", whose `key_schema` or `value_schema` is
    `described`."""
    if field not in schemas and described:
        raise ValueError(f"the line's {field} was decoded with a schema: give --{field}-schema")
    if field not in schemas or text in (b"", b"null"):
        return _content(text, errors)
    named = _named_type(field, _parsed(bytes(described), errors) if described else None)
    return _with_schema(schemas[field], text, named, headers or [])


def _named_type(field: str, described: object) -> tuple[str | None, str | None]:
    """Return the format and the type's name from a line's `key_schema` or `value_schema`."""
    if not isinstance(described, dict):
        return None, None
    named = described.get("type"), described.get("name") or described.get("title")
    if not all(isinstance(each, str | None) for each in named):
        raise ValueError(f"{field}_schema: text is expected as its type, name and title")
    return named


def _with_schema(
    encoder: RegistryEncoder, text: bytes, named: tuple[str | None, str | None], headers: Headers
) -> bytes:
    """Encode a key or value. If one of `headers` has its schema id, replace that id in place.

    Deserializers prefer the header to a prefix, and a key that gained a prefix would be a new key.
    """
    encoded = encoder.encode(text, *named)
    positions = [n for n, (name, _) in enumerate(headers) if name == encoder.header_name]
    for position in positions:
        headers[position] = encoder.header_name, encoded.header
    return encoded.payload if positions else encoded.prefixed


def _sources(text: str) -> dict[str, str]:
    """Return the source text of each member's value in a valid JSON object, by name."""
    found: dict[str, str] = {}
    end = 0
    while True:
        start = _BETWEEN.match(text, end).end()  # type: ignore[union-attr]
        if text[start] == "}":
            return found
        name, end = _DECODER.raw_decode(text, start)
        start = text.index(":", end) + 1
        while text[start].isspace():
            start += 1
        _, end = _DECODER.raw_decode(text, start)
        found[name] = text[start:end]


def _is_encoded(found: Any) -> bool:
    """Return whether a JSON value stands for bytes: {"hex": text} or {"base64": text}."""
    if not isinstance(found, dict) or len(found) != 1:
        return False
    return isinstance(found.get("hex", found.get("base64")), str)


def _bytes(found: Any, errors: str) -> bytes | None:
    if found is None:
        return None
    if not _is_encoded(found):
        text = found if isinstance(found, str) else json.dumps(found, ensure_ascii=False)
        return text.encode("utf-8", errors)
    ((encoding, text),) = found.items()
    try:
        return DECODERS[encoding](text.encode())
    except binascii.Error as error:
        raise ValueError(f"this is not {encoding}: {error}") from error


def _headers(found: Any, errors: str) -> Headers | None:
    """Parse headers from a list of [name, value], an object, or kcat's flat list of names and
    values.

    Names may repeat in a list. In an object, a list has the values of one name.
    """
    if found is None or found == []:
        return None
    pairs = found
    if isinstance(found, dict):
        lists = {name: some if isinstance(some, list) else [some] for name, some in found.items()}
        pairs = [(name, value) for name, values in lists.items() for value in values]
    elif isinstance(found, list) and isinstance(found[0], str) and len(found) % 2 == 0:
        pairs = list(zip(found[::2], found[1::2], strict=True))
    shaped = isinstance(pairs, list) and all(
        isinstance(pair, list | tuple) and len(pair) == 2 and isinstance(pair[0], str)
        for pair in pairs
    )
    if not shaped:
        raise ValueError("headers: a list of [name as text, value] or an object is expected")
    if any("\0" in name for name, _ in pairs):
        raise ValueError("a header's name has a NUL, at which the client library would cut it")
    # The client library crashes on a name that it cannot encode.
    return [(name.encode().decode(), _bytes(value, errors)) for name, value in pairs]


def _timestamp(name: str, given: object) -> int:
    """Parse a timestamp that is no plain number of milliseconds. -1, which `consume` prints for a
    record without a timestamp, means the current time."""
    if given in (UNSET, None, -1):
        return NOW
    if not isinstance(given, str):
        raise _not_a_number(name, 2**63 - 1)
    try:
        return moment_ms(given, time.time_ns() // 1_000_000)
    except ValueError as error:
        raise ValueError(f"{name} {given[:80]!r}: {error}") from error


def _not_a_number(name: str, most: int) -> ValueError:
    form = "without quotes or a decimal point"
    return ValueError(f"{name}: a whole number from 0 to {most} is expected, {form}")
