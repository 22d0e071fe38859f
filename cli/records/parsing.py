"""Parses lines of text as records. `json_input` parses lines of JSON."""

import base64
import binascii
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, NamedTuple

from metadata.input.files import RECORDS, InvalidFile, Source, lines

if TYPE_CHECKING:
    from partitions.clients.tools.registry_client.encoding import RegistryEncoder

NOW = 0
"""With this timestamp, librdkafka gives a record the current time."""
INDENTED = (
    "each record needs a line of its own: `jq -c .` writes that, `jq -c '.[]'` for a list, and "
    "PowerShell's `ConvertTo-Json -Compress` for one record"
)

Headers = list[tuple[str, bytes | None]]
Schemas = Mapping[str, "RegistryEncoder"]
"""The encoders of "key" and "value", for those that have a schema."""
KeyCheck = Callable[[int, bool], bool]
"""Gets the number of a line without a key, and whether it is blank. Returns whether to send it.
After it has admitted one line, it admits all."""
RecordFields = tuple[bytes | None, bytes | None, Headers | None, int, int]
"""The fields of an `Outgoing`. Readers yield plain tuples, which are much quicker to create."""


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
    source: Source,
    how: TextOptions,
    schemas: Schemas | None = None,
    admits: KeyCheck | None = None,
) -> Iterator[RecordFields]:
    """Yield a record for each line, without its line end. Raises InvalidFile for an invalid line.

    A key or value with one of the `schemas` is JSON. If values have one, blank lines are skipped.
    """
    separator, key_encoding, value_encoding, null, usual_key = how
    schemas = schemas or {}
    is_encoded = (key_encoding, value_encoding) != ("text", "text")
    key_schema, value_schema = schemas.get("key"), schemas.get("value")
    value: bytes | None
    for number, line in enumerate(lines(source, RECORDS, binary=True), 1):
        key, value = usual_key, line
        if separator is not None:
            before, found, after = line.partition(separator)
            if found:
                key, value = before, after
        if null is not None:
            key = None if key == null else key
            value = None if value == null else value
        if admits is not None and key is None:
            if not admits(number, not line.strip()):
                continue
            admits = None
        if is_encoded:
            try:
                key = None if key is None else DECODERS[key_encoding](key)
                value = None if value is None else DECODERS[value_encoding](value)
            except ValueError as error:
                cause = f"not a {key_encoding} key or {value_encoding} value: {error}"
                raise InvalidFile(source, cause, number) from error
        if schemas:
            is_blank = value is not None and not value.strip()
            if is_blank and value_schema and (key is None or usual_key is not None):
                continue
            try:
                key = key_schema.prefixed(key) if key_schema and key is not None else key
                if value_schema and value is not None:
                    value = value_schema.prefixed(value)
            except ValueError as error:
                is_indented = value is not None and value.strip() in (b"[", b"{")
                raise InvalidFile(
                    source, INDENTED if is_indented else str(error), number
                ) from error
        yield key, value, None, NOW, -1


def _base64(data: bytes) -> bytes:
    return base64.b64decode(data, validate=True)


DECODERS: dict[str, Callable[[bytes], bytes]] = {
    "text": bytes,
    "hex": binascii.unhexlify,
    "base64": _base64,
}
