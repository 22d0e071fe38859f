"""Parses Avro, Protobuf and JSON Schema, checks compatibility, and encodes and decodes values.

`parse` gives a `ParsedSchema`, which has the text that a registry stores, and encodes and decodes
values. `check` compares it with earlier versions. References are passed in as texts, so no schema
makes this package read a file or open a connection. Both functions block, may run in any thread,
and abort when they exceed the `limits`. A format's libraries are imported when it is first used.

- All formats share `parsing`, `schema`, `compatibility`, `comparison`, `number_types`, `limits`
  and `errors`.
- Avro is in `avro`, with `avro_types` and `avro_rules`. For its values, `avro_codecs` builds
  `avro_readers` and `avro_writers`, with the conversions of `avro_data` and `avro_defaults`.
- JSON Schema is in `json_schema`, with `json_nodes`, `json_rules`, `patterns` and `json_flaws`.
  `json_text` reads and writes JSON for all formats, and `floats` rounds its numbers.
- Protobuf is in `protobuf`, with `protoc`, `protobuf_rules`, `protobuf_text` and `protobuf_data`.
"""

from partitions.clients.registry.formats import limits
from partitions.clients.registry.formats.compatibility import (
    LEVELS,
    Incompatibility,
    check,
    check_types,
    messages,
)
from partitions.clients.registry.formats.errors import (
    InvalidData,
    InvalidSchema,
    MissingLibrary,
    OverLimit,
)
from partitions.clients.registry.formats.parsing import TYPES, parse, require
from partitions.clients.registry.formats.schema import ParsedSchema

__all__ = [
    "LEVELS",
    "TYPES",
    "Incompatibility",
    "InvalidData",
    "InvalidSchema",
    "MissingLibrary",
    "OverLimit",
    "ParsedSchema",
    "check",
    "check_types",
    "limits",
    "messages",
    "parse",
    "require",
]
