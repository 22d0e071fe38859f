"""What the records of `_schemas` amount to: subjects, their versions, schemas by id, settings.

Schemas are kept as text, and not parsed. `apply` never raises: a record that cannot be used is
counted and skipped, and the id and the version that it may have are not given out again.
"""

from __future__ import annotations

import re
from collections import deque
from contextlib import suppress
from sys import intern
from typing import Final, NamedTuple

from msgspec import MsgspecError, Struct
from msgspec.json import Decoder

from partitions.errors import KafkaError
from partitions.records import BatchHeader, Record, iter_records
from partitions.registry import foreign, names, records
from partitions.registry.records import NUMBER_MAX, Config, Key, RegistryEntity, SchemaValue
from raftlog.only_reads import only_reads

DEFAULT_CONFIG: Final[Config] = {"compatibilityLevel": "BACKWARD"}
DEFAULT_MODE: Final = "READWRITE"
REASONS_KEPT: Final = 20
_ID: Final = re.compile(rb'"id"\s*:\s*"?(\d{1,10})')
_UNREADABLE: Final = (MsgspecError, ValueError, RecursionError)
_NO_VALUES: Final = (None, b"", b"null")
"""Older releases of Karapace delete with an empty value."""
_schema: Final = Decoder(SchemaValue).decode
_config: Final = Decoder(Config).decode
_mode: Final = Decoder(records.ModeValue).decode
_deletion: Final = Decoder(records.DeleteSubjectValue).decode
_marker: Final = Decoder(records.IdMarker).decode


class StoredSchema(Struct, eq=False):
    """What an id stands for. It exists as long as a version has it, even a soft-deleted one."""

    value: SchemaValue
    """Without subject, version and deletion."""
    context: str
    guid: bytes
    uses: list[tuple[str, int]]
    """Subjects and versions."""
    spellings: tuple[bytes, ...] = ()
    """Digests of its canonical, its normalized and its sorted text, once somebody has parsed it.
    Avro with references has three more, with these written out."""

    @property
    def id(self) -> int:
        """Its id."""
        return self.value.id

    @property
    def type(self) -> str:
        """AVRO, PROTOBUF or JSON."""
        return self.value.schema_type or "AVRO"

    @only_reads
    def targets(self) -> set[tuple[str, int]]:
        """The subjects and versions that it refers to."""
        references = self.value.references or ()
        return {(names.within(self.context, each.subject), each.version) for each in references}


class SubjectVersion(Struct, frozen=True):
    """One version of a subject."""

    subject: str
    number: int
    schema: StoredSchema
    is_deleted: bool
    timestamp_ms: int


class Context(Struct):
    """The ids of one context."""

    name: str
    schemas: dict[int, StoredSchema] = {}
    max_id: int = 0
    marked_id: int = 0
    """The highest id that the log remembers even if all schemas are deleted."""
    is_declared: bool = False
    """Does the log have its record? Its ids stay used after that is deleted."""


class Skipped(NamedTuple):
    """A record that has no effect."""

    offset: int
    subject: str | None
    reason: str
    is_void: bool = False
    """The registry that wrote it has ignored it too."""


