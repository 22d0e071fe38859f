"""Formats consumed records for stdout, with a template or as lines of JSON."""

from __future__ import annotations

import base64
import binascii
import json
import re
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from cli.terminal.output import for_terminal
from metadata.input.text import LAYOUT, printable, printable_json
from metadata.input.units import ESCAPE, unescape
from partitions.tools.errors import Failed, Invalid
from partitions.tools.librdkafka.messages import ask_headers

if TYPE_CHECKING:
    from confluent_kafka import Message

    from partitions.tools.target import Target

Printer = Callable[["Message"], bytes]
Encoder = Callable[[bytes], bytes]
HeaderReader = Callable[["Message"], Any]
Decode = Callable[["Message", str], tuple[object, dict[str, Any]] | None]
"""A function of this type decodes a message's "key" or "value". It returns the JSON value and a
description of its schema, or None if there is no schema."""

DEFAULT_FORMAT = r"%s\n"
ENCODINGS = ("text", "hex", "base64")
_ENCODERS: dict[str, Encoder] = {
    "text": bytes,
    "hex": binascii.hexlify,
    "base64": base64.b64encode,
}
_KNOWN = (
    "%t topic, %p partition, %o offset, %k key, %s value, %h headers, %T timestamp (ms), "
    "%K and %S bytes of key and value"
)
FORMAT_HELP = f"{_KNOWN}, \\n \\t \\x1f."
_TOKEN = re.compile(rf"%.?|{ESCAPE.pattern}", re.DOTALL)


def headers_of(message: Message) -> Any:
    """Return a message's headers. Fail if a name is not UTF-8, which Kafka stores but
    confluent-kafka cannot read.

    After a failure, do not request that message's headers again: it then returns a list that
    crashes Python.
    """
    try:
        return ask_headers(message) or ()
    except (UnicodeDecodeError, SystemError):
        raise Failed(
            f"the name of a header is not UTF-8 at offset {message.offset()} of {message.topic()} "
            f"partition {message.partition()}"
        ) from None


def exact_headers(target: Target) -> HeaderReader:
    """Return a function that reads a message's headers, and fetches the record again with our own
    client if a name is not UTF-8."""
    stored: Any = None
    failed: Message | None = None

    def read(message: Message) -> Any:
        nonlocal stored, failed
        if message is not failed:
            try:
                return headers_of(message)
            except Failed:
                failed = message
        from partitions.tools.librdkafka.headers import StoredHeaders

        stored = stored or StoredHeaders(target)
        return stored.of(message)

    return read


def formatter(
    template: str,
    key: str = "text",
    value: str = "text",
    *,
    terminal: bool = False,
    headers: HeaderReader = headers_of,
    decode: Decode | None = None,
) -> Printer:
    """Compile a --format template, with kcat's letters, into a function that renders a record.

    With `terminal`, control characters in records are escaped. Raises Invalid for an unknown
    letter, and for a template such as `json`, with which other tools select JSON output.
    """
    if template.lower() in ("json", "jsonl", "ndjson"):
        raise Invalid(f"--format takes a template, not the word {template}", "use --output json")
    fields = _fields(_ENCODERS[key], _ENCODERS[value], headers)
    if decode is not None:
        fields["%k"] = _decoding(decode, "key", fields["%k"])
        fields["%s"] = _decoding(decode, "value", fields["%s"])
    if terminal:
        fields = {
            name: _escaping(field, LAYOUT if name == "%s" else "") for name, field in fields.items()
        }
    parts: list[bytes | Printer] = []
    position = 0
    for match in _TOKEN.finditer(template):
        parts.append(template[position : match.start()].encode(errors="surrogateescape"))
        token = match.group()
        part = unescape(token) if token.startswith("\\") else fields.get(token)
        if token == "%v":
            raise Invalid("--format: %v is not known", "the value is %s")
        if part is None:
            raise Invalid(f"--format: {token} is not known; {_KNOWN} and %% are the valid fields")
        parts.append(part)
        position = match.end()
    parts.append(template[position:].encode(errors="surrogateescape"))
    parts = [part for part in parts if part]

    def render(message: Message) -> bytes:
        return b"".join([part if isinstance(part, bytes) else part(message) for part in parts])

    return render


def _decoding(decode: Decode, field: str, otherwise: Printer) -> Printer:
    def render(message: Message) -> bytes:
        found = decode(message, field)
        if found is None:
            return otherwise(message)
        return json.dumps(found[0], ensure_ascii=False).encode(errors="backslashreplace")

    return render


def _escaping(field: Printer, keep: str) -> Printer:
    return lambda message: for_terminal(printable(field(message), keep))


def _fields(key: Encoder, value: Encoder, headers: HeaderReader) -> dict[str, Printer]:
    return {
        "%%": lambda message: b"%",
        "%t": lambda message: (message.topic() or "").encode(),
        "%p": lambda message: b"%d" % (message.partition() or 0),
        "%o": lambda message: b"%d" % (message.offset() or 0),
        "%k": lambda message: key(_bytes(message.key())),
        "%s": lambda message: value(_bytes(message.value())),
        "%K": lambda message: b"%d" % len(_bytes(message.key())),
        "%S": lambda message: b"%d" % len(_bytes(message.value())),
        "%h": lambda message: _headers(headers(message)),
        "%T": lambda message: b"%d" % message.timestamp()[1],
    }


def _headers(headers: Any) -> bytes:
    """Format headers as `name=value`, separated by commas."""
    return b",".join(b"%b=%b" % (_bytes(name), _bytes(value)) for name, value in headers)


def _bytes(data: bytes | str | None) -> bytes:
    return data.encode(errors="surrogateescape") if isinstance(data, str) else data or b""


def json_lines(
    key: str = "text",
    value: str = "text",
    *,
    terminal: bool = False,
    headers: HeaderReader = headers_of,
    decode: Decode | None = None,
) -> Printer:
    """Return a function that renders a record as a line of JSON for `quorate produce --input json`.

    With the encoding `text`, bytes that are not UTF-8 become {"base64": ...}; with another, all
    bytes become {"hex": ...} or {"base64": ...}. A decoded key or value is accompanied by
    `key_schema` or `value_schema`.
    """

    def render(message: Message) -> bytes:
        record: dict[str, Any] = {
            "topic": message.topic(),
            "partition": message.partition(),
            "offset": message.offset(),
            "timestamp_ms": message.timestamp()[1],
            "key": json_value(message.key(), key),
            "value": json_value(message.value(), value),
            "headers": [[json_value(name), json_value(data)] for name, data in headers(message)],
        }
        for field in ("key", "value"):
            if decode is not None and (found := decode(message, field)):
                record[field], record[f"{field}_schema"] = found
        line = json.dumps(record, ensure_ascii=False)
        return (printable_json(line) if terminal else line).encode(
            errors="backslashreplace"
        ) + b"\n"

    return render


def json_value(data: bytes | str | None, encoding: str = "text") -> str | dict[str, str] | None:
    """Represent bytes in JSON: as a string if `encoding` is `text` and they are UTF-8, and
    otherwise as {"hex": ...} or {"base64": ...}."""
    if data is None:
        return None
    raw = _bytes(data)
    if encoding == "text":
        try:
            return raw.decode()
        except UnicodeDecodeError:
            encoding = "base64"
    return {encoding: _ENCODERS[encoding](raw).decode()}
