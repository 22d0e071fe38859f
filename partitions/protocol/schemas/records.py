"""Defines the records of `_schemas`, whose keys and values are JSON in Confluent's format.

Compaction compares the bytes of keys, so ours have Confluent's fields in Confluent's order.

One record is our own, the *id marker*. A permanent deletion leaves only a tombstone, and after
compaction nothing would show that the schema's id has been used. So a deletion also writes the
highest id, as the value of a NOOP record, which other registries skip. Its key has the fields in
the opposite order, so their NOOP records do not replace it. Each context has its own marker.
"""

import hashlib
from base64 import b64decode
from collections.abc import Iterator
from typing import Annotated, Any, Final, NamedTuple

import msgspec
from msgspec import Meta, Struct

from partitions.protocol.records import Record
from partitions.protocol.schemas import names

NUMBER_MAX: Final = 2**31 - 1
"""Schema ids and version numbers cannot be larger than this."""
ID_MARKER_START: Final = b'{"magic":0,"keytype":"NOOP"'
_TENANT: Final = "default"

Id = Annotated[int, Meta(ge=0, le=NUMBER_MAX)]
Config = dict[str, Any]
"""The settings of a subject or of the whole registry, named as in a CONFIG record
(`compatibilityLevel`)."""


class SchemaReference(Struct, frozen=True):
    """A schema's reference to a version of another subject, which it imports under `name`."""

    name: str
    subject: str
    version: Annotated[int, Meta(ge=-1, le=NUMBER_MAX)]


class Metadata(Struct, frozen=True, omit_defaults=True):
    """The tags and properties that users attach to a schema, in Confluent's format."""

    tags: dict[str, list[str]] | None = None
    properties: dict[str, str] | None = None
    sensitive: list[str] | None = None


class RegistryEntity(NamedTuple):
    """Identifies what a record of `_schemas` sets, and its tombstone deletes: a subject's version,
    a config, a mode, or a context (a namespace of subjects).

    Records whose keys are serialized differently can be about the same thing.
    """

    kind: str
    subject: str | None
    """For a CONTEXT record, the name of the context that it declares."""
    version: int | None = None


class Key(Struct):
    """The decoded key of a record in `_schemas`. `keytype` determines which fields are set."""

    keytype: str
    subject: str | None = None
    version: Id | None = None
    context: str | None = None
    seq: int | None = None
    """Only Redpanda's schema registry writes this field. It is the offset in `_schemas` that it
    expected the record to get."""

    def entity(self) -> RegistryEntity | None:
        """Return the schema version, config, mode or context that a record with this key sets or
        deletes. Return None for other kinds of records, such as DELETE_SUBJECT."""
        if self.keytype == "SCHEMA":
            return RegistryEntity("SCHEMA", self.subject, self.version)
        if self.keytype in ("CONFIG", "MODE"):
            return RegistryEntity(self.keytype, self.subject or None)
        return RegistryEntity("CONTEXT", self.context) if self.keytype == "CONTEXT" else None


decode_key: Final = msgspec.json.Decoder(Key).decode


class SchemaValue(Struct, omit_defaults=True, kw_only=True, rename="camel"):
    """The value of a SCHEMA record in `_schemas`, which describes one version of a subject."""

    subject: str | None = None
    version: int | None = None
    id: Id
    md5: str | None = None
    schema_type: str | None = None
    """PROTOBUF, JSON, or None for Avro."""
    references: tuple[SchemaReference, ...] | None = None
    metadata: Metadata | None = None
    rule_set: dict[str, Any] | None = None
    schema: str
    deleted: bool | None = None

    def guid(self) -> bytes:
        """Return the schema's GUID: Confluent's MD5 of the content, equal in every registry."""
        if self.md5 and len(given := b64decode(self.md5)) == 16:
            return given
        digest = hashlib.md5(self.schema.encode(), usedforsecurity=False)
        for each in self.references or ():
            digest.update(f"{each.name}{each.subject}".encode())
            digest.update(each.version.to_bytes(4, signed=True))
        if self.metadata is not None:
            digest.update("".join(["\x01", *_words_of_metadata(self.metadata)]).encode())
        if self.rule_set is not None:
            digest.update("".join(["\x01", *_words_of_rules(self.rule_set)]).encode())
        return digest.digest()


def _words_of_metadata(metadata: Metadata) -> Iterator[str]:
    for path, tags in sorted((metadata.tags or {}).items()):
        yield from (path, *sorted(set(tags)))
    for pair in sorted((metadata.properties or {}).items()):
        yield from pair
    yield from sorted(set(metadata.sensitive or ()))