class RegistryState:
    """The registry after some prefix of the log. The subject None has the settings for all
    subjects of the default context."""

    def __init__(self, reasons_kept: int = REASONS_KEPT) -> None:
        self.subjects: dict[str, dict[int, SubjectVersion]] = {}
        self.contexts = {names.DEFAULT: Context(names.DEFAULT)}
        self.schemas = self.contexts[names.DEFAULT].schemas
        """Those of the default context."""
        self.guids: dict[bytes, list[StoredSchema]] = {}
        self.referrers: dict[tuple[str, int], set[StoredSchema]] = {}
        """The schemas that refer to a subject's version."""
        self.configs: dict[str | None, Config] = {}
        self.modes: dict[str | None, str] = {}
        self.keys = foreign.LiveKeys()
        self.races = foreign.Races()
        self.skipped = 0
        self.reasons: deque[Skipped] = deque(maxlen=reasons_kept)
        """The last records that were skipped. Whoever reports them removes them."""
        self._skipped_versions: dict[str, int] = {}
        self._rivals: dict[RegistryEntity, StoredSchema] = {}
        """Skipped versions, and the schema whose id they claim."""

    # --- questions

    @only_reads
    def versions(self, subject: str, *, deleted: bool = False) -> list[SubjectVersion]:
        """In ascending order; with `deleted`, also the soft-deleted ones."""
        found = self.subjects.get(subject, {})
        return [found[n] for n in sorted(found) if deleted or not found[n].is_deleted]

    @only_reads
    def version(self, subject: str, number: int) -> SubjectVersion | None:
        """Also if it is soft-deleted."""
        return self.subjects.get(subject, {}).get(number)

    @only_reads
    def context(self, name: str = names.DEFAULT) -> Context:
        """An empty one if there is none."""
        return self.contexts.get(name) or Context(name)

    @only_reads
    def context_names(self) -> list[str]:
        """Sorted, so the default one is first."""
        return sorted(
            name
            for name, each in self.contexts.items()
            if name == names.DEFAULT or each.is_declared or each.schemas
        )

    @only_reads
    def elsewhere(self, subject: str) -> list[str]:
        """The subjects with this name in other contexts. They answer reads that name no context,
        if the default one cannot."""
        if names.context_of(subject) != names.DEFAULT:
            return []
        found = (names.joined(name, subject) for name in self.contexts if name != names.DEFAULT)
        return sorted(each for each in found if each in self.subjects)

    @only_reads
    def aliased(self, subject: str) -> str:
        """The subject that this one stands for, or itself. An alias of an alias is not followed."""
        alias = self.configs.get(subject, {}).get("alias")
        if not alias or not isinstance(alias, str) or names.is_scope(subject):
            return subject
        return names.within(names.context_of(subject), alias)

    @only_reads
    def by_id(self, number: int, subject: str = "") -> StoredSchema | None:
        """What an id means to a reader of this subject, or in the context that it stands for."""
        subject = self.aliased(subject)
        if len(self.contexts) == 1 and not subject.startswith(":"):
            return self.schemas.get(number)
        for name in (subject, *self.elsewhere(subject)):
            found = self.context(names.context_of(name)).schemas.get(number)
            if found is not None and any(name == each for each, _ in found.uses):
                return found
        return self.context(names.context_of(subject)).schemas.get(number)

    @only_reads
    def uses(self, schema: StoredSchema, *, deleted: bool = False) -> list[SubjectVersion]:
        """The versions that have this schema."""
        found = (self.subjects[subject][number] for subject, number in sorted(schema.uses))
        return [each for each in found if deleted or not each.is_deleted]

    @only_reads
    def referring(self, version: SubjectVersion, *, deleted: bool = False) -> list[SubjectVersion]:
        """The versions whose schemas refer to this one."""
        found = self.referrers.get((version.subject, version.number), ())
        ordered = sorted(found, key=lambda each: (each.context, each.id))
        return [use for each in ordered for use in self.uses(each, deleted=deleted)]

    @only_reads
    def is_referred_to(self, version: SubjectVersion) -> bool:
        """By a version that is not deleted? Then this one cannot be deleted either."""
        return any(map(self.uses, self.referrers.get((version.subject, version.number), ())))

    @only_reads
    def next_version(self, subject: str) -> int:
        """The number of a new version."""
        return max([self._skipped_versions.get(subject, 0), *self.subjects.get(subject, ())]) + 1

    @only_reads
    def config(self, subject: str | None) -> Config:
        """The settings that are in effect. An alias is not inherited."""
        found = dict(DEFAULT_CONFIG)
        for scope in _scopes(subject):
            found.pop("alias", None)
            found |= self.configs.get(scope, {})
        return found

    @only_reads
    def mode(self, subject: str | None) -> str:
        """The mode that is in effect."""
        found = [self.modes[scope] for scope in _scopes(subject) if scope in self.modes]
        if "READONLY_OVERRIDE" in (*found, self.modes.get(None)):
            return "READONLY_OVERRIDE"
        return found[-1] if found else DEFAULT_MODE

    @only_reads
    def has(self, entity: RegistryEntity) -> bool:
        """Does it exist?"""
        kind, subject, number = entity
        if kind == "SCHEMA":
            return number in self.subjects.get(subject or "", ())
        if kind == "CONTEXT":
            return self.context(subject or "").is_declared
        return subject in (self.configs if kind == "CONFIG" else self.modes)

    @only_reads
    def rivals_of(self, entity: RegistryEntity) -> list[RegistryEntity]:
        """The skipped versions that would get this version's id if its record were replaced."""
        found = self.version(entity.subject or "", entity.version or 0)
        if found is None or entity.kind != "SCHEMA":
            return []
        wanted = found.schema.context, found.schema.id
        return [rival for rival, each in self._rivals.items() if (each.context, each.id) == wanted]

    # --- records

    def apply_batch(self, header: BatchHeader, batch: memoryview, start: int) -> None:
        """Take the records of a committed batch into account, from the offset `start` on."""
        try:
            for record in iter_records(batch, errors="replace"):
                if record.offset >= start:
                    self.apply(record)
        except KafkaError as error:
            self.skip(Skipped(header.base_offset, None, str(error)), ids=header.records_count)

    def apply(self, record: Record) -> None:
        """Take the next committed record into account."""
        key, value = None, None if record.value in _NO_VALUES else record.value
        if not record.key and value is None:
            return
        try:
            key = records.decode_key(record.key or b"")
            if key.subject and key.subject != names.within(names.DEFAULT, key.subject):
                raise ValueError("its subject has a malformed context")
            if key.keytype == "SCHEMA" and (key.subject is None or key.version is None):
                raise ValueError("the key of a schema lacks its subject or version")
            if key.seq is None or value is None or self._has_won(key, key.seq, record):
                self._apply(key, value, record)
        except _UNREADABLE as error:
            self.skip(Skipped(record.offset, key.subject if key else None, str(error)))
            if value is not None and _may_have_an_id(key, record):
                self._reserve_id(key.subject if key else None, value)

    def skip(self, skipped: Skipped, ids: int = 0) -> None:
        """Count what cannot be used, and leave out as many `ids` as it may have."""
        self.skipped += 1
        self.reasons.append(skipped)
        if ids:
            for context in self.contexts.values():
                context.max_id = min(context.max_id + ids, NUMBER_MAX)

    def keep_ids_of(self, earlier: RegistryState) -> None:
        """The log has been read again, and may have forgotten ids."""
        for name, each in earlier.contexts.items():
            context = self.contexts.setdefault(name, Context(name))
            context.max_id = max(context.max_id, each.max_id)

    def _context_of(self, subject: str | None) -> Context:
        name = names.context_of(subject or "")
        return self.contexts.get(name) or self.contexts.setdefault(name, Context(name))

    def _reserve_id(self, subject: str | None, value: bytes) -> None:
        """Ids are given out in order, so one that cannot be found is at most the next."""
        context = self._context_of(subject)
        found = [number for each in _ID.findall(value) if (number := int(each)) <= NUMBER_MAX]
        context.max_id = max(context.max_id, *found or [min(context.max_id + 1, NUMBER_MAX)])

    def _has_won(self, key: Key, seq: int, record: Record) -> bool:
        """Does a record of Redpanda count?"""
        races, entity = self.races, key.entity()
        if races.is_first(seq, record):
            return True
        if races.is_copy(seq, record):  # the copy of a tombstone may have come before it
            return entity is not None and not self.has(entity)
        reason = f"its writer has lost the race for seq {seq}"
        self.skip(Skipped(record.offset, key.subject, reason, is_void=True))
        if entity is None:
            races.lost_deletions.add(record.key or b"")
            return False
        self.keys.note_void(entity, record.key, existed=self.has(entity))
        if entity.kind == "SCHEMA":
            self._reserve_id(key.subject, record.value or b"")
            with suppress(*_UNREADABLE):
                races.lost_versions[entity] = _schema(record.value or b""), record
        return False

    def _apply(self, key: Key, value: bytes | None, record: Record) -> None:
        entity = key.entity()
        if entity is None:
            self._apply_event(key, value, record.key or b"")
            return
        existed = self.has(entity)
        self.keys.note(entity, record.key or b"", has_value=value is not None, existed=existed)
        if entity.kind == "SCHEMA":
            self._apply_schema(entity, value, record.timestamp, is_ours=key.seq is None)
        elif entity.kind == "CONFIG":
            self.configs.pop(entity.subject, None)
            if value is not None:
                self.configs[entity.subject] = _settings(value)
        elif entity.kind == "MODE":
            self.modes.pop(entity.subject, None)
            if value is not None:
                self.modes[entity.subject] = _mode(value).mode
        else:
            prefix = names.joined(entity.subject or names.DEFAULT)
            self._context_of(prefix).is_declared = value is not None

    def _apply_schema(
        self, entity: RegistryEntity, data: bytes | None, timestamp_ms: int, *, is_ours: bool
    ) -> None:
        subject, number = intern(entity.subject or ""), entity.version or 0
        self._rivals.pop(entity, None)
        self.races.lost_versions.pop(entity, None)
        # Also if the value is unreadable: compaction is going to remove the earlier one.
        self._remove(subject, number)
        if data is None:
            return
        try:
            value = _schema(data)
            is_deleted = bool(value.deleted)
            if is_ours and self.races.lost_versions:
                self._adopt_losers(subject, value)
            schema = self._schema_of(entity, value)
        except _UNREADABLE:
            self._skipped_versions[subject] = max(number, self._skipped_versions.get(subject, 0))
            raise
        schema.uses.append((subject, number))
        version = SubjectVersion(subject, number, schema, is_deleted, timestamp_ms)
        self.subjects.setdefault(subject, {})[number] = version

    def _adopt_losers(self, subject: str, value: SchemaValue) -> None:
        """Earlier releases let the loser of a race count. If a version of theirs has its id or
        refers to it, clients have that id, so it still counts. This release removes losers from
        the log before it writes."""
        context = self._context_of(subject)
        known, targets = (
            context.schemas.get(value.id),
            StoredSchema(value, context.name, b"", []).targets(),
        )
        claims_id = known is not None and known.value.schema != value.schema
        for entity, (lost, record) in list(self.races.lost_versions.items()):
            is_equal = (lost.id, lost.schema) == (value.id, value.schema)
            if (claims_id and is_equal) or (entity.subject, entity.version) in targets:
                self.keys.unsettled[entity] = None
                with suppress(*_UNREADABLE):
                    self._apply_schema(entity, record.value, record.timestamp, is_ours=False)

    def _schema_of(self, entity: RegistryEntity, value: SchemaValue) -> StoredSchema:
        context = self._context_of(entity.subject)
        known = context.schemas.get(value.id)
        if known is not None:
            if not foreign.is_respelled(known.type, known.value.schema, value.schema):
                self._rivals[entity] = known
                raise ValueError(f"id {value.id} belongs to another schema")
            return known
        schema = StoredSchema(value, context.name, value.guid(), [])
        value.subject = value.version = value.deleted = None
        context.schemas[value.id] = schema
        self.guids.setdefault(schema.guid, []).append(schema)
        context.max_id = max(context.max_id, value.id)
        for target in schema.targets():
            self.referrers.setdefault(target, set()).add(schema)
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
        del self.contexts[schema.context].schemas[schema.id]
        self.guids[schema.guid].remove(schema)
        if not self.guids[schema.guid]:
            del self.guids[schema.guid]
        for target in schema.targets():
            self.referrers[target].remove(schema)
            if not self.referrers[target]:
                del self.referrers[target]

    def _apply_event(self, key: Key, value: bytes | None, spelling: bytes) -> None:
        if value is None:
            self.races.lost_deletions.discard(spelling)
        elif key.keytype == "DELETE_SUBJECT":
            self._delete_softly(key.subject or "", _deletion(value).version)
        elif key.keytype == "CLEAR_SUBJECT":
            self._clear(key.subject or None)
        elif key.keytype != "NOOP":
            raise ValueError(f"records of the kind {key.keytype[:40]!r} are not supported")
        elif spelling.startswith(records.ID_MARKER_START):
            context = self._context_of(key.subject)
            context.marked_id = _marker(value).max_id
            context.max_id = max(context.max_id, context.marked_id)

    def _delete_softly(self, subject: str, up_to: int) -> None:
        for old in self.versions(subject):
            if old.number <= up_to:
                new = SubjectVersion(subject, old.number, old.schema, True, old.timestamp_ms)
                self.subjects[subject][old.number] = new

    def _clear(self, scope: str | None) -> None:
        """Forget soft-deleted versions. Confluent's registry does so before an import."""
        for name in [each for each in self.subjects if not scope or names.covers(scope, each)]:
            for each in self.versions(name, deleted=True):
                if each.is_deleted:
                    self._remove(name, each.number)
                    self.keys.note_void(
                        RegistryEntity("SCHEMA", name, each.number), None, existed=True
                    )


@only_reads
def _scopes(subject: str | None) -> list[str | None]:
    """Whose settings count for a subject, the widest first."""
    context = names.joined(names.context_of(subject or "")) or None
    return list(dict.fromkeys([names.joined(names.GLOBAL), context, subject]))


def _may_have_an_id(key: Key | None, record: Record) -> bool:
    is_marker = (record.key or b"").startswith(records.ID_MARKER_START)
    return key is None or key.keytype == "SCHEMA" or is_marker


def _settings(value: bytes) -> Config:
    of_record = ("subject", "offset", "ts")
    return {k: v for k, v in _config(value).items() if v is not None and k not in of_record}
