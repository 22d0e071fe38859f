"""The records of `_schemas`. Keys and values are JSON, as Confluent's registry has them.

Compaction compares the bytes of keys, so ours have Confluent's fields in Confluent's order.

One record is our own. A hard deletion leaves only a tombstone, and after compaction nothing would
tell that the schema's id has been used. So it also writes the highest id, as the value of a NOOP,
which other registries skip. Its key has the fields in the other order, and is therefore not
replaced by their NOOPs. Each context has such a marker.
"""

from __future__ import annotations

import hashlib
from base64 import b64decode
from collections.abc import Iterator
from typing import Annotated, Any, Final, NamedTuple

import msgspec
from msgspec import Meta, Struct

from partitions.records import Record
from partitions.registry import names

NUMBER_MAX: Final = 2**31 - 1
"""Of ids and versions."""
ID_MARKER_START: Final = b'{"magic":0,"keytype":"NOOP"'
_TENANT: Final = "default"

Id = Annotated[int, Meta(ge=0, le=NUMBER_MAX)]
Config = dict[str, Any]
"""Settings by their names in the record, such as `compatibilityLevel`."""


class SchemaReference(Struct, frozen=True):
    """What a schema imports under `name`."""

    name: str
    subject: str
    version: Annotated[int, Meta(ge=-1, le=NUMBER_MAX)]


class Metadata(Struct, frozen=True, omit_defaults=True):
    """What users say about a schema."""

    tags: dict[str, list[str]] | None = None
    properties: dict[str, str] | None = None
    sensitive: list[str] | None = None


class RegistryEntity(NamedTuple):
    """What a record sets and its tombstone deletes, however the key is spelled."""

    kind: str
    subject: str | None
    """For a context, its name."""
    version: int | None = None


class Key(Struct):
    """The key of a record of any kind."""

    keytype: str
    subject: str | None = None
    version: Id | None = None
    context: str | None = None
    seq: int | None = None
    """Only Redpanda writes it."""

    def entity(self) -> RegistryEntity | None:
        """None for records that are events, such as the soft deletion of a subject."""
        if self.keytype == "SCHEMA":
            return RegistryEntity("SCHEMA", self.subject, self.version)
        if self.keytype in ("CONFIG", "MODE"):
            return RegistryEntity(self.keytype, self.subject or None)
        return RegistryEntity("CONTEXT", self.context) if self.keytype == "CONTEXT" else None


decode_key: Final = msgspec.json.Decoder(Key).decode


class SchemaValue(Struct, omit_defaults=True, kw_only=True, rename="camel"):
    """One version of a subject."""

    subject: str | None = None
    version: int | None = None
    id: Id
    md5: str | None = None
    schema_type: str | None = None
    """None is Avro."""
    references: tuple[SchemaReference, ...] | None = None
    metadata: Metadata | None = None
    rule_set: dict[str, Any] | None = None
    schema: str
    deleted: bool | None = None

    def guid(self) -> bytes:
        """Confluent's hash of the content, which is the same in every registry."""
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
    """The mode of a subject, or of all."""

    mode: str


class DeleteSubjectValue(Struct):
    """The versions up to this one are soft-deleted. Redpanda names none, and means all."""

    version: Id = NUMBER_MAX


class IdMarker(Struct, rename="camel"):
    """No id up to this one is free."""

    max_id: Id


def key_of(entity: RegistryEntity) -> bytes:
    """In our spelling."""
    kind, subject, version = entity
    if kind == "SCHEMA":
        key = {"keytype": kind, "subject": subject, "version": version, "magic": 1}
    elif kind == "CONTEXT":
        key = {"keytype": kind, "tenant": _TENANT, "context": subject, "magic": 0}
    else:
        key = {"keytype": kind, "subject": subject, "magic": 0}
    return msgspec.json.encode(key)


def tombstone(entity: RegistryEntity) -> Record:
    """In our spelling."""
    return _record(entity, None)


def schema(subject: str, version: int, value: SchemaValue | None) -> Record:
    """A version, or its tombstone."""
    if value is not None:
        value = msgspec.structs.replace(value, subject=subject, version=version)
    return _record(RegistryEntity("SCHEMA", subject, version), value)


def context(name: str, *, exists: bool) -> Record:
    """A context, or its tombstone."""
    value = {"tenant": _TENANT, "context": name} if exists else None
    return _record(RegistryEntity("CONTEXT", name), value)


def config(subject: str | None, settings: Config | None) -> Record:
    """The settings of a subject or of all, or their tombstone."""
    return _of_subject("CONFIG", subject, settings)


def mode(subject: str | None, name: str | None) -> Record:
    """The mode of a subject or of all, or its tombstone."""
    return _of_subject("MODE", subject, None if name is None else {"mode": name})


def delete_subject(subject: str, up_to: int) -> Record:
    """The soft deletion of a subject's versions."""
    return _of_subject("DELETE_SUBJECT", subject, {"version": up_to})


def id_marker(context_name: str, max_id: int) -> Record:
    """See the top of this module."""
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
