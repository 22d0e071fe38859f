"""Formats consumed records for stdout, with a template or as lines of JSON.

A printer works on many records at once: it makes a list for each field, and fills all lines in one
call.
"""

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from cli.records.encodings import ENCODERS, json_value
from cli.terminal import exact_json
from cli.terminal.output import for_terminal
from metadata.input.text import LAYOUT, printable, printable_json
from metadata.input.units import ESCAPE, unescape
from partitions.clients.tools.errors import Invalid
from partitions.protocol.records.unpacking import (
    ALL_FIELDS,
    Headers,
    NeededFields,
    PartitionRecords,
)

Decoded = tuple[object, dict[str, Any]] | None
"""A key or value as JSON's types, with a description of its schema, or None if it has no schema."""
Decode = Callable[[PartitionRecords, str], list[Decoded]]
"""A function of this type decodes each record's "key" or "value"."""
_Column = Callable[[PartitionRecords], Sequence[Any]]

DEFAULT_FORMAT = r"%s\n"
_KNOWN = (
    "%t topic, %p partition, %o offset, %k key, %s value, %h headers, %T timestamp (ms), "
    "%K and %S bytes of key and value"
)
FORMAT_HELP = f"{_KNOWN}, \\n \\t \\x1f."
_TOKEN = re.compile(rf"%.?|{ESCAPE.pattern}", re.DOTALL)
_NUMBERS: dict[str, _Column] = {
    "%p": lambda records: [records.partition] * len(records),
    "%o": lambda records: records.offsets,
    "%T": lambda records: records.timestamps,
    "%K": lambda records: [len(each or b"") for each in records.keys],
    "%S": lambda records: [len(each or b"") for each in records.values],
}
_JSON_LINE = (
    b'{"topic": %b, "partition": %d, "offset": %%d, "timestamp_ms": %%d, "key": %%b, '
    b'"value": %%b, "headers": %%b%%b%%b}\n'
)


class Printer(NamedTuple):
    """Renders records, from the fields that it needs."""

    render: Callable[[PartitionRecords], bytes]
    needed: NeededFields = ALL_FIELDS


def formatter(
    template: str,
    key: str = "text",
    value: str = "text",
    *,
    terminal: bool = False,
    decode: Decode | None = None,
) -> Printer:
    """Compile a --format template, with kcat's letters.

    With `terminal`, control characters in records are escaped. Raises Invalid for an unknown
    letter, and for a template such as `json`, with which other tools select JSON output.
    """
    if template.lower() in ("json", "jsonl", "ndjson"):
        raise Invalid(f"--format takes a template, not the word {template}", "use --output json")
    texts: dict[str, _Column] = {
        "%t": lambda records: [records.topic.encode()] * len(records),
        "%k": partial(_texts, "key", key, decode),
        "%s": partial(_texts, "value", value, decode),
        "%h": lambda records: list(map(_headers, records.headers)),
    }
    if terminal:
        texts = {x: partial(_escaped, texts[x], LAYOUT if x == "%s" else "") for x in texts}
    line, columns, position = b"", [], 0
    for match in _TOKEN.finditer(template):
        line += template[position : match.start()].encode(errors="surrogateescape")
        token, position = match.group(), match.end()
        if token.startswith("\\") or token == "%%":
            line += (b"%" if token == "%%" else unescape(token)).replace(b"%", b"%%")
        elif column := texts.get(token) or _NUMBERS.get(token):
            line += b"%b" if token in texts else b"%d"
            columns.append(column)
        elif token == "%v":
            raise Invalid("--format: %v is not known", "the value is %s")
        else:
            raise Invalid(f"--format: {token} is not known; {_KNOWN} and %% are the valid fields")
    line += template[position:].encode(errors="surrogateescape")
    used = {match.group() for match in _TOKEN.finditer(template)}
    needed = NeededFields(
        timestamps="%T" in used,
        keys=not used.isdisjoint(["%k", "%K"]),
        headers="%h" in used or decode is not None,
    )
    return Printer(lambda some: _lines(line, len(some), [each(some) for each in columns]), needed)


