"""Records as bytes for stdout: by a template, or as lines of JSON."""

from __future__ import annotations

import base64
import binascii
import json
import re
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from cli.exits import CommandFailed, ExitCode
from cli.terminal.output import for_terminal
from metadata.input.text import LAYOUT, printable, printable_json
from metadata.input.units import ESCAPE, unescape

if TYPE_CHECKING:
    from confluent_kafka import Message

Printer = Callable[["Message"], bytes]
Encoder = Callable[[bytes], bytes]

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


def formatter(
    template: str, key: str = "text", value: str = "text", *, terminal: bool = False
) -> Printer:
    """Compile a --format template (kcat's letters) into a function of a record.

    `terminal`: escape what it would obey. CommandFailed for unknown letters.
    """
    fields = _fields(_ENCODERS[key], _ENCODERS[value])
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
        if part is None:
            raise CommandFailed(
                f"--format: {match.group()} is not known; {_KNOWN} and %% for a % are",
                ExitCode.USAGE,
            )
        parts.append(part)
        position = match.end()
    parts.append(template[position:].encode(errors="surrogateescape"))
    parts = [part for part in parts if part]

    def render(message: Message) -> bytes:
        return b"".join([part if isinstance(part, bytes) else part(message) for part in parts])

    return render


def _escaping(field: Printer, keep: str) -> Printer:
    return lambda message: for_terminal(printable(field(message), keep))


def _fields(key: Encoder, value: Encoder) -> dict[str, Printer]:
    return {
        "%%": lambda message: b"%",
        "%t": lambda message: (message.topic() or "").encode(),
        "%p": lambda message: b"%d" % (message.partition() or 0),
        "%o": lambda message: b"%d" % (message.offset() or 0),
        "%k": lambda message: key(_bytes(message.key())),
        "%s": lambda message: value(_bytes(message.value())),
        "%K": lambda message: b"%d" % len(_bytes(message.key())),
        "%S": lambda message: b"%d" % len(_bytes(message.value())),
        "%h": _headers,
        "%T": lambda message: b"%d" % message.timestamp()[1],
    }


def headers_of(message: Message) -> Any:
    """CommandFailed if a name is not UTF-8, which Kafka stores and confluent-kafka cannot read."""
    try:
        return message.headers() or ()
    except (UnicodeDecodeError, SystemError):
        raise CommandFailed(
            f"the name of a header is not UTF-8 at offset {message.offset()} of {message.topic()} "
            f"partition {message.partition()}; a --format without %h prints the rest"
        ) from None


def _headers(message: Message) -> bytes:
    """`name=value`, separated by commas."""
    parts = ((header[0].encode(), _bytes(header[1])) for header in headers_of(message))
    return b",".join(b"%b=%b" % part for part in parts)


def _bytes(data: bytes | str | None) -> bytes:
    return data.encode() if isinstance(data, str) else data or b""


def json_lines(key: str = "text", value: str = "text", *, terminal: bool = False) -> Printer:
    """Records as lines of JSON, which `quorate produce --input json` accepts.

    With the encoding `text`, bytes that are not UTF-8 become {"base64": ...}; with another, all
    bytes become {"hex": ...} or {"base64": ...}.
    """

    def render(message: Message) -> bytes:
        record = {
            "topic": message.topic(),
            "partition": message.partition(),
            "offset": message.offset(),
            "timestamp_ms": message.timestamp()[1],
            "key": json_value(message.key(), key),
            "value": json_value(message.value(), value),
            "headers": [[each[0], json_value(each[1], "text")] for each in headers_of(message)],
        }
        line = json.dumps(record, ensure_ascii=False)
        return (printable_json(line) if terminal else line).encode() + b"\n"

    return render


def json_value(data: bytes | str | None, encoding: str = "text") -> str | dict[str, str] | None:
    """Bytes in a JSON document; see `json_lines`."""
    if data is None:
        return None
    raw = _bytes(data)
    if encoding == "text":
        try:
            return raw.decode()
        except UnicodeDecodeError:
            encoding = "base64"
    return {encoding: _ENCODERS[encoding](raw).decode()}
