"""Adds schemas to a cluster's schema registry under their original ids, without changing existing
ones.

It writes through the same protocol as an instance of the registry, so others may register schemas
meanwhile.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Set
from contextlib import closing, nullcontext, suppress
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

from msgspec import MsgspecError
from msgspec.structs import replace

from partitions.clients.copy.model import CopyRefused, CopyUnavailable
from partitions.clients.kafka import Client
from partitions.clients.registry import review, topic, writer
from partitions.clients.registry.codes import RegistryRefusal
from partitions.clients.registry.reader import RegistryReader
from partitions.protocol.errors import KafkaError
from partitions.protocol.records import Record, iter_records, split_batches
from partitions.protocol.schemas import names, records
from partitions.protocol.schemas.state import RegistryState, StoredSchema, SubjectVersion

CHANGE_BYTES: Final = 512 * 1024
_HEADERS: Final = ("__key_schema_id", "__value_schema_id")
_PARTS: Final = ("key", "value")
Id = tuple[str, int]
"""Identifies a schema as (registry context, schema id)."""


class RegistryHistory:
    """Replays a schema registry's topic, and keeps both the final state and every subject version
    that ever existed.

    Apply all records before asking anything. A restore asks once for each topic, so the answers
    come from indexes, which the first question builds.
    """

    def __init__(self) -> None:
        self.state = RegistryState()
        self.ever: dict[Id, dict[tuple[str, int], SubjectVersion]] = {}
        self.missed: list[tuple[str, int]] = []
        """The subject versions of which only a tombstone was seen, and ignored."""
        self.added_later: set[tuple[str, int]] = set()
        """The subject versions that were registered by records applied with `only_adds`."""

    def apply(self, record: Record, *, only_adds: bool = False) -> None:
        """Apply one record of the registry's topic. With `only_adds`, it is ignored unless it
        registers a new version."""
        subject_version = None
        with suppress(MsgspecError, ValueError, RecursionError):
            key = records.decode_key(record.key or b"")
            if key.keytype == "SCHEMA" and key.subject is not None and key.version is not None:
                subject_version = key.subject, key.version
        if only_adds and subject_version and record.value is None:
            if not self.state.version(*subject_version):
                self.missed.append(subject_version)
        if only_adds and (
            subject_version is None or record.value is None or self.state.version(*subject_version)
        ):
            return
        self.state.apply(record)
        if subject_version is not None and (version := self.state.version(*subject_version)):
            self.ever.setdefault(_id(version.schema), {})[subject_version] = version
            if only_adds:
                self.added_later.add(subject_version)

    def is_within(self, state: RegistryState) -> bool:
        """Return whether another schema registry, `state`, has every schema that this one ever had,
        under the same id."""
        every = (each.schema for own in self.ever.values() for each in own.values())
        return all((there := _find(state, each)) and is_same(there, each) for each in every)

    def clashes_with(self, state: RegistryState) -> bool:
        """Return whether another schema registry, `state`, has a different schema under any id that
        this one ever used."""
        every = (each.schema for own in self.ever.values() for each in own.values())
        return any((there := _find(state, each)) and not is_same(there, each) for each in every)

    def known(self) -> Set[int | bytes]:
        """Return the ids and GUIDs of all schemas that the registry has ever had."""
        return self._ids_by_name.keys()

    @cached_property
    def _ids_by_name(self) -> dict[int | bytes, list[tuple[int, Id]]]:
        """For each id and GUID by which a record may name a schema, the matching keys of `ever`,
        each with its position there."""
        found: dict[int | bytes, list[tuple[int, Id]]] = {}
        for position, (schema_id, versions) in enumerate(self.ever.items()):
            own: set[int | bytes] = {each.schema.guid for each in versions.values()}
            for name in own | {schema_id[1]}:
                found.setdefault(name, []).append((position, schema_id))
        return found

    @cached_property
    def _all_versions(self) -> dict[tuple[str, int], SubjectVersion]:
        return {key: each for own in self.ever.values() for key, each in own.items()}

    def for_topic(self, name: str, new_name: str, used: Collection[int | bytes]) -> Additions:
        """Return the schemas that a restored topic needs.

        These are the topic's subjects, renamed for `new_name`, the schemas whose id or GUID is in
        `used`, and all that they reference. A record does not name the context of its schema id, so
        an id matches in every context.
        """
        state = self.state
        subjects = {
            names.joined(context, f"{name}-{part}"): names.joined(context, f"{new_name}-{part}")
            for context in state.contexts
            for part in _PARTS
        }
        found = [each for subject in subjects for each in state.versions(subject, deleted=True)]
        numbers = {each.schema.id for each in found}
        candidates = {each for name in used for each in self._ids_by_name.get(name, ())}
        for _, (context, number) in sorted(candidates):
            ever = self.ever[context, number]
            schema = state.context(context).schemas.get(number)
            versions = state.uses(schema, deleted=True) if schema else [*ever.values()]
            if number not in numbers and (number in used or versions[0].schema.guid in used):
                found += [each for each in versions if each.subject in subjects] or versions[:1]
        renamed = [replace(v, subject=subjects.get(v.subject, v.subject)) for v in found]
        referred = self._referred(found)
        pairs = zip(found + referred, renamed + referred, strict=True)
        return Additions(
            versions=renamed + referred,
            added_later=[new for old, new in pairs if self._was_added_later(old)],
            configs={subjects[old]: state.configs[old] for old in subjects if old in state.configs},
        )

    def for_all(self) -> Additions:
        """Return all subject versions, compatibility settings, modes and reserved ids that this
        schema registry has now, in the form in which a restore adds them to another registry."""
        state = self.state
        versions = [each for own in state.subjects.values() for each in own.values()]
        return Additions(
            versions=versions,
            added_later=list(filter(self._was_added_later, versions)),
            configs=dict(state.configs),
            modes=dict(state.modes),
            max_ids={name: context.max_id for name, context in state.contexts.items()},
        )

    def _was_added_later(self, version: SubjectVersion) -> bool:
        return (version.subject, version.number) in self.added_later

    def _referred(self, versions: list[SubjectVersion]) -> list[SubjectVersion]:
        known = self._all_versions
        found: dict[tuple[str, int], SubjectVersion] = {}
        waiting = list(versions)
        while waiting:
            for subject_version in sorted(waiting.pop().schema.targets()):
                if subject_version not in found and (
                    each := self.state.version(*subject_version) or known.get(subject_version)
                ):
                    found[subject_version] = each
                    waiting.append(each)
        return list(found.values())


def _id(schema: StoredSchema) -> Id:
    return schema.context, schema.id


def _find(state: RegistryState, schema: StoredSchema) -> StoredSchema | None:
    """Return the schema that the registry `state` has under the id of `schema`, or None."""
    return state.context(schema.context).schemas.get(schema.id)


def is_same(one: StoredSchema, other: StoredSchema) -> bool:
    """Return whether two schemas have the same type, text and references, and so decode records
    alike."""
    mine = one.type, one.value.schema, one.targets()
    return mine == (other.type, other.value.schema, other.targets())


def named_by(batches: bytes) -> set[int | bytes]:
    """Return the schema ids and GUIDs that the records' keys, values and headers appear to carry in
    Confluent's wire format."""
    found: set[int | bytes] = set()
    for _, batch in split_batches(batches):
        with suppress(KafkaError):  # no consumer can read it either
            for record in iter_records(batch, errors="replace"):
                named = [value for name, value in record.headers if name in _HEADERS]
                for data in (record.key, record.value, *named):
                    if data and data[0] == 0 and len(data) >= 5:
                        found.add(int.from_bytes(data[1:5]))
                found.update([data[1:17] for data in named if data and data[0] == 1])
    return found


