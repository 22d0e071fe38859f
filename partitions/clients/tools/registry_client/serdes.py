"""Decodes keys and values from the wire format of Confluent's serializers to JSON.

Such a *framed* value starts with a zero byte and the schema's id in four bytes. Newer serializers
can put that prefix, or a byte 1 and the schema's GUID, into a header of the record instead.
"""

import re
import threading
import time
from http import HTTPStatus
from typing import Final, NamedTuple
from uuid import UUID

from partitions.clients.registry import formats
from partitions.clients.registry.formats import (
    InvalidData,
    InvalidSchema,
    MissingLibrary,
    ParsedSchema,
)
from partitions.clients.registry.formats.limits import REFERENCES_MAX
from partitions.clients.registry.formats.schema import DecodedValue
from partitions.clients.tools.errors import Failed, PreconditionFailed
from partitions.clients.tools.registry_client.client import (
    RegistryClient,
    RegistryRefused,
    SchemaEntry,
)
from partitions.protocol.schemas import names

HEADERS: Final = {"key": "__key_schema_id", "value": "__value_schema_id"}
SCHEMAS_KEPT_MAX: Final = 500
UNKNOWN_IDS_MAX: Final = 20
"""After this many schema ids in a row that the registry does not know, the ids in a topic's record
keys are no longer looked up. Such keys probably only look like Confluent's format, as integers that
begin with a zero byte do."""
PAUSE_S: Final = 5.0
"""After the registry was unreachable, lookups raise the same error for this many seconds without
contacting it."""


class FramedField(NamedTuple):
    """A record's key or value, split into its schema's id or GUID and the serialized payload."""

    schema: int | UUID
    payload: bytes


class DecodedField(NamedTuple):
    """A record's key or value after decoding to JSON's types, with the schema that was used."""

    value: object
    schema: int | UUID
    type: str
    name: str | None
    title: str | None = None
    """The title of a JSON Schema, which is all that names its type."""

    @property
    def description(self) -> dict[str, object]:
        """Return the id or GUID, format and name of the schema with which this key or value was
        decoded, for JSON output."""
        named = {"id": self.schema} if isinstance(self.schema, int) else {"guid": str(self.schema)}
        title = {"title": self.title} if self.title else {}
        return {**named, "type": self.type, "name": self.name, **title}


class UnknownSchema(InvalidData):
    """The registry has no schema with this id, so the data may not be in Confluent's format at
    all."""


def frame_of(data: bytes, header: bytes | None = None) -> FramedField | None:
    """Split a key or value into schema id and payload, or return None if it carries no id.

    `header` is the value of the record's header for this field (see HEADERS), if it has one.
    """
    start = header or data
    if len(start) >= 5 and start[0] == 0 and 0 < (number := int.from_bytes(start[1:5])) < 2**31:
        return FramedField(number, header[5:] + data if header else data[5:])
    # No serializer writes a guid in front by default, and much starts with a one.
    if header and len(header) >= 17 and header[0] == 1:
        return FramedField(UUID(bytes=header[1:17]), header[17:] + data)
    return None


def referenced_texts(client: RegistryClient, entry: SchemaEntry) -> dict[str, str]:
    """Fetch the texts of all schemas that `entry` references, each after those it depends on."""
    texts: dict[str, str] = {}
    seen: set[str] = set()

    def add(one: SchemaEntry) -> None:
        for reference in one.references or ():
            if reference.name not in seen:
                seen.add(reference.name)
                if len(seen) > REFERENCES_MAX:
                    raise InvalidSchema(f"The schema has more than {REFERENCES_MAX} references.")
                subject = names.to_ask(one.subject or "", reference.subject)
                inner = client.version(subject, reference.version, deleted=True)
                add(inner)
                texts[reference.name] = inner.schema

    add(entry)
    return texts


def parsed(client: RegistryClient, entry: SchemaEntry) -> ParsedSchema:
    """Fetch a schema's references, and parse it. Raises InvalidSchema or Failed."""
    texts = referenced_texts(client, entry)
    try:
        return formats.parse(entry.type, entry.schema, texts, stored=True)
    except MissingLibrary as error:
        raise PreconditionFailed(str(error)) from None


