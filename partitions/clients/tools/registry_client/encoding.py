"""Encodes JSON in the wire format of Confluent's serializers, with a schema that has its type.

A decoded record's schema id may be of another registry, so only the name of its type is used.
"""

from collections.abc import Iterator
from functools import cache, cached_property, lru_cache
from typing import Final, NamedTuple
from uuid import UUID

from metadata.input.text import shell_word
from partitions.clients.registry.formats import InvalidData, InvalidSchema, ParsedSchema
from partitions.clients.registry.formats.errors import brief
from partitions.clients.registry.formats.schema import Warn
from partitions.clients.tools.errors import Failed, Invalid, NotFound
from partitions.clients.tools.registry_client.client import (
    NO_SUBJECT,
    RegistryClient,
    RegistryRefused,
    SchemaEntry,
)
from partitions.clients.tools.registry_client.serdes import (
    HEADERS,
    SCHEMAS_KEPT_MAX,
    parsed,
    subject_and_version,
)

WARNINGS_MAX: Final = 10


class EncodedField(NamedTuple):
    """A serialized key or value, whose schema can be named in a prefix or in a header."""

    entry: SchemaEntry
    type_name: str | None
    indexes: bytes
    """Protobuf's message indexes, which follow the schema id wherever that is."""
    payload: bytes

    @property
    def prefixed(self) -> bytes:
        """Return the key or value with its schema id in front."""
        return self._prefix + self.payload

    @property
    def header(self) -> bytes:
        """Return the value of the header that goes with the bare `payload`."""
        if self.entry.guid is None:
            return self._prefix
        return b"\1" + UUID(self.entry.guid).bytes + self.indexes

    @property
    def _prefix(self) -> bytes:
        return _id_prefix(self.entry) + self.indexes


def _id_prefix(entry: SchemaEntry) -> bytes:
    return b"\0" + ((entry.id or 0) & 0xFFFFFFFF).to_bytes(4)


class _Choice(NamedTuple):
    entry: SchemaEntry
    schema: ParsedSchema
    type_name: str | None = None


class DoesNotFit(ValueError):
    """No schema can encode a key or value. `reason` lacks the advice about a command's options."""

    def __init__(self, reason: str, advice: str) -> None:
        super().__init__(reason + advice)
        self.reason = reason