@dataclass
class Additions:
    """The subject versions, compatibility settings and modes that a restore must add to a schema
    registry."""

    versions: list[SubjectVersion] = field(default_factory=list)
    configs: dict[str | None, records.Config] = field(default_factory=dict)
    modes: dict[str | None, str] = field(default_factory=dict)
    max_ids: dict[str, int] = field(default_factory=dict)
    """Maps a registry context to the highest schema id that is reserved, and must not be given to a
    new schema."""
    added_later: list[SubjectVersion] = field(default_factory=list)
    """Those of the `versions` whose timestamps are after the time of the restore."""

    def update(self, other: Additions) -> None:
        """Add the subject versions, compatibility settings, modes and reserved ids of `other` to
        those that are to be written to the schema registry."""
        self.versions += other.versions
        self.added_later += other.added_later
        self.configs |= other.configs
        self.modes |= other.modes
        self.max_ids |= other.max_ids

    def check(self, state: RegistryState) -> None:
        """Check that the schemas to restore do not clash with the target's schema registry,
        `state`.

        Raises CopyRefused if the registry has a different schema under one of their ids, or under a
        subject version that they reference, because records would be decoded wrongly.
        """
        referred = {
            subject_version for each in self.versions for subject_version in each.schema.targets()
        }
        firsts: dict[Id, StoredSchema] = {}
        for each in self.versions:
            first = firsts.setdefault(_id(each.schema), _find(state, each.schema) or each.schema)
            if not is_same(first, each.schema):
                raise CopyRefused(
                    f"schema id {each.schema.id} of {each.subject} is another schema in this "
                    "cluster's registry, so records would be decoded wrongly: restore into a "
                    "cluster without that id"
                )
            there = state.version(each.subject, each.number)
            if there and (each.subject, each.number) in referred:
                if not is_same(there.schema, each.schema):
                    raise CopyRefused(
                        f"version {each.number} of {each.subject}, which schemas refer to, is "
                        "another schema in this cluster's registry"
                    )

    def differences(self, state: RegistryState) -> Iterator[str]:
        """Verify a restore of schemas: yield a message for each subject version, compatibility
        setting or mode that was to be added, but that the target's registry, `state`, does not
        serve."""
        taken = self._diverged_subjects(state)  # `lacking` has named these.
        for each in self.versions:
            what = f"version {each.number} of subject {each.subject}"
            schema, there = _find(state, each.schema), state.version(each.subject, each.number)
            if schema is None or not is_same(schema, each.schema):
                yield f"the registry does not have {what} under its id, {each.schema.id}"
            elif each.is_deleted or each.subject in taken:
                continue
            elif there is None:
                yield f"the registry does not have {what}"
            elif there.is_deleted and all(
                use.subject != each.subject for use in state.uses(schema, deleted=False)
            ):
                yield f"{what} stays deleted here: `quorate schema register` brings it back"
        for wanted, present in (self.configs, state.configs), (self.modes, state.modes):
            for subject in [each for each in wanted if each not in present]:
                yield f"the registry lacks {wanted[subject]} for {subject or 'all subjects'}"

    def _diverged_subjects(self, state: RegistryState) -> set[str]:
        return {
            each.subject
            for each in self.versions
            if (there := state.version(each.subject, each.number))
            if there.schema.id != each.schema.id
        }

    def lacking(self, state: RegistryState, differs: Callable[[str], None]) -> Iterator[Record]:
        """Yield the records to append to the target registry's topic, so that it gets the schemas,
        compatibility settings and modes that its current `state` lacks. Raises CopyRefused if it
        uses one of the ids for another schema."""
        self.check(state)
        versions = list(self._lacking_versions(state, differs))
        yield from versions
        yield from _lacking(self.configs, state.configs, records.config, differs)
        yield from _lacking(self.modes, state.modes, records.mode, differs)
        for name, max_id in self.max_ids.items():
            if not versions and max_id > state.context(name).max_id:
                yield records.id_marker(name, max_id)

    def _lacking_versions(
        self, state: RegistryState, differs: Callable[[str], None]
    ) -> Iterator[Record]:
        """Yield the records that add the restored subject versions to a schema registry, `state`,
        as far as it lacks them.

        If a subject has different versions there than in the backup, it keeps its latest version.
        It only gets the schemas whose ids are missing, as soft-deleted versions.
        """
        referred = {
            subject_version for each in self.versions for subject_version in each.schema.targets()
        }
        taken = self._diverged_subjects(state)
        written: dict[tuple[str, int], Id] = {}
        written_ids: set[Id] = set()
        last_numbers: dict[str, int] = {}
        for each in self.versions:
            last_numbers[each.subject] = max(each.number, last_numbers.get(each.subject, 0))
        for each in sorted(self.versions, key=lambda each: (each.schema.id, each.number)):
            subject_version, own = (each.subject, each.number), _id(each.schema)
            is_free = not state.version(*subject_version) and subject_version not in written
            if is_free and (each.subject not in taken or subject_version in referred):
                written[subject_version] = own
                written_ids.add(own)
                yield records.schema(
                    *subject_version, replace(each.schema.value, deleted=each.is_deleted)
                )
            elif each.subject in taken or written.get(subject_version, own) != own:
                differs(f"subject {each.subject} has other versions here, and keeps its latest")
                if not _find(state, each.schema) and own not in written_ids:
                    number = max(last_numbers[each.subject] + 1, state.next_version(each.subject))
                    last_numbers[each.subject] = number
                    subject_version = each.subject, number
                    written[subject_version] = own
                    written_ids.add(own)
                    yield records.schema(*subject_version, replace(each.schema.value, deleted=True))