class FieldDecoder:
    """Decodes the "key" or "value" of records with the schema whose id or GUID is `named`."""

    def __init__(self, schema: ParsedSchema, field: str, named: int | UUID) -> None:
        self.schema = schema
        self._field = field
        self._named = named
        self._descriptions: dict[str | None, dict[str, object]] = {}

    def decode(self, payload: bytes) -> DecodedValue:
        """Return the value, and the name of its type. Raises InvalidData."""
        try:
            return self.schema.decode(payload)
        except InvalidData as error:
            raise InvalidData(
                f"The {self._field} does not fit schema {self._named}. {error}"
            ) from None

    def described(self, value: object, name: str | None) -> DecodedField:
        """Add the schema to a result of `decode`."""
        kind = self.schema.schema_type
        title = self.schema.type_name(b"") if kind == "JSON" else None
        return DecodedField(value, self._named, kind, name, title)

    def description(self, name: str | None) -> dict[str, object]:
        """Return the `DecodedField.description` that all values of this type share."""
        if name not in self._descriptions:
            self._descriptions[name] = self.described(None, name).description
        return self._descriptions[name]


class RegistryDecoder:
    """Decodes keys and values with schemas from the registry. Threads may share it.

    Schemas are cached by subject and id, because a subject's context decides what an id means.
    """

    def __init__(self, client: RegistryClient) -> None:
        self._client = client
        self._lock = threading.Lock()
        self._schemas: dict[tuple[str, str, int | UUID], ParsedSchema | InvalidData] = {}
        self._unknown_keys: dict[str, int] = {}
        self._failure: tuple[float, Failed] | None = None

    def schema(self, topic: str, field: str, named: int | UUID) -> ParsedSchema:
        """Return the parsed schema that the id or GUID `named` means for a topic's keys or values.

        Raises InvalidData if it is unknown or unusable, and Failed if the registry fails.
        """
        with self._lock:
            wanted = topic, field, named
            schema = self._schemas.get(wanted) or self._fetch(*wanted)
        if isinstance(schema, InvalidData):
            raise type(schema)(str(schema))
        return schema

    def decode(self, topic: str, field: str, frame: FramedField) -> DecodedField:
        """Decode a key or value. Raises InvalidData if it is bad, and Failed if the registry
        fails."""
        decoder = self.for_schema(topic, field, frame.schema)
        return decoder.described(*decoder.decode(frame.payload))

    def for_schema(self, topic: str, field: str, named: int | UUID) -> FieldDecoder:
        """Return a decoder for the many keys or values of one schema. Raises like `schema`."""
        return FieldDecoder(self.schema(topic, field, named), field, named)

    def _fetch(self, topic: str, field: str, wanted: int | UUID) -> ParsedSchema | InvalidData:
        unknown = UnknownSchema(f"The registry has no schema {wanted}.")
        misses = self._unknown_keys.get(topic, 0) if field == "key" else 0
        if misses >= UNKNOWN_IDS_MAX:
            return unknown
        if self._failure and time.monotonic() < self._failure[0]:
            raise self._failure[1].with_traceback(None)
        found: ParsedSchema | InvalidData
        try:
            entry = self._entry(wanted, f"{topic}-{field}")
            found = unknown if entry is None else parsed(self._client, entry)
        except InvalidSchema as error:
            found = InvalidData(f"Schema {wanted} cannot be used. {error}")
        except RegistryRefused, PreconditionFailed:
            raise
        except Failed as error:
            self._failure = time.monotonic() + PAUSE_S, error
            raise
        if field == "key":
            self._unknown_keys[topic] = misses + 1 if found is unknown else 0
        if len(self._schemas) >= SCHEMAS_KEPT_MAX:
            del self._schemas[next(iter(self._schemas))]
        self._schemas[topic, field, wanted] = found
        return found

    def _entry(self, wanted: int | UUID, subject: str) -> SchemaEntry | None:
        try:
            if isinstance(wanted, UUID):
                return self._client.by_guid(str(wanted))
            try:
                return self._client.by_id(wanted, subject)
            except RegistryRefused as error:
                if error.status != HTTPStatus.NOT_FOUND:
                    raise
            return self._client.by_id(wanted)  # Some registries look only in that subject.
        except RegistryRefused as error:
            if error.status != HTTPStatus.NOT_FOUND or error.code == HTTPStatus.NOT_FOUND:
                raise
            return None


def subject_and_version(text: str) -> tuple[str, int | None]:
    """Split `SUBJECT`, `SUBJECT:latest` or `SUBJECT:VERSION`; the version is None for the
    latest."""
    found = re.fullmatch(r"(.+):(?:latest|([1-9][0-9]{0,9}))", text)
    return (found[1], int(found[2]) if found[2] else None) if found else (text, None)
