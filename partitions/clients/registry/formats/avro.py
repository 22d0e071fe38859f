"""Implements `ParsedSchema` for Avro.

The library fastavro does the final validation of a new schema's structure.
"""

import json
from collections.abc import Mapping
from functools import cached_property
from typing import Any, Self

import fastavro
from fastavro.schema import SchemaParseException, UnknownType

from partitions.clients.registry.formats import (
    avro_codecs,
    avro_data,
    avro_defaults,
    avro_types,
    avro_writers,
    json_text,
    limits,
)
from partitions.clients.registry.formats.avro_readers import AvroReader, read_long
from partitions.clients.registry.formats.avro_rules import AvroRules
from partitions.clients.registry.formats.comparison import Break, Sides, compare
from partitions.clients.registry.formats.errors import InvalidData, InvalidSchema, brief
from partitions.clients.registry.formats.schema import DecodedValue, ParsedSchema, Warn


class AvroSchema(ParsedSchema):
    schema_type = "AVRO"

    def __init__(
        self, text: str, references: Mapping[str, str], stored: bool, budget: limits.Budget
    ) -> None:
        known: dict[str, avro_types.Type] = {}
        for name, referenced in references.items():
            try:
                avro_types.AvroSchemaReader(known, False, budget).read(_load(referenced))
            except InvalidSchema as error:
                raise type(error)(f"The reference {brief(name)}: {error}") from None
        reader = avro_types.AvroSchemaReader(known, not stored, budget)
        self.root = reader.read(_load(text))
        self._types = known
        self._named = named = known.keys() - reader.defined.keys()
        self.canonical = json_text.compact(avro_types.write(self.root, "canonical", budget, named))
        self.normalized = json_text.compact(
            avro_types.write(self.root, "normalized", budget, named)
        )
        if not stored:
            _check_defaults(reader.defined, budget)
            self._check_structure()

    def _check_structure(self) -> None:
        bare = avro_types.write(self.root, "bare", limits.Budget("Parsing the schema"))
        try:
            fastavro.parse_schema(bare)
        except UnknownType as error:
            raise InvalidSchema(f"The type {brief(error)} is not defined.") from None
        except SchemaParseException as error:
            raise InvalidSchema(f"The schema is not valid Avro: {brief(error)}.") from None

    def formatted(self, name: str | None) -> str:
        if name != "resolved":
            return self.canonical
        budget = limits.Budget("Resolving the schema")
        try:
            return json_text.compact(avro_types.write(self.root, "canonical", budget))
        except RecursionError:
            raise limits.too_deep() from None

    def former_texts(self, *, normalized: bool) -> list[str]:
        style: avro_types.Style = "normalized" if normalized else "canonical"
        budget = limits.Budget("Parsing the schema")
        document = avro_types.write(self.root, style, budget, self._named, as_formerly=True)
        text = json_text.compact(document)
        return [] if text == (self.normalized if normalized else self.canonical) else [text]

    def sorted_text(self) -> str:
        return json_text.compact(json.loads(self.canonical), sort_keys=True)

    def breaks(self, writer: Self, sides: Sides) -> list[Break]:
        return compare(AvroRules(sides), self.root, writer.root, sides)

    @cached_property
    def _named_types(self) -> dict[str, avro_types.Type]:
        types = self.root.inner if self.root.kind == "union" else [self.root]
        return {one.name: one for one in types if one.name}

    def type_names(self) -> list[str]:
        return list(self._named_types)

    def type_aliases(self) -> dict[str, str]:
        return {alias: name for name, one in self._named_types.items() for alias in one.aliases}

    def nested_aliases(self) -> dict[str, str]:
        return {alias: name for name, one in self._types.items() for alias in one.aliases}

    def type_name(self, payload: bytes) -> str | None:
        return self._type_name

    @cached_property
    def _type_name(self) -> str | None:
        if self.root.kind == "union" and not self.root.is_optional:
            return None  # The decoded value itself names its branch.
        return next(iter(self._named_types), None)

    @cached_property
    def _reader(self) -> AvroReader:
        return avro_codecs.json_reader(self.root)

    @cached_property
    def _writers(self) -> avro_codecs.JsonWriters:
        return avro_codecs.JsonWriters(self.root)

    def _decode(self, payload: bytes) -> DecodedValue:
        if self.root.kind == "bytes":  # Confluent's serializers write these without a length.
            return DecodedValue(avro_data.bytes_text(self.root, payload), None)
        return DecodedValue(self._reader.whole(payload), self._type_name)

    def _encode(self, text: bytes, message: str | None, warn: Warn) -> bytes:
        value: Any = avro_writers.load(text, warn)
        output, writer = avro_writers.AvroOutput(), self._writers.root
        if self._type_name is None and message in self._named_types:
            branch = self._named_types[message]
            is_wrapped = isinstance(value, dict) and value.keys() == {message}
            if is_wrapped and all(one.name != message for one in branch.fields):
                value = value[message]
            output.long(self.root.inner.index(branch))
            writer = self._writers.of(branch)
        writer.write(value, output)
        data = output.finish(warn)
        return data[read_long(data, 0)[1] :] if self.root.kind == "bytes" else data


def _load(text: str) -> Any:
    return json_text.load(json_text.without_comments(text))  # Avro for Java allows comments.


def _check_defaults(types: Mapping[str, avro_types.Type], budget: limits.Budget) -> None:
    for record in types.values():
        for one in record.fields:
            if "default" in one.source:
                try:
                    avro_defaults.datum(one.type, one.source["default"], budget)
                except InvalidData as error:
                    name = brief(f"{record.short_name}.{one.name}")
                    raise InvalidSchema(f"The default of {name} is invalid. {error}") from None
