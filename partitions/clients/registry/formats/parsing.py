"""Parses a schema's text in any format, enforces the size limits, and caches the result."""

import threading
from collections import OrderedDict
from collections.abc import Mapping
from functools import cache
from importlib.util import find_spec
from typing import Final

from partitions.clients.registry.formats import limits
from partitions.clients.registry.formats.errors import (
    InvalidSchema,
    MissingLibrary,
    OverLimit,
    brief,
)
from partitions.clients.registry.formats.schema import ParsedSchema

TYPES: Final = ("AVRO", "PROTOBUF", "JSON")
_PACKAGES: Final = {
    "AVRO": {"fastavro": "fastavro"},
    "PROTOBUF": {
        "google.protobuf": "protobuf",
        "grpc_tools": "grpcio-tools",
        "google.type": "googleapis-common-protos",
    },
    "JSON": {"jsonschema": "jsonschema"},
}
# A parsed schema takes some tens of times the memory of its text, and a small one has overhead.
_CACHED_CHARACTERS_MAX: Final = 2 << 20
_CHARACTERS_MIN: Final = 2048

_Key = tuple[str, str, tuple[tuple[str, str], ...], bool]


class _Cache:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._entries: OrderedDict[_Key, tuple[ParsedSchema, int]] = OrderedDict()
        self._characters = 0

    def get(self, key: _Key) -> ParsedSchema | None:
        with self._lock:
            if key not in self._entries:
                return None
            self._entries.move_to_end(key)
            return self._entries[key][0]

    def put(self, key: _Key, schema: ParsedSchema) -> None:
        characters = max(_CHARACTERS_MIN, len(key[1]) + sum(len(text) for _, text in key[2]))
        with self._lock:
            if key not in self._entries and characters <= _CACHED_CHARACTERS_MAX:
                self._entries[key] = schema, characters
                self._characters += characters
            while self._characters > _CACHED_CHARACTERS_MAX:
                self._characters -= self._entries.popitem(last=False)[1][1]


_cache: Final = _Cache()


def require(*schema_types: str) -> None:
    """Raise MissingLibrary unless the packages for these formats (by default all) are installed."""
    missing = [
        package
        for schema_type in schema_types or TYPES
        for module, package in _PACKAGES[schema_type].items()
        if not _is_installed(module)
    ]
    if missing:
        raise MissingLibrary(
            f"Schemas need packages that are not installed: pip install {' '.join(missing)} "
            "(they are in the extra `registry`; see docs/start/install.md)"
        )


@cache
def _is_installed(module: str) -> bool:
    try:
        return find_spec(module) is not None
    except ModuleNotFoundError:
        return False


def parse(
    schema_type: str,
    text: str,
    references: Mapping[str, str] | None = None,
    *,
    stored: bool = False,
) -> ParsedSchema:
    """Parse a schema of the type AVRO, PROTOBUF or JSON, or raise InvalidSchema.

    `references` maps the names of all direct and indirect references to their texts, each after
    those that it depends on. A `stored` schema was already accepted by some registry, and skips the
    checks that only new schemas must pass, such as that of Avro's defaults.
    """
    references = references or {}
    if schema_type not in TYPES:
        raise InvalidSchema(f"The type {brief(schema_type)} is not one of {', '.join(TYPES)}.")
    key = (schema_type, text, tuple(references.items()), stored)
    if schema := _cache.get(key):
        return schema
    _check_sizes(text, references, stored)
    require(schema_type)
    try:
        schema = _parse(schema_type, text, references, stored)
    except RecursionError:
        raise limits.too_deep() from None
    _cache.put(key, schema)
    # Also cache the schema under its canonical text, which is what the registry stores and parses
    # next. Skip that if earlier releases stored this input differently: other inputs with the same
    # canonical text would inherit those former texts. Only protoc can tell whether a .proto text
    # compiles, so that is never taken for granted.
    is_plain = not any(schema.former_texts(normalized=each) for each in (False, True))
    if is_plain and schema_type != "PROTOBUF" and (schema.canonical != text or not stored):
        _cache.put((schema_type, schema.canonical, key[2], True), schema)
    return schema


def _check_sizes(text: str, references: Mapping[str, str], stored: bool) -> None:
    try:
        size = len(text.encode())
        referenced = sum(len(name.encode() + one.encode()) for name, one in references.items())
    except UnicodeEncodeError:
        raise InvalidSchema("The schema has half of a surrogate pair.") from None
    if not text.strip():
        raise InvalidSchema("The schema is empty.")
    # The stored text can be longer than the one that was registered.
    size_max = limits.REFERENCED_BYTES_MAX if stored else limits.SCHEMA_BYTES_MAX
    for what, amount, limit in (
        ("The schema has {:,} bytes", size, size_max),
        ("The schema has {:,} references", len(references), limits.REFERENCES_MAX),
        ("The schema's references have {:,} bytes", referenced, limits.REFERENCED_BYTES_MAX),
    ):
        if amount > limit:
            raise OverLimit(f"{what.format(amount)}, more than the limit of {limit:,}.")


def _parse(
    schema_type: str, text: str, references: Mapping[str, str], stored: bool
) -> ParsedSchema:
    budget = limits.Budget("Parsing the schema")
    if schema_type == "AVRO":
        from partitions.clients.registry.formats.avro import AvroSchema

        return AvroSchema(text, references, stored, budget)
    if schema_type == "PROTOBUF":
        from partitions.clients.registry.formats.protobuf import ProtobufSchema

        return ProtobufSchema(text, references, budget)
    from partitions.clients.registry.formats.json_schema import JsonSchema

    return JsonSchema(text, references, stored, budget)