def _lines(line: bytes, count: int, columns: list[Sequence[Any]]) -> bytes:
    """Fill `count` copies of a format with the items of `columns`."""
    if line == b"%b\n":  # This copies large values only once.
        return b"\n".join([*columns[0], b""])
    items: list[object] = [None] * (count * len(columns))
    for number, column in enumerate(columns):
        items[number :: len(columns)] = column
    return line * count % tuple(items)


def _texts(
    field: str, encoding: str, decode: Decode | None, records: PartitionRecords
) -> list[bytes]:
    texts = [each or b"" for each in (records.keys if field == "key" else records.values)]
    if encoding != "text":
        texts = list(map(ENCODERS[encoding], texts))
    return texts if decode is None else _with_decoded(texts, decode(records, field))


def _with_decoded(texts: list[bytes], decoded: list[Decoded]) -> list[bytes]:
    made = iter(_json_of_each([each[0] for each in decoded if each]))
    return [next(made) if each else text for text, each in zip(texts, decoded, strict=True)]


def _escaped(column: _Column, keep: str, records: PartitionRecords) -> list[bytes]:
    return [for_terminal(printable(each, keep)) for each in column(records)]


def _headers(headers: Headers) -> bytes:
    """Format headers as `name=value`, separated by commas."""
    pairs = [(name.encode("utf-8", "surrogateescape"), value or b"") for name, value in headers]
    return b",".join([b"%b=%b" % pair for pair in pairs])


def json_lines(
    key: str = "text",
    value: str = "text",
    *,
    terminal: bool = False,
    decode: Decode | None = None,
) -> Printer:
    """Return a printer of lines of JSON, for `quorate produce --input json`.

    With the encoding `text`, bytes that are not UTF-8 become {"base64": ...}; with another, all
    bytes become {"hex": ...} or {"base64": ...}. A decoded key or value is accompanied by
    `key_schema` or `value_schema`.
    """

    def render(records: PartitionRecords) -> bytes:
        count = len(records)
        texts = {"key": _json_texts(records.keys, key), "value": _json_texts(records.values, value)}
        schemas = {field: [b""] * count for field in texts}
        if decode is not None:
            for field in schemas:
                decoded = decode(records, field)
                texts[field] = _with_decoded(texts[field], decoded)
                name = b', "%b_schema": ' % field.encode()
                made = iter(_json_of_each([each[1] for each in decoded if each]))
                schemas[field] = [name + next(made) if each else b"" for each in decoded]
        headers = [_json_headers(each) if each else b"[]" for each in records.headers]
        line = _JSON_LINE % (json_text(records.topic).replace(b"%", b"%%"), records.partition)
        columns: list[Sequence[Any]] = [records.offsets, records.timestamps, *texts.values()]
        lines = _lines(line, count, [*columns, headers, *schemas.values()])
        if terminal:
            return "\n".join(map(printable_json, lines.decode().split("\n"))).encode()
        return lines

    return Printer(render)


def _json_texts(column: Sequence[bytes | None], encoding: str) -> list[bytes]:
    from msgspec.json import encode

    if encoding == "text":
        with suppress(UnicodeDecodeError):  # Each value then needs a closer look.
            return [b"null" if each is None else encode(each.decode()) for each in column]
    return _json_of_each([json_value(each, encoding) for each in column])


def _json_headers(headers: Headers) -> bytes:
    return json_text([[json_value(name), json_value(data)] for name, data in headers])


def _json_of_each(values: list[object]) -> list[bytes]:
    return [text.encode("utf-8", "backslashreplace") for text in exact_json.dumps_each(values)]


def json_text(value: object) -> bytes:
    """Serialize JSON's types as the commands print them."""
    return exact_json.dumps(value).encode(errors="backslashreplace")
