"""Parses lines of input as records: text, or JSON."""

from __future__ import annotations

import base64
import binascii
import json
import re
import time
from collections.abc import Callable, Iterator, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, NamedTuple

from metadata.input.dates import moment_ms
from metadata.input.files import RECORDS, InvalidFile, Source, decoded, lines, parse_json

if TYPE_CHECKING:
    from partitions.tools.registry_client.encoding import RegistryEncoder

NOW = 0
"""With this timestamp, librdkafka gives a record the current time."""
_KNOWN = frozenset(("key", "value", "headers", "timestamp_ms", "partition"))
_OF_KCAT = {"payload": "value", "ts": "timestamp_ms"}
_OF_SCHEMAS = ("key_schema", "value_schema")
_ACCEPTED = frozenset((*_KNOWN, *_OF_KCAT, "topic", "offset", "tstype", "broker", *_OF_SCHEMAS))
"""The accepted JSON fields, including ignored ones that `quorate consume --output json` and `kcat
-J` print."""
_BETWEEN = re.compile(r"[\s{:,]*")
_DECODER = json.JSONDecoder()
_INDENTED = (
    "each record needs a line of its own: `jq -c .` writes that, `jq -c '.[]'` for a list, and "
    "PowerShell's `ConvertTo-Json -Compress` for one record"
)

Headers = list[tuple[str, bytes | None]]
Schemas = Mapping[str, "RegistryEncoder"]
"""The encoders of "key" and "value", for those that have a schema."""
_NO_SCHEMAS: Schemas = MappingProxyType({})
KeyCheck = Callable[[int, bool], bool]
"""Gets the number of a line without a key, and whether it is blank. Returns whether to send it."""


class Outgoing(NamedTuple):
    """One record to send."""

    key: bytes | None
    value: bytes | None
    headers: Headers | None = None
    timestamp_ms: int = NOW
    partition: int = -1
    """With -1, the producer's partitioner chooses the partition from the key."""


class TextOptions(NamedTuple):
    """The options that say how a line of text becomes a record's key and value."""

    separator: bytes | None = None
    """Between key and value. A line without it is all value."""
    key_encoding: str = "text"
    value_encoding: str = "text"
    null: bytes | None = None
    """The text that stands for a null key or value."""
    key: bytes | None = None
    """A line without a key of its own gets this key."""


def text_records(
    source: Source, how: TextOptions, admits: KeyCheck | None = None
) -> Iterator[Outgoing]:
    """Yield a record for each line, without its line end. Raises InvalidFile for an invalid
    line."""
    for _, key, value in _split_lines(source, how, admits):
        yield Outgoing(key, value)


def _split_lines(
    source: Source, how: TextOptions, admits: KeyCheck | None
) -> Iterator[tuple[int, bytes | None, bytes | None]]:
    """Yield the number, the key and the value of each line that is to be sent."""
    separator, key_encoding, value_encoding, null, usual_key = how
    decode_key, decode_value = _DECODERS[key_encoding], _DECODERS[value_encoding]
    for number, line in enumerate(lines(source, RECORDS, binary=True), 1):
        key = usual_key
        value: bytes | None = line
        if separator is not None and separator in line:
            key, _, value = line.partition(separator)
        if key == null:
            key = None
        if key is None and admits is not None and not admits(number, not line.strip()):
            continue
        try:
            yield (
                number,
                None if key is None else decode_key(key),
                None if value is None or value == null else decode_value(value),
            )
        except (ValueError, binascii.Error) as error:
            cause = f"not a {key_encoding} key or {value_encoding} value: {error}"
            raise InvalidFile(source, cause, number) from error


def schema_records(
    source: Source, how: TextOptions, schemas: Schemas, admits: KeyCheck | None = None
) -> Iterator[Outgoing]:
    """Yield a record for each line, and encode its JSON key or value with the given schemas. Blank
    lines are skipped if values have a schema."""
    for number, key, value in _split_lines(source, how, admits):
        is_blank = (key is None or how.key is not None) and value is not None and not value.strip()
        if is_blank and "value" in schemas:
            continue
        try:
            yield Outgoing(
                _prefixed(key, schemas.get("key")), _prefixed(value, schemas.get("value"))
            )
        except ValueError as error:
            is_indented = value is not None and value.strip() in (b"[", b"{")
            raise InvalidFile(source, _INDENTED if is_indented else str(error), number) from error


def _prefixed(text: bytes | None, encoder: RegistryEncoder | None) -> bytes | None:
    return text if text is None or encoder is None else encoder.encode(text).prefixed


