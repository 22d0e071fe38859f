"""Reads a user's schema file, and detects whether it is Avro, Protobuf or JSON Schema."""

import re
from pathlib import Path
from typing import Final

from metadata.input import files
from metadata.input.files import InvalidFile
from partitions.clients.registry.formats.json_text import without_comments
from partitions.clients.registry.formats.limits import SCHEMA_BYTES_MAX

SCHEMAS: Final = files.FileKind("a schema", 4 * SCHEMA_BYTES_MAX)
"""A file may be larger than its schema, because line ends are converted before it is sent."""
_EXTENSIONS: Final = {".avsc": "AVRO", ".proto": "PROTOBUF"}
_PROTO: Final = re.compile(r"\s*(syntax|edition|package|import|option|message|enum)\b")
_ONLY_AVRO: Final = ("record", "enum", "fixed", "map", "int", "long", "float", "double", "bytes")
_ONLY_JSON: Final = ("object", "integer", "number")
_KEYWORDS: Final = {"$schema", "$id", "$ref", "properties", "oneOf", "anyOf", "allOf"}


def read_schema(path: Path, given_type: str | None, type_option: str = "--type") -> tuple[str, str]:
    """Read a schema file, and return the schema's type (AVRO, PROTOBUF or JSON) and its text.

    Raises InvalidFile. If the type cannot be detected, the message asks for the option
    `type_option`.
    """
    text = files.read_text(path, SCHEMAS)
    if not text.strip():
        raise InvalidFile(path, "the file is empty")
    bare = without_comments(text)
    kind = given_type or _EXTENSIONS.get(files.extension(path))
    if kind == "PROTOBUF" or (kind is None and _PROTO.match(bare)):
        return "PROTOBUF", text
    if kind is None and re.match(r"\s*(@namespace|protocol|namespace)\b", bare):
        raise InvalidFile(
            path, "the file is Avro IDL: `avro-tools idl2schemata` converts it to .avsc"
        )
    document = files.parse_json(bare, path)
    if isinstance(document, dict) and "type" not in document and _is_schema(document.get("schema")):
        raise InvalidFile(
            path, "the file has a schema inside a request: `jq -r .schema` takes it out"
        )
    kind = kind or _type_of(document)
    if kind is None:
        raise InvalidFile(path, f"the file may be Avro or JSON Schema: give {type_option}")
    return kind, bare


def _is_schema(text: object) -> bool:
    return isinstance(text, str) and (text.lstrip()[:1] in '{["' or bool(_PROTO.match(text)))


def _type_of(document: object) -> str | None:
    if isinstance(document, list | str):
        return "AVRO"
    if not isinstance(document, dict):
        return "JSON"
    if document.get("type") in _ONLY_AVRO:
        return "AVRO"
    return "JSON" if document.get("type") in _ONLY_JSON or document.keys() & _KEYWORDS else None
