"""Finds the decoder for each key or value that carries a schema id of the registry."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property, lru_cache, partial
from typing import Any, Final, NamedTuple
from uuid import UUID

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from partitions.clients.registry.formats import InvalidData
from partitions.clients.tools import extras
from partitions.clients.tools.errors import Denied, NotFound, PreconditionFailed
from partitions.clients.tools.registry_client import serdes
from partitions.clients.tools.registry_client.client import RegistryClient
from partitions.clients.tools.registry_client.connecting import registry_of
from partitions.clients.tools.tables.formats.avro import AvroDecoder
from partitions.clients.tools.tables.formats.decoding import SchemaDecoder
from partitions.clients.tools.tables.formats.json_values import JsonDecoder
from partitions.clients.tools.tables.formats.resolution import Shape
from partitions.clients.tools.tables.formats.selection import Selection
from partitions.clients.tools.tables.formats.steps import SAME, ConversionStep
from partitions.clients.tools.target import Target

_FRAME_BYTES: Final = 5
VERSIONS_MAX: Final = 100
"""A topic's table also gets columns for the fields of schema versions that are registered, but were
not found in the records examined. At most this many of the subject's newest versions are considered
for that."""


class RowGroup(NamedTuple):
    """Some of the keys or values of a batch of records, with their row numbers in that batch."""

    rows: pa.Array
    values: pa.BinaryArray

    def part(self, start: int, size: int) -> RowGroup:
        return RowGroup(self.rows.slice(start, size), self.values.slice(start, size))

    def where(self, wanted: pa.BooleanArray) -> RowGroup:
        if not wanted.false_count:
            return self
        return RowGroup(self.rows.filter(wanted), self.values.filter(wanted))


def _grouped(pairs: list[tuple[int, bytes]]) -> RowGroup:
    rows, values = zip(*pairs, strict=True)
    return RowGroup(pa.array(rows, pa.int64()), pa.array(values, pa.binary()))


def by_schema(
    values: pa.BinaryArray, headers: list[Any], field: str
) -> dict[int | UUID | None, RowGroup]:
    """Group the non-null values by their schema id or GUID, and strip Confluent's framing.

    Values without a schema id are grouped under None.
    """
    name = serdes.HEADERS[field]
    present = RowGroup(pa.array(np.flatnonzero(values.is_valid())), values.drop_null())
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


def _without_start(group: RowGroup, size: int) -> RowGroup:
    return RowGroup(group.rows, pc.binary_replace_slice(group.values, 0, size, b""))


class RefusingDecoder(NamedTuple):
    """A stand-in decoder for an unknown or unusable schema. It raises InvalidData with `cause`."""

    cause: str

    @property
    def shape(self) -> Shape:
        return Shape("null")

    def type_of(self, values: pa.BinaryArray, selection: Selection = None) -> pa.DataType:
        raise InvalidData(self.cause)

    def decode(
        self,
        values: pa.BinaryArray,
        wanted: pa.DataType,
        selection: Selection = None,
        step: ConversionStep = SAME,
    ) -> pa.Array:
        raise InvalidData(self.cause)


@dataclass(frozen=True)
class SchemaVersion:
    """One schema from the registry, with the decoder for its values. A Protobuf schema has one
    instance for each message type. JSON values without a schema are represented by an instance
    whose id is None."""

    id: int | UUID | None
    message: str | None
    decoder: SchemaDecoder = field(compare=False)
    format: str = field(default="JSON", compare=False)
    text: str = field(default="", compare=False)


class SchemaHistory(NamedTuple):
    """The schema versions from which a topic's table columns are derived, each list newest first.

    `written` has the versions found in the records that were examined to infer the columns.
    `unwritten` has those that are only known from the schema registry.
    """

    written: list[SchemaVersion]
    unwritten: list[SchemaVersion]
    of_subject: set[SchemaVersion]
    """The versions registered under the topic's own subject, such as `orders-value`."""