def json_records(
    source: Source, schemas: Schemas = _NO_SCHEMAS, admits: KeyCheck | None = None
) -> Iterator[Outgoing]:
    """Yield a record for each line, which must be a JSON object. Raises InvalidFile otherwise."""
    for number, line in enumerate(lines(source, RECORDS), 1):
        try:
            text, errors = line.decode(), "strict"
        except UnicodeDecodeError:
            text, errors = line.decode(errors="surrogateescape"), "surrogateescape"
        if not text or text.isspace():
            continue
        try:
            found = parse_json(text, source, number)
        except InvalidFile:
            if text.strip() in ("[", "{"):
                raise InvalidFile(source, _INDENTED, number) from None
            raise
        if errors != "strict" and not (isinstance(found, dict) and "payload" in found):
            decoded(line, source, number)  # only kcat writes any bytes into its strings
        try:
            record = _record(found, text, errors, schemas)
        except UnicodeEncodeError:
            cause = "a string has half of a surrogate pair, or a header's name is not UTF-8"
            raise InvalidFile(source, cause, number) from None
        except ValueError as error:
            raise InvalidFile(source, str(error), number) from error
        if record.key is not None or admits is None or admits(number, False):
            yield record


def _record(found: Any, text: str, errors: str, schemas: Schemas = _NO_SCHEMAS) -> Outgoing:
    """Build a record from the JSON object `found`, parsed from `text`. Raises ValueError."""
    if not isinstance(found, dict):
        raise ValueError("a JSON object is expected")
    if not found.keys() <= _ACCEPTED:
        raise ValueError(
            f"{min(found.keys() - _ACCEPTED)[:80]!r} is not known; the valid fields are "
            f"{', '.join(sorted(_KNOWN))}. Without --input json, each line is sent as it is"
        )
    value = "payload" if "payload" in found else "value"
    timestamp = "ts" if "ts" in found else "timestamp_ms"
    for name in (value, timestamp):
        if _OF_KCAT.get(name) in found:
            raise ValueError(
                f"the line has both fields, but only one of {name} and {_OF_KCAT[name]} is possible"
            )
    headers = _headers(found.get("headers"), errors)
    return Outgoing(
        _field(found, "key", text, errors, schemas, headers),
        _field(found, value, text, errors, schemas, headers),
        headers,
        _timestamp(found, timestamp),
        _number(found, "partition", -1, 2**31 - 1),
    )


def _field(
    found: dict[str, Any],
    name: str,
    text: str,
    errors: str,
    schemas: Schemas,
    headers: Headers | None,
) -> bytes | None:
    """Return the bytes of a record's key or value. A JSON object, list or number is copied from the
    source text, because parsing would lose digits."""
    value, field = found.get(name), _OF_KCAT.get(name, name)
    if value is not None and field in schemas:
        source = _sources(text)[name].encode("utf-8", errors)
        return _with_schema(schemas[field], source, _named_type(found, field), headers or [])
    if f"{field}_schema" in found and field not in schemas:
        raise ValueError(f"the line's {field} was decoded with a schema: give --{field}-schema")
    if isinstance(value, str):
        return value.encode("utf-8", errors)
    if value is None or _is_encoded(value):
        return _bytes(value, errors)
    return _sources(text)[name].encode("utf-8", errors)


def _named_type(found: dict[str, Any], field: str) -> tuple[str | None, str | None]:
    """Return the format and the type's name from a line's `key_schema` or `value_schema`."""
    described = found.get(f"{field}_schema")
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
        return _DECODERS[encoding](text.encode())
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


def _timestamp(found: dict[str, Any], name: str) -> int:
    """Parse a timestamp in milliseconds or as text. -1, which `consume` prints for a record without
    a timestamp, means the current time."""
    given = found.get(name)
    if not isinstance(given, str):
        return NOW if given == -1 else _number(found, name, NOW, 2**63 - 1)
    try:
        return moment_ms(given, time.time_ns() // 1_000_000)
    except ValueError as error:
        raise ValueError(f"{name} {given[:80]!r}: {error}") from error


def _number(found: dict[str, Any], name: str, default: int, most: int) -> int:
    number = found.get(name)
    if number is None:
        return default
    if type(number) is not int or not 0 <= number <= most:
        form = "without quotes or a decimal point"
        raise ValueError(f"{name}: a whole number from 0 to {most} is expected, {form}")
    return number


def _base64(data: bytes) -> bytes:
    return base64.b64decode(data, validate=True)


_DECODERS: dict[str, Callable[[bytes], bytes]] = {
    "text": bytes,
    "hex": binascii.unhexlify,
    "base64": _base64,
}