def _lacking(
    wanted: Mapping[str | None, object],
    present: Mapping[str | None, object],
    record: Callable[..., Record],
    differs: Callable[[str], None],
) -> Iterator[Record]:
    for subject, value in wanted.items():
        if subject not in present:
            yield record(subject, value)
        elif present[subject] != value:
            differs(f"the registry keeps {present[subject]} for {subject or 'all subjects'}")


async def read_registry(client: Client, name: str = topic.DEFAULT) -> RegistryState:
    """Read the current state of a cluster's schema registry from its topic, which must exist."""
    try:
        return await review.read(client, name, client.timeout_s)
    except RegistryRefusal as error:
        raise CopyUnavailable(str(error)) from error


async def add(
    client: Client, additions: Additions, differs: Callable[[str], None], name: str = topic.DEFAULT
) -> None:
    """Write to a cluster's schema registry those schemas, compatibility settings and modes of
    `additions` that it lacks. The registry's topic `name` is created if necessary. Raises
    CopyError."""
    own = Client(client.network, client.routes.in_turn(), retry=writer.RETRY)
    try:
        with closing(own):
            reader = RegistryReader(client, name, nullcontext(), await topic.prepare(client, name))
            writing = writer.RegistryWriter(own, reader, nullcontext())
            remaining = _RemainingRecords(additions, differs, reader)
            while written := await writing.write(remaining.next_change):
                remaining.confirm(written)
    except RegistryRefusal as error:
        raise CopyUnavailable(str(error)) from error