class TopicSchemas:
    """Looks up the schemas of a topic's keys or values. The registry is only contacted on
    demand."""

    def __init__(self, target: Target, topic: str, field: str) -> None:
        self._target, self._topic, self._field = target, topic, field
        self._decoder = lru_cache(serdes.SCHEMAS_KEPT_MAX)(decoder_of)
        self._subjects: dict[str, list[int]] = {}
        self.is_named = bool(target.registry.named)

    @cached_property
    def _client(self) -> RegistryClient:
        return RegistryClient(registry_of(self._target))

    @cached_property
    def _lookup(self) -> serdes.RegistryDecoder:
        return serdes.RegistryDecoder(self._client)

    def versions(
        self, wanted: int | UUID, group: RowGroup
    ) -> Iterator[tuple[SchemaVersion, RowGroup]]:
        """Look up the schema with the id or GUID `wanted`, and yield its decoder together with the
        keys or values in `group`. For Protobuf, yield one such pair for each message type that they
        use.

        Raises Failed if a request to the schema registry fails.
        """
        try:
            schema = self._lookup.schema(self._topic, self._field, wanted)
        except InvalidData as error:
            yield SchemaVersion(wanted, None, RefusingDecoder(str(error))), group
            return
        is_protobuf = schema.schema_type == "PROTOBUF"
        for message, some in _by_message(schema, group) if is_protobuf else [(None, group)]:
            yield self._version(wanted, schema, message), some

    def _version(self, number: int | UUID, schema: Any, message: str | None) -> SchemaVersion:
        decoder = self._decoder(schema, message)
        return SchemaVersion(number, message, decoder, schema.schema_type, schema.canonical)

    def ids_of(self, field: str) -> list[int]:
        """Return the schema ids in the topic's `key` or `value` subject, oldest version first.

        The list is empty if the subject does not exist, or the user may not read it.
        """
        return self._ids(f"{self._topic}-{field}")

    def _ids(self, subject: str) -> list[int]:
        if subject not in self._subjects:
            found = []
            with suppress(NotFound, Denied):
                for version in self._client.versions(subject)[-VERSIONS_MAX:]:
                    found.append(self._client.version(subject, version).id or 0)
            self._subjects[subject] = found
        return self._subjects[subject]

    def history(self, written: Collection[SchemaVersion]) -> SchemaHistory:
        """Order the schema versions in `written`, which were found in the topic's records, by age.
        Also list the other versions that are registered under the topic's subject.

        A later schema has a higher id, unless it was registered in another subject before. So the
        order of versions in subjects takes precedence over the ids.
        """
        listed = list(self._of_subject([each.message for each in written if each.message]))
        by_text = {(each.text, each.message): each for each in listed}
        same = {x: x if x in listed else by_text.get((x.text, x.message), x) for x in written}
        ordered = sorted(written, key=lambda each: _number(same[each]))
        names = Counter(x.decoder.shape.names[:1] for x in written if same[x] not in listed)
        several = [name for some, count in names.items() if count > 1 for name in some]
        subjects = [each for name in several for each in (name, f"{self._topic}-{name}")]
        for ids in (*map(self._ids, subjects), self.ids_of(self._field)):
            positions = {number: position for position, number in enumerate(ids)}
            known = {
                x: positions[number] for x in ordered if (number := _number(same[x])) in positions
            }
            in_order = iter(sorted(known, key=known.__getitem__))
            ordered = [next(in_order) if each in known else each for each in ordered]
        unwritten = [each for each in listed if each not in same.values()]
        own = {*listed, *(each for each in written if same[each] in listed)}
        return SchemaHistory(ordered[::-1], unwritten[::-1], own)

    def _of_subject(self, messages: list[str]) -> Iterator[SchemaVersion]:
        for number in dict.fromkeys(self.ids_of(self._field)):
            with suppress(InvalidData, NotFound, Denied):
                schema = self._lookup.schema(self._topic, self._field, number)
                own = schema.message_names()
                used = [each for each in own if each in messages] if messages else own[:1]
                for message in used if own else [None]:
                    version = self._version(number, schema, message)
                    if not isinstance(version.decoder, RefusingDecoder):
                        yield version


def _number(version: SchemaVersion) -> int:
    return version.id if isinstance(version.id, int) else 0


def _by_message(schema: Any, group: RowGroup) -> list[tuple[str | None, RowGroup]]:
    """Group Protobuf values by the message that they name, and strip the message indexes.

    Usually each begins with a zero byte, which stands for the schema's first message.
    """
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


def decoder_of(schema: Any, message: str | None) -> SchemaDecoder:
    """Return the decoder for a parsed schema, importing its format's libraries only now."""
    try:
        if schema.schema_type == "AVRO":
            return AvroDecoder(schema.root)
        if schema.schema_type == "JSON":
            from partitions.clients.tools.tables.formats.json_schema import declared_type, permits

            root = schema.root
            permitted = lru_cache(maxsize=1024)(partial(permits, root))
            return JsonDecoder(declared_type(root), root.get("title", str), permitted)
        if message not in schema.message_names():
            return RefusingDecoder("It names no message of its schema.")
        if not extras.HAS_PTARS:
            raise PreconditionFailed(
                "A table of Protobuf records needs Python 3.14, because the library ptars has no "
                "build for a later one. `quorate consume --decode` prints such records as JSON."
            )
        from partitions.clients.tools.tables.formats.protobuf import ProtobufDecoder

        return ProtobufDecoder(schema.descriptor(message))
    except InvalidData as error:
        return RefusingDecoder(str(error))