class RegistryEncoder:
    """Encodes a topic's keys or values. It raises Failed if the registry fails."""

    def __init__(
        self,
        client: RegistryClient,
        topic: str,
        field: str,
        choice: str,
        message: str | None,
        warn: Warn,
    ) -> None:
        """Fetch the schema `choice`: `latest`, `SUBJECT`, `SUBJECT:VERSION` or `id:NUMBER`.

        A version, an id and the Protobuf `message` take precedence over the types that values name.
        """
        self.header_name = HEADERS[field]
        self._client = client
        self._field = field
        self._show_warning = warn
        self._warned: set[str] = set()
        self._subject, version = subject_and_version(
            f"{topic}-{field}" if choice == "latest" else choice
        )
        self._is_pinned = version is not None
        entry = _entry(client, self._subject, version)
        try:
            schema = parsed(client, entry)
        except InvalidSchema as error:
            raise Failed(f"schema {entry.id} cannot be used. {error}") from None
        self._default = _Choice(entry, schema, _message(schema, message, f"--{field}-message"))
        self._default_prefix = _id_prefix(entry)
        self._version = cache(self._fetch_version)
        self._choice = lru_cache(SCHEMAS_KEPT_MAX)(self._choose)

    def encode(
        self, text: bytes, schema_type: str | None = None, type_name: str | None = None
    ) -> EncodedField:
        """Encode JSON, or raise ValueError with a message for the user.

        `schema_type` and `type_name` are the format and the type from which it was decoded.
        """
        entry, schema, name = choice = self._choice(schema_type, type_name)
        data = self._serialized(text, choice)
        size = schema.indexes_size(data)
        return EncodedField(entry, name or schema.type_name(data), data[:size], data[size:])

    def prefixed(self, text: bytes) -> bytes:
        """Return `encode(text).prefixed`, without the cost of its other parts."""
        return self._default_prefix + self._serialized(text, self._default)

    def _serialized(self, text: bytes, choice: _Choice) -> bytes:
        entry, schema, name = choice
        try:
            return schema.encode(text, name, self._warn)
        except (InvalidData, InvalidSchema) as error:
            cause = f"the {self._field} does not fit schema {entry.id}. {error}"
            raise DoesNotFit(cause, self._why_older(entry)) from None

    def _why_older(self, entry: SchemaEntry) -> str:
        """Explain why a line got `entry`, if that is not the latest version."""
        if entry is self._default.entry:
            return ""
        latest = f"{self._subject}:{self._default.entry.version}"
        return (
            f" That is the newest version with the type that the line names in "
            f"{self._field}_schema. --{self._field}-schema {shell_word(latest)} takes the latest"
        )

    def _choose(self, schema_type: str | None, name: str | None) -> _Choice:
        if self._default.type_name or not (schema_type or name):
            return self._default
        if self._is_pinned:
            return self._in_pinned_schema(name) if name else self._default
        if name:
            return self._newest_with(schema_type, name)
        for each in self._newest_first():
            # An Avro value without a name, such as a map or a union, was no record.
            if each.entry.type == schema_type and not (
                schema_type == "AVRO" and each.schema.type_name(b"")
            ):
                return each
        return self._default

    def _newest_with(self, schema_type: str | None, name: str) -> _Choice:
        """Return the newest version with this type, or else with one that can stand for it."""
        substitutes = []
        for each in self._newest_first():
            names = each.schema.type_names()
            if name in names and schema_type in (None, each.entry.type):
                return each._replace(type_name=name)
            if name in names:
                substitutes.append(each._replace(type_name=name))
            elif renamed := each.schema.type_aliases().get(name):
                substitutes.append(each._replace(type_name=renamed))
            elif schema_type not in (None, each.entry.type) and (alike := _alike(name, names)):
                # Formats do not share their namespaces, and a title has none.
                substitutes.append(each._replace(type_name=alike))
            elif schema_type and each.entry.type == "JSON" and not names:  # Titles are optional.
                substitutes.append(each)
        if substitutes:
            return substitutes[0]
        known = brief(", ".join(self._default.schema.type_names())) or "no named type"
        option = f"--{self._field}-schema"
        raise DoesNotFit(
            f"the {self._field} has the type {brief(name)}, which no usable version of "
            f"{self._subject} has (the latest has {known}).",
            " Register its schema, or convert it with "
            f"`quorate produce {shell_word(option)} SUBJECT:VERSION`",
        )

    def _in_pinned_schema(self, name: str) -> _Choice:
        """Choose among the types of the user's schema, which may have another namespace."""
        names = self._default.schema.type_names()
        if name in names:
            return self._default._replace(type_name=name)
        if found := self._default.schema.type_aliases().get(name) or _alike(name, names):
            return self._default._replace(type_name=found)
        if names:
            number = self._default.entry.id
            self._warn(f"Schema {number} lacks the type {brief(name)}, so it gets another type.")
        return self._default

    def _newest_first(self) -> Iterator[_Choice]:
        yield self._default
        yield from filter(None, map(self._version, self._older_versions))

    @cached_property
    def _older_versions(self) -> list[int]:
        latest = self._default.entry.version or 0
        return sorted((n for n in self._client.versions(self._subject) if n < latest), reverse=True)

    def _fetch_version(self, number: int) -> _Choice | None:
        entry = self._client.version(self._subject, number)
        try:
            return _Choice(entry, parsed(self._client, entry))
        except InvalidSchema as error:
            self._warn(f"Version {number} of {self._subject} cannot be used. {error}")
            return None

    def _warn(self, sentence: str) -> None:
        if sentence not in self._warned and len(self._warned) < WARNINGS_MAX:
            self._warned.add(sentence)
            self._show_warning(sentence)


def _alike(name: str, names: list[str]) -> str | None:
    """Return the only one of `names` that is `name` in any namespace, or None."""
    found = [each for each in names if each.rpartition(".")[2] == name.rpartition(".")[2]]
    return found[0] if len(found) == 1 else None


def _entry(client: RegistryClient, subject: str, version: int | None) -> SchemaEntry:
    if subject == "id" and version:
        return client.by_id(version)
    try:
        return client.version(subject, version)
    except RegistryRefused as error:
        if error.code != NO_SUBJECT:
            raise
        raise NotFound(
            f"no such subject: {subject}. A schema is chosen as latest, SUBJECT, SUBJECT:VERSION "
            "or id:NUMBER; `quorate schema register` adds one"
        ) from None


def _message(schema: ParsedSchema, wanted: str | None, option: str) -> str | None:
    if wanted is None:
        return None
    names = schema.message_names()
    found = [name for name in names if name == wanted.removeprefix(".")]
    found = found or [name for name in names if name.endswith(f".{wanted}")]
    if len(found) != 1:
        choices = f"give one of {', '.join(names[:30])}" if names else "only Protobuf has messages"
        raise Invalid(f"{option} {wanted}: {choices}")
    return found[0]