class _RemainingRecords:
    """The records that a registry lacks, which are written in changes of CHANGE_BYTES.

    Finding them takes a look at all schemas. So that is only repeated if somebody else has written
    to the registry, and at the end, to check that the records have taken effect.
    """

    def __init__(
        self, additions: Additions, differs: Callable[[str], None], reader: RegistryReader
    ) -> None:
        self._additions = additions
        self._differs = differs
        self._reader = reader
        self._records: deque[Record] = deque()
        self._valid_at = -1
        """The value of `reader.changes` for which `_records` holds."""
        self._first_written: list[Record] = []
        """The first change that was committed after the records were last looked for."""
        self._is_fresh = False
        """Whether nothing was committed since then."""

    def next_change(self, state: RegistryState) -> writer.RegistryChange[list[Record]]:
        """Return the records to write next. Raises CopyRefused."""
        if not self._records or self._valid_at != self._reader.changes:
            self._records = deque(self._additions.lacking(state, self._differs))
            self._valid_at = self._reader.changes
            self._is_fresh = True
        some = list(_up_to(self._records, CHANGE_BYTES))
        if some and some == self._first_written:
            raise CopyRefused(f"the schema registry ignores the restored record {some[0].key!r}")
        return writer.RegistryChange(some, some)

    def confirm(self, written: list[Record]) -> None:
        """Note that the change from `next_change` is committed, as one batch."""
        if self._is_fresh:
            self._first_written, self._is_fresh = written, False
        for _ in written:
            self._records.popleft()
        self._valid_at += 1


def _up_to(found: Iterable[Record], size: int) -> Iterator[Record]:
    for record in found:
        yield record
        if (size := size - len(record.value or b"")) <= 0:
            return