class _Rule(Struct, rename="camel"):
    name: str | None = None
    doc: str | None = None
    kind: str | None = None
    mode: str | None = None
    type: str | None = None
    tags: list[str] | None = None
    params: dict[str, str] | None = None
    expr: str | None = None
    on_success: str | None = None
    on_failure: str | None = None
    disabled: bool | None = None


def _words_of_rules(rule_set: dict[str, Any]) -> Iterator[str]:
    for kind in ("migrationRules", "domainRules", "encodingRules"):
        for rule in msgspec.convert(rule_set.get(kind) or [], list[_Rule]):
            yield from filter(None, (rule.name, rule.doc, rule.kind, rule.mode, rule.type))
            yield from sorted(rule.tags or ())
            for pair in sorted((rule.params or {}).items()):
                yield from pair
            yield from filter(None, (rule.expr, rule.on_success, rule.on_failure))
            yield "\x01" if rule.disabled else ""
    yield str(rule_set.get("enableAt") or "")


class ModeValue(Struct):
    """The value of a MODE record, which sets a subject or context to a mode such as READONLY."""

    mode: str


class DeleteSubjectValue(Struct):
    """The value of a DELETE_SUBJECT record, which soft-deletes all versions up to `version`.

    Redpanda omits the version, and means all versions.
    """

    version: Id = NUMBER_MAX


class IdMarker(Struct, rename="camel"):
    """A record of the highest schema id so far, so that ids of deleted schemas are not reused."""

    max_id: Id


def key_of(entity: RegistryEntity) -> bytes:
    """Serialize the key of the `_schemas` record for `entity` (a schema version, config, mode or
    context), as Confluent's registry does."""
    kind, subject, version = entity
    if kind == "SCHEMA":
        key = {"keytype": kind, "subject": subject, "version": version, "magic": 1}
    elif kind == "CONTEXT":
        key = {"keytype": kind, "tenant": _TENANT, "context": subject, "magic": 0}
    else:
        key = {"keytype": kind, "subject": subject, "magic": 0}
    return msgspec.json.encode(key)


def tombstone(entity: RegistryEntity) -> Record:
    """Return the `_schemas` tombstone that deletes `entity` (a schema version, config, mode or
    context), with the key as this registry serializes it."""
    return _record(entity, None)


def schema(subject: str, version: int, value: SchemaValue | None) -> Record:
    """Return the record that stores a subject's version, or its tombstone if `value` is None."""
    if value is not None:
        value = msgspec.structs.replace(value, subject=subject, version=version)
    return _record(RegistryEntity("SCHEMA", subject, version), value)


def context(name: str, *, exists: bool) -> Record:
    """Return the `_schemas` record that declares a context (a namespace of subjects and schema
    ids), or that record's tombstone if `exists` is false."""
    value = {"tenant": _TENANT, "context": name} if exists else None
    return _record(RegistryEntity("CONTEXT", name), value)


def config(subject: str | None, settings: Config | None) -> Record:
    """Return the record that stores a subject's config, or its tombstone if `settings` is None.

    The subject None stands for all subjects of the default context.
    """
    return _of_subject("CONFIG", subject, settings)


def mode(subject: str | None, name: str | None) -> Record:
    """Return the record that stores a subject's mode, or its tombstone if `name` is None.

    The subject None stands for all subjects of the default context.
    """
    return _of_subject("MODE", subject, None if name is None else {"mode": name})


def delete_subject(subject: str, up_to: int) -> Record:
    """Return the record that soft-deletes a subject's versions up to and including `up_to`."""
    return _of_subject("DELETE_SUBJECT", subject, {"version": up_to})


def id_marker(context_name: str, max_id: int) -> Record:
    """Return the `_schemas` record that stores `max_id`, the highest schema id assigned in a
    context (a namespace of subjects). It keeps ids from being reused after their schemas are
    deleted and compacted away."""
    key: dict[str, object] = {"magic": 0, "keytype": "NOOP"}
    if context_name != names.DEFAULT:
        key["subject"] = names.joined(context_name)
    return Record(key=msgspec.json.encode(key), value=msgspec.json.encode(IdMarker(max_id)))


def _of_subject(kind: str, subject: str | None, value: dict[str, Any] | None) -> Record:
    if value is not None and subject is not None:
        value = {"subject": subject, **value}
    return _record(RegistryEntity(kind, subject), value)


def _record(entity: RegistryEntity, value: object) -> Record:
    return Record(key=key_of(entity), value=None if value is None else msgspec.json.encode(value))
