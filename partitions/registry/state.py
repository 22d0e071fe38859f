"""What the records of `_schemas` amount to: subjects, their versions, schemas by id, settings.

Schemas are kept as text, and not parsed. `apply` never raises: a record that cannot be used is
counted and skipped, and the id and the version that it may have are not given out again.
"""

from __future__ import annotations

import re
from collections import deque
from sys import intern
from typing import Final

from msgspec import MsgspecError, Struct
from msgspec.json import Decoder

from partitions.records import Record
from partitions.registry import records
from partitions.registry.records import NUMBER_MAX, Config, Key, SchemaValue

DEFAULT_CONFIG: Final[Config] = {"compatibilityLevel": "BACKWARD"}
DEFAULT_MODE: Final = "READWRITE"
CONTEXT_PREFIX: Final = ":."
"""Subjects in Confluent's contexts begin with this. Each context has ids of its own."""
_REASONS_KEPT: Final = 20
_ID: Final = re.compile(rb'"id"\s*:\s*"?(\d{1,10})')
QUESTIONS: Final = frozenset(
    ["version", "versions", "uses", "referring", "is_referred_to", "next_version", "config", "mode"]
)
"""The methods that only read. An unexpected exception in any other ends the process."""
_UNREADABLE: Final = (MsgspecError, ValueError, RecursionError)
_key: Final = Decoder(Key).decode
_schema: Final = Decoder(SchemaValue).decode
_config: Final = Decoder(Config).decode
_mode: Final = Decoder(records.ModeValue).decode
_deletion: Final = Decoder(records.DeleteSubjectValue).decode
_mark: Final = Decoder(records.IdMark).decode


class Schema(Struct, eq=False):
    """What an id stands for. It exists as long as a version has it, even a soft-deleted one."""

    value: SchemaValue
    """Without subject, version and deletion."""
    guid: bytes
    uses: list[tuple[str, int]]
    """Subjects and versions."""
    spellings: tuple[bytes, ...] = ()
    """Digests of its canonical and its normalized text, once somebody has parsed it. Avro with
    references has two more, with these written out."""

    @property
    def id(self) -> int:
        """Its id."""
        return self.value.id

    @property
    def type(self) -> str:
        """AVRO, PROTOBUF or JSON."""
        return self.value.schema_type or "AVRO"


class Version(Struct, frozen=True):
    """One version of a subject."""

    subject: str
    number: int
    schema: Schema
    is_deleted: bool
    timestamp_ms: int


