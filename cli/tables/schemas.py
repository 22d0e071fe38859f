"""Finds the decoder for each key or value that names a schema of the registry."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property, lru_cache
from typing import Any, Final, NamedTuple
from uuid import UUID

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from cli.errors import Denied, NotFound
from cli.schemas import serdes
from cli.schemas.client import RegistryClient
from cli.schemas.connecting import registry_of
from cli.tables.formats.arrow_types import Decoder
from cli.tables.formats.avro import AvroDecoder
from cli.tables.formats.json_values import JsonDecoder
from cli.target import Target
from partitions.registry.formats import InvalidData

_FRAME_BYTES: Final = 5
VERSIONS_MAX: Final = 100
"""So many of a subject's newest versions give columns even if the sample has no record of them."""


class Group(NamedTuple):
    """Some keys or values of a batch, with the numbers of their rows."""

    rows: pa.Array
    values: pa.BinaryArray

    def part(self, start: int, size: int) -> Group:
        return Group(self.rows.slice(start, size), self.values.slice(start, size))


def _grouped(pairs: list[tuple[int, bytes]]) -> Group:
    rows, values = zip(*pairs, strict=True)
    return Group(pa.array(rows, pa.int64()), pa.array(values, pa.binary()))


def by_schema(
    values: pa.BinaryArray, headers: list[Any], field: str
) -> dict[int | UUID | None, Group]:
    """The values that are not null, without their frames, by the schema that they name."""
    name = serdes.HEADERS[field]
    present = Group(pa.array(np.flatnonzero(values.is_valid())), values.drop_null())
    if not len(present.rows):
        return {}
    if not any(key == name for some in filter(None, headers) for key, _ in some):
        if not pc.starts_with(values, "\0").true_count:
            return {None: present}
        starts = pc.binary_slice(present.values, 0, _FRAME_BYTES).unique()
        if len(starts) == 1 and (frame := serdes.frame_of(starts[0].as_py())):
            return {frame.schema: _without_start(present, _FRAME_BYTES)}
    found = defaultdict(list)
    for row, data in zip(present.rows.to_pylist(), present.values.to_pylist(), strict=True):
        schema, payload = serdes.frame_of(data, dict(headers[row]).get(name)) or (None, data)
        found[schema].append((row, payload))
    return {schema: _grouped(pairs) for schema, pairs in found.items()}


def _without_start(group: Group, size: int) -> Group:
    return Group(group.rows, pc.binary_replace_slice(group.values, 0, size, b""))


class Refusal(NamedTuple):
    """The decoder of values that cannot be decoded."""

    cause: str

    def type_of(self, values: pa.BinaryArray) -> pa.DataType:
        return pa.null()

    def decode(self, values: pa.BinaryArray, wanted: pa.DataType) -> pa.Array:
        raise InvalidData(self.cause)


class Schemas:
    """The schemas of a topic's keys or values. The registry is only asked when one is needed."""

    def __init__(self, target: Target, topic: str, field: str) -> None:
        self._target, self._topic, self._field = target, topic, field
        self._decoder = lru_cache(serdes.SCHEMAS_KEPT_MAX)(decoder_of)
        self._messages: dict[str | None, None] = {}
        self.is_named = bool(target.registry.named)

    @cached_property
    def _client(self) -> RegistryClient:
        return RegistryClient(registry_of(self._target))

    @cached_property
    def _lookup(self) -> serdes.Decoder:
        return serdes.Decoder(self._client)

    def decoders(self, wanted: int | UUID, group: Group) -> Iterator[tuple[Decoder, Group]]:
        """The values of one schema with their decoders. Raises Failed about the registry."""
        try:
            schema = self._lookup.schema(self._topic, self._field, wanted)
        except InvalidData as error:
            yield Refusal(str(error)), group
            return
        is_protobuf = schema.schema_type == "PROTOBUF"
        for message, some in _by_message(schema, group) if is_protobuf else [(None, group)]:
            self._messages[message] = None
            yield self._decoder(schema, message), some

    def of_subject(self) -> Iterator[Decoder]:
        """The decoders of the versions of the topic's own subject, if the user may list them."""
        subject = f"{self._topic}-{self._field}"
        with suppress(NotFound, Denied):
            for version in self._client.versions(subject)[-VERSIONS_MAX:]:
                number = self._client.version(subject, version).id or 0
                with suppress(InvalidData):
                    schema = self._lookup.schema(self._topic, self._field, number)
                    messages = [*self._messages] or [next(iter(schema.message_names()), None)]
                    yield from (self._decoder(schema, each) for each in messages)


def _by_message(schema: Any, group: Group) -> list[tuple[str | None, Group]]:
    """A zero byte stands for the first message of a Protobuf schema, which is the usual one."""
    if schema.message_names() and not pc.starts_with(group.values, "\0").false_count:
        return [(schema.message_names()[0], _without_start(group, 1))]
    found = defaultdict(list)
    for row, payload in zip(group.rows.to_pylist(), group.values.to_pylist(), strict=True):
        try:
            message, start = schema.message_at(payload)
        except InvalidData:
            message, start = None, 0
        found[message].append((row, payload[start:]))
    return [(message, _grouped(pairs)) for message, pairs in found.items()]


def decoder_of(schema: Any, message: str | None) -> Decoder:
    """The libraries of a format are imported when a topic has it."""
    try:
        if schema.schema_type == "AVRO":
            return AvroDecoder(schema.root)
        if schema.schema_type == "JSON":
            from cli.tables.formats.json_schema import declared_type

            return JsonDecoder(declared_type(schema.root))
        if message not in schema.message_names():
            return Refusal("It names no message of its schema.")
        from cli.tables.formats.protobuf import ProtobufDecoder

        return ProtobufDecoder(schema.descriptor(message))
    except InvalidData as error:
        return Refusal(str(error))
