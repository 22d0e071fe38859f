"""Avro, Protobuf and JSON Schema: their texts, their rules of compatibility, and their data.

`parse` gives a `ParsedSchema`, which has the text that a registry stores, and encodes and decodes
values. `check` compares it with earlier versions. References are passed in as texts, so no schema
makes this package read a file or open a connection. Both functions block, may run in any thread,
and end by themselves at the `limits`. A format's libraries are imported when it is first used.
"""

from __future__ import annotations

from partitions.registry.formats import limits
from partitions.registry.formats.compatibility import LEVELS, Incompatibility, check, messages
from partitions.registry.formats.errors import InvalidData, InvalidSchema, MissingLibrary, OverLimit
from partitions.registry.formats.parsing import TYPES, parse, require
from partitions.registry.formats.schema import ParsedSchema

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
    "limits",
    "messages",
    "parse",
    "require",
]
