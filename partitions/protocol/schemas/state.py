"""Holds the registry's state, built from the records of `_schemas`: subjects, schemas, settings.

Schemas are kept as text, and not parsed. `apply` never raises: an unusable record is counted and
skipped, and the id and version number that it may contain are never reused.
"""

import re
from collections import deque
from contextlib import suppress
from sys import intern
from typing import Final, NamedTuple

from msgspec import MsgspecError, Struct
from msgspec.json import Decoder

from partitions.protocol.errors import KafkaError
from partitions.protocol.records import BatchHeader, Record, iter_records
from partitions.protocol.schemas import foreign, names, records
from partitions.protocol.schemas.records import NUMBER_MAX, Config, Key, RegistryEntity, SchemaValue
from raftlog.only_reads import only_reads

DEFAULT_CONFIG: Final[Config] = {"compatibilityLevel": "BACKWARD"}
DEFAULT_MODE: Final = "READWRITE"
REASONS_KEPT: Final = 20
_ID: Final = re.compile(rb'"id"\s*:\s*"?(\d{1,10})')
_UNREADABLE: Final = (MsgspecError, ValueError, RecursionError)
_NO_VALUES: Final = (None, b"", b"null")
"""Any of these record values is a tombstone. Older releases of Karapace delete with an empty
value."""
_schema: Final = Decoder(SchemaValue).decode
_config: Final = Decoder(Config).decode
_mode: Final = Decoder(records.ModeValue).decode
_deletion: Final = Decoder(records.DeleteSubjectValue).decode
_marker: Final = Decoder(records.IdMarker).decode


class StoredSchema(Struct, eq=False):
    """The schema that an id stands for. It exists while any version uses it, even a soft-deleted
    one."""

    value: SchemaValue
    """The id, text, type, references and metadata. `subject`, `version` and `deleted` are unset,
    because many versions can share the schema."""
    context: str
    guid: bytes
    uses: list[tuple[str, int]]
    """The (subject, version) pairs that have this schema."""
    spellings: tuple[bytes, ...] = ()
    """Digests of the canonical, normalized and key-sorted text, cached once the schema is parsed.
    An Avro schema with references has three more, with the references inlined."""

    @property
    def id(self) -> int:
        """Return the schema's id, which is unique within its context."""
        return self.value.id

    @property
    def type(self) -> str:
        """Return the schema's format: AVRO, PROTOBUF or JSON."""
        return self.value.schema_type or "AVRO"

    @only_reads
    def targets(self) -> set[tuple[str, int]]:
        """Return the subject and version number of each schema that this schema references."""
        references = self.value.references or ()
        return {(names.within(self.context, each.subject), each.version) for each in references}


class SubjectVersion(Struct, frozen=True):
    """One numbered version of a subject. `is_deleted` means that it is soft-deleted."""

    subject: str
    number: int
    schema: StoredSchema
    is_deleted: bool
    timestamp_ms: int


class Context(Struct):
    """A namespace of the registry, with its schemas by id and the highest id that it has used."""

    name: str
    schemas: dict[int, StoredSchema] = {}
    max_id: int = 0
    marked_id: int = 0
    """The highest schema id that an `IdMarker` record stores for this context. That record survives
    even if all schemas are deleted, so ids up to this one are never reused."""
    is_declared: bool = False
    """Whether `_schemas` has a CONTEXT record for it. The context's schema ids stay used after that
    record is deleted."""


class Skipped(NamedTuple):
    """A record of `_schemas` that the registry has not applied, with the reason."""

    offset: int
    subject: str | None
    reason: str
    is_void: bool = False
    """Whether the registry that wrote the record ignored it too, so that nothing is lost."""