class State:
    """The registry after some prefix of the log. The subject None has the settings for all."""

    def __init__(self) -> None:
        self.subjects: dict[str, dict[int, Version]] = {}
        self.schemas: dict[int, Schema] = {}
        self.guids: dict[bytes, list[Schema]] = {}
        self.referrers: dict[tuple[str, int], set[int]] = {}
        """The ids of the schemas that refer to a subject's version."""
        self.configs: dict[str | None, Config] = {}
        self.modes: dict[str | None, str] = {}
        self.max_id = 0
        self.marked_id = 0
        """The highest id that the log remembers even if all schemas are deleted."""
        self.skipped = 0
        self.reasons: deque[str] = deque(maxlen=_REASONS_KEPT)
        """Why the last records were skipped. Whoever reports them removes them."""
        self._skipped_versions: dict[str, int] = {}

    # --- questions

    def versions(self, subject: str, *, deleted: bool = False) -> list[Version]:
        """In ascending order; with `deleted`, also the soft-deleted ones."""
        found = self.subjects.get(subject, {})
        return [found[n] for n in sorted(found) if deleted or not found[n].is_deleted]

    def version(self, subject: str, number: int) -> Version | None:
        """Also if it is soft-deleted."""
        return self.subjects.get(subject, {}).get(number)

    def uses(self, schema_id: int, *, deleted: bool = False) -> list[Version]:
        """The versions that have this schema."""
        places = self.schemas[schema_id].uses if schema_id in self.schemas else []
        found = (self.subjects[subject][number] for subject, number in sorted(places))
        return [each for each in found if deleted or not each.is_deleted]

    def referring(self, version: Version, *, deleted: bool = False) -> list[Version]:
        """The versions whose schemas refer to this one."""
        ids = sorted(self.referrers.get((version.subject, version.number), ()))
        return [use for each in ids for use in self.uses(each, deleted=deleted)]

    def is_referred_to(self, version: Version) -> bool:
        """By a version that is not deleted? Then this one cannot be deleted either."""
        return any(map(self.uses, self.referrers.get((version.subject, version.number), ())))

    def next_version(self, subject: str) -> int:
        """The number of a new version."""
        return max([self._skipped_versions.get(subject, 0), *self.subjects.get(subject, ())]) + 1

    def config(self, subject: str | None) -> Config:
        """The settings that are in effect."""
        return DEFAULT_CONFIG | self.configs.get(None, {}) | self.configs.get(subject, {})

    def mode(self, subject: str | None) -> str:
        """The mode that is in effect."""
        of_all = self.modes.get(None, DEFAULT_MODE)
        return of_all if of_all == "READONLY_OVERRIDE" else self.modes.get(subject, of_all)

    # --- records

    def apply(self, record: Record) -> None:
        """Take the next committed record into account."""
        key = None
        try:
            key = _key(record.key or b"")
            if key.subject and key.subject.startswith(CONTEXT_PREFIX):
                raise ValueError("contexts are not supported")
            if key.keytype == "SCHEMA":
                self._apply_schema(key, record)
            else:
                self._apply_other(key, record)
        except _UNREADABLE as error:
            self.skip(record.offset, str(error))
            if record.value is not None and _may_have_an_id(key, record):
                self._reserve_id(record.value)

    def skip(self, offset: int, reason: str, ids: int = 0) -> None:
        """Count what cannot be used, and leave out as many `ids` as it may have."""
        self.skipped += 1
        self.reasons.append(f"offset {offset}: {reason}")
        self.max_id = min(self.max_id + ids, NUMBER_MAX)

    def _reserve_id(self, value: bytes) -> None:
        """Ids are given out in order, so one that cannot be found is at most the next."""
        found = [number for each in _ID.findall(value) if (number := int(each)) <= NUMBER_MAX]
        self.max_id = max(self.max_id, *found) if found else min(self.max_id + 1, NUMBER_MAX)

    def _apply_schema(self, key: Key, record: Record) -> None:
        if key.subject is None or key.version is None:
            raise ValueError("the key of a schema lacks its subject or version")
        subject, number = intern(key.subject), key.version
        # Also if the value is unreadable: compaction is going to remove the earlier one.
        self._remove(subject, number)
        if record.value is None:
            return
        try:
            value = _schema(record.value)
            is_deleted = bool(value.deleted)
            schema = self._schema_of(value)
        except _UNREADABLE:
            self._skipped_versions[subject] = max(number, self._skipped_versions.get(subject, 0))
            raise
        schema.uses.append((subject, number))
        version = Version(subject, number, schema, is_deleted, record.timestamp)
        self.subjects.setdefault(subject, {})[number] = version

    def _schema_of(self, value: SchemaValue) -> Schema:
        known = self.schemas.get(value.id)
        if known is not None:
            if known.value.schema != value.schema:
                raise ValueError(f"id {value.id} belongs to another schema")
            return known
        schema = Schema(value, value.guid(), [])
        value.subject = value.version = value.deleted = None
        self.schemas[value.id] = schema
        self.guids.setdefault(schema.guid, []).append(schema)
        self.max_id = max(self.max_id, value.id)
        for each in value.references or ():
            self.referrers.setdefault((each.subject, each.version), set()).add(value.id)
        return schema

    def _remove(self, subject: str, number: int) -> None:
        versions = self.subjects.get(subject)
        if versions is None or number not in versions:
            return
        schema = versions.pop(number).schema
        if not versions:
            del self.subjects[subject]
        schema.uses.remove((subject, number))
        if schema.uses:
            return
        del self.schemas[schema.id]
        self.guids[schema.guid].remove(schema)
        if not self.guids[schema.guid]:
            del self.guids[schema.guid]
        for target in {(each.subject, each.version) for each in schema.value.references or ()}:
            self.referrers[target].remove(schema.id)
            if not self.referrers[target]:
                del self.referrers[target]

    def _apply_other(self, key: Key, record: Record) -> None:
        subject, value = key.subject or None, record.value
        match key.keytype:
            case "CONFIG":
                self.configs.pop(subject, None)
                if value is not None:
                    self.configs[subject] = _settings(value)
            case "MODE":
                self.modes.pop(subject, None)
                if value is not None:
                    self.modes[subject] = _mode(value).mode
            case _ if value is None:
                pass
            case "DELETE_SUBJECT":
                self._delete_softly(subject or "", _deletion(value).version)
            case "CLEAR_SUBJECT":
                self._clear(subject)
            case "NOOP" if record.key == records.ID_MARK_KEY:
                self.marked_id = _mark(value).max_id
                self.max_id = max(self.max_id, self.marked_id)
            case other if other != "NOOP":
                raise ValueError(f"records of the kind {other[:40]!r} are not supported")

    def _delete_softly(self, subject: str, up_to: int) -> None:
        for old in self.versions(subject):
            if old.number <= up_to:
                new = Version(subject, old.number, old.schema, True, old.timestamp_ms)
                self.subjects[subject][old.number] = new

    def _clear(self, subject: str | None) -> None:
        """Forget soft-deleted versions. Confluent's registry does so before an import."""
        for name in list(self.subjects) if subject is None else [subject]:
            for each in self.versions(name, deleted=True):
                if each.is_deleted:
                    self._remove(name, each.number)


def _may_have_an_id(key: Key | None, record: Record) -> bool:
    return key is None or key.keytype == "SCHEMA" or record.key == records.ID_MARK_KEY


def _settings(value: bytes) -> Config:
    of_record = ("subject", "offset", "ts")
    return {k: v for k, v in _config(value).items() if v is not None and k not in of_record}