class RegistryState:
    """The schema registry's subjects, schemas and settings, as built from the records of the topic
    `_schemas` that were read so far.

    Settings for all subjects of the default context (a namespace of subjects) are stored under the
    subject None.
    """

    def __init__(self, reasons_kept: int = REASONS_KEPT) -> None:
        self.subjects: dict[str, dict[int, SubjectVersion]] = {}
        self.contexts = {names.DEFAULT: Context(names.DEFAULT)}
        self.schemas = self.contexts[names.DEFAULT].schemas
        """Those of the default context, by id."""
        self.guids: dict[bytes, list[StoredSchema]] = {}
        self.referrers: dict[tuple[str, int], set[StoredSchema]] = {}
        """The schemas that reference each (subject, version)."""
        self.configs: dict[str | None, Config] = {}
        self.modes: dict[str | None, str] = {}
        self.keys = foreign.LiveKeys()
        self.races = foreign.Races()
        self.skipped = 0
        self.reasons: deque[Skipped] = deque(maxlen=reasons_kept)
        """The latest records that could not be applied, and why. Code that reports them also
        removes them."""
        self._skipped_versions: dict[str, int] = {}
        self._rivals: dict[RegistryEntity, StoredSchema] = {}
        """Versions that were skipped because their id belongs to a different schema, each with that
        schema."""

    # --- questions

    @only_reads
    def versions(self, subject: str, *, deleted: bool = False) -> list[SubjectVersion]:
        """Return a subject's versions in ascending order; with `deleted`, also soft-deleted
        ones."""
        found = self.subjects.get(subject, {})
        return [found[n] for n in sorted(found) if deleted or not found[n].is_deleted]

    @only_reads
    def version(self, subject: str, number: int) -> SubjectVersion | None:
        """Return a subject's version, even if it is soft-deleted, or None if it does not exist."""
        return self.subjects.get(subject, {}).get(number)

    @only_reads
    def context(self, name: str = names.DEFAULT) -> Context:
        """Return the context (a namespace of subjects and schema ids) with this name. If there is
        none, return an empty one without storing it."""
        return self.contexts.get(name) or Context(name)

    @only_reads
    def context_names(self) -> list[str]:
        """Return the sorted names of the existing contexts (namespaces of subjects); the default
        context comes first."""
        return sorted(
            name
            for name, each in self.contexts.items()
            if name == names.DEFAULT or each.is_declared or each.schemas
        )

    @only_reads
    def elsewhere(self, subject: str) -> list[str]:
        """Return the subjects that have the same name as `subject`, in other contexts.

        A read that names no context falls back on them if the default context has no answer.
        """
        if names.context_of(subject) != names.DEFAULT:
            return []
        found = (names.joined(name, subject) for name in self.contexts if name != names.DEFAULT)
        return sorted(each for each in found if each in self.subjects)

    @only_reads
    def aliased(self, subject: str) -> str:
        """Return the subject that `subject` is an alias for, or `subject` itself.

        An alias of an alias is not followed.
        """
        alias = self.configs.get(subject, {}).get("alias")
        if not alias or not isinstance(alias, str) or names.is_scope(subject):
            return subject
        return names.within(names.context_of(subject), alias)

    @only_reads
    def by_id(self, number: int, subject: str = "") -> StoredSchema | None:
        """Return the schema with this id as a reader of `subject` sees it, or None.

        Each context has its own ids, so `subject` selects the context. It may also name a context
        alone.
        """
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
        """Return the subject versions under which `schema` is registered; with `deleted`, also
        soft-deleted ones."""
        found = (self.subjects[subject][number] for subject, number in sorted(schema.uses))
        return [each for each in found if deleted or not each.is_deleted]

    @only_reads
    def referring(self, version: SubjectVersion, *, deleted: bool = False) -> list[SubjectVersion]:
        """Return the versions whose schemas reference `version`; with `deleted`, soft-deleted
        too."""
        found = self.referrers.get((version.subject, version.number), ())
        ordered = sorted(found, key=lambda each: (each.context, each.id))
        return [use for each in ordered for use in self.uses(each, deleted=deleted)]

    @only_reads
    def is_referred_to(self, version: SubjectVersion) -> bool:
        """Return whether a live version references `version`, which then cannot be deleted."""
        return any(map(self.uses, self.referrers.get((version.subject, version.number), ())))

    @only_reads
    def next_version(self, subject: str) -> int:
        """Return the number for a subject's next version. It is above all stored versions, and
        above those whose records in `_schemas` could not be applied."""
        return max([self._skipped_versions.get(subject, 0), *self.subjects.get(subject, ())]) + 1

    @only_reads
    def config(self, subject: str | None) -> Config:
        """Return a subject's effective config, with what it inherits. An alias is never
        inherited."""
        found = dict(DEFAULT_CONFIG)
        for scope in _scopes(subject):
            found.pop("alias", None)
            found |= self.configs.get(scope, {})
        return found

    @only_reads
    def mode(self, subject: str | None) -> str:
        """Return the mode in effect for a subject, such as READWRITE or READONLY.

        That is the subject's own mode, or else its context's, or else the global one.
        READONLY_OVERRIDE at any of these levels takes precedence.
        """
        found = [self.modes[scope] for scope in _scopes(subject) if scope in self.modes]
        if "READONLY_OVERRIDE" in (*found, self.modes.get(None)):
            return "READONLY_OVERRIDE"
        return found[-1] if found else DEFAULT_MODE

    @only_reads
    def has(self, entity: RegistryEntity) -> bool:
        """Return whether this version, config, mode or context currently exists."""
        kind, subject, number = entity
        if kind == "SCHEMA":
            return number in self.subjects.get(subject or "", ())
        if kind == "CONTEXT":
            return self.context(subject or "").is_declared
        return subject in (self.configs if kind == "CONFIG" else self.modes)

    @only_reads
    def rivals_of(self, entity: RegistryEntity) -> list[RegistryEntity]:
        """Return the subject versions that were skipped because they gave the schema id of the
        version `entity` to a different schema.

        If compaction removed the record of `entity`, a registry that reads `_schemas` anew would
        give the id to one of them.
        """
        found = self.version(entity.subject or "", entity.version or 0)
        if found is None or entity.kind != "SCHEMA":
            return []
        wanted = found.schema.context, found.schema.id
        return [rival for rival, each in self._rivals.items() if (each.context, each.id) == wanted]

    # --- records

    def apply_batch(self, header: BatchHeader, batch: memoryview, start: int) -> None:
        """Apply the records of a committed batch, from the offset `start` on."""
        try:
            for record in iter_records(batch, errors="replace"):
                if record.offset >= start:
                    self.apply(record)
        except KafkaError as error:
            self.skip(Skipped(header.base_offset, None, str(error)), ids=header.records_count)

    def apply(self, record: Record) -> None:
        """Apply the next committed record of `_schemas`, or skip it if it is unusable."""
        key, value = None, None if record.value in _NO_VALUES else record.value
        if not record.key and value is None:
            return
        try:
            key = records.decode_key(record.key or b"")
            if key.subject and key.subject != names.within(names.DEFAULT, key.subject):
                raise ValueError("the record's subject has a malformed context")
            if key.keytype == "SCHEMA" and (key.subject is None or key.version is None):
                raise ValueError("the key of a schema lacks its subject or version")
            if key.seq is None or value is None or self._has_won(key, key.seq, record):
                self._apply(key, value, record)
        except _UNREADABLE as error:
            self.skip(Skipped(record.offset, key.subject if key else None, str(error)))
            if value is not None and _may_have_an_id(key, record):
                self._reserve_id(key.subject if key else None, value)

    def skip(self, skipped: Skipped, ids: int = 0) -> None:
        """Record that a record or a whole batch of `_schemas` could not be applied.

        `ids` is the number of schema ids that an unreadable batch may have assigned. That many ids
        are marked as used in every context, so that they are never given to other schemas.
        """
        self.skipped += 1
        self.reasons.append(skipped)
        if ids:
            for context in self.contexts.values():
                context.max_id = min(context.max_id + ids, NUMBER_MAX)

    def keep_ids_of(self, earlier: RegistryState) -> None:
        """Raise each context's highest schema id to the one in the `earlier` state, after
        `_schemas` was read again from its beginning.

        Compaction may have removed the records with those ids meanwhile, but the ids must not be
        reused.
        """
        for name, each in earlier.contexts.items():
            context = self.contexts.setdefault(name, Context(name))
            context.max_id = max(context.max_id, each.max_id)

    def _context_of(self, subject: str | None) -> Context:
        name = names.context_of(subject or "")
        return self.contexts.get(name) or self.contexts.setdefault(name, Context(name))

    def _reserve_id(self, subject: str | None, value: bytes) -> None:
        """Mark the schema id in `value`, a record of `_schemas` that cannot be applied, as used, so
        that no other schema gets it.

        If no id can be found in the record, the next unused one is marked, because ids are assigned
        in order.
        """
        context = self._context_of(subject)
        found = [number for each in _ID.findall(value) if (number := int(each)) <= NUMBER_MAX]
        context.max_id = max(context.max_id, *found or [min(context.max_id + 1, NUMBER_MAX)])

    def _has_won(self, key: Key, seq: int, record: Record) -> bool:
        """Return whether to apply a record that Redpanda's registry wrote.

        Redpanda ignores a record if a concurrent writer came first, which its `seq` (the offset
        that its writer expected) shows. Such a record is noted as skipped.
        """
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
        """Apply the schema records that Redpanda's registry ignored (because a concurrent writer
        came first), if the new version `value` depends on them.

        Earlier releases of this registry did apply such records. If a version that they wrote has
        the schema id of one, or references it, clients have that id, so the record must still
        count. This release removes such records from the log before it writes.
        """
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
        """Apply a CLEAR_SUBJECT record, which Confluent's registry writes before an import:
        permanently remove the soft-deleted versions in `scope` (a subject, a context, or with None
        the whole registry)."""
        for name in [each for each in self.subjects if not scope or names.covers(scope, each)]:
            for each in self.versions(name, deleted=True):
                if each.is_deleted:
                    self._remove(name, each.number)
                    self.keys.note_void(
                        RegistryEntity("SCHEMA", name, each.number), None, existed=True
                    )


@only_reads
def _scopes(subject: str | None) -> list[str | None]:
    """Return the names under which a subject's config and mode are looked up, from the most general
    to the most specific: the global context, the subject's context, and the subject itself."""
    context = names.joined(names.context_of(subject or "")) or None
    return list(dict.fromkeys([names.joined(names.GLOBAL), context, subject]))


def _may_have_an_id(key: Key | None, record: Record) -> bool:
    is_marker = (record.key or b"").startswith(records.ID_MARKER_START)
    return key is None or key.keytype == "SCHEMA" or is_marker


def _settings(value: bytes) -> Config:
    of_record = ("subject", "offset", "ts")
    return {k: v for k, v in _config(value).items() if v is not None and k not in of_record}
