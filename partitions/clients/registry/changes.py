"""Decides which records each change of the schema registry writes to `_schemas`.

Each function reads the state without modifying it, and returns the records or raises
RegistryRefusal. The error codes are those of Confluent's registry, and so are the messages where
clients look at them.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from partitions.clients.registry.codes import Code, RegistryRefusal
from partitions.clients.registry.writer import RegistryChange
from partitions.protocol.records import Record
from partitions.protocol.schemas import names, records
from partitions.protocol.schemas.records import NUMBER_MAX, Config, SchemaValue
from partitions.protocol.schemas.state import (
    DEFAULT_CONFIG,
    RegistryState,
    StoredSchema,
    SubjectVersion,
)

LATEST: Final = -1
MODES: Final = ("READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT")
_ALWAYS_SET: Final = (None, names.joined(names.GLOBAL))
"""The whole registry (None) and the global context always report a config and a mode: the one in
effect, if none was set. Any other subject reports only what was set on it."""


def versions_of(
    state: RegistryState, subject: str, *, deleted: bool = False
) -> list[SubjectVersion]:
    """Return a subject's versions, or raise SUBJECT_NOT_FOUND if it has none.

    Soft-deleted versions only count with `deleted`.
    """
    versions = state.versions(subject, deleted=deleted)
    if not versions:
        raise RegistryRefusal(Code.SUBJECT_NOT_FOUND, f"Subject '{subject}' not found.")
    return versions


def version_of(
    state: RegistryState, subject: str, number: int, *, deleted: bool = False
) -> SubjectVersion:
    """Return a subject's version `number`, which may be LATEST, or raise RegistryRefusal.

    Soft-deleted versions only count with `deleted`.
    """
    found = state.version(subject, number)
    if found is not None and (deleted or not found.is_deleted):
        return found
    versions = versions_of(state, subject, deleted=deleted)
    if number != LATEST:
        raise RegistryRefusal(Code.VERSION_NOT_FOUND, f"Version {number} not found.")
    return versions[-1]


def check_writable(state: RegistryState, subject: str | None) -> None:
    """Raise RegistryRefusal if the subject, or with None the registry, is in a read-only mode."""
    if state.mode(subject) not in ("READWRITE", "IMPORT"):
        what = "The registry" if subject is None else f"Subject {subject}"
        raise RegistryRefusal(Code.NOT_PERMITTED, f"{what} is in read-only mode")


def register(
    state: RegistryState,
    subject: str,
    number: int,
    value: SchemaValue,
    spellings: Sequence[str] = (),
) -> RegistryChange[SchemaValue]:
    """Return the change that registers a validated schema as version `number` of a subject.

    The change's result is the stored schema. Its id is `value.id` if that is not negative (an
    import), else the id of an equal schema in the subject's context, else the next unused id.
    `spellings` are other texts under which an equal schema may be stored.
    """
    if number > NUMBER_MAX or state.version(subject, number) is not None:
        text = f"Subject {subject} cannot get a version {number}: that number is in use"
        raise RegistryRefusal(Code.NOT_PERMITTED, text)
    context, kind = state.context(names.context_of(subject)), value.schema_type or "AVRO"
    equal = [
        each.id
        for text in (*spellings, value.schema)
        for each in sorted(state.guids.get(replace(value, schema=text).guid(), ()), key=_id)
        if (each.type, each.context) == (kind, context.name)
    ]
    chosen = value.id if value.id >= 0 else next(iter(equal), context.max_id + 1)
    if chosen in context.schemas and chosen not in equal:
        text = f"Overwrite new schema with id {chosen} is not permitted."
        raise RegistryRefusal(Code.NOT_PERMITTED, text)
    if chosen > NUMBER_MAX:
        raise RegistryRefusal(Code.NOT_PERMITTED, f"All ids up to {NUMBER_MAX} are used.")
    # An id never changes its text, so an equal schema is stored again in its first spelling.
    stored = (
        context.schemas[chosen].value if chosen in context.schemas else replace(value, id=chosen)
    )
    # Registering a soft-deleted schema again permanently deletes its earlier versions in this
    # subject, unless a schema refers to them. Their tombstones follow the new record, so the id is
    # in use at every point of the log.
    replaced = [
        each
        for each in state.versions(subject, deleted=True)
        if each.is_deleted and each.schema.id == chosen and each.number < number
        if not state.referring(each, deleted=True)
    ]
    written = [records.schema(subject, number, replace(stored, deleted=False))]
    if context.name != names.DEFAULT and not context.is_declared:
        written.insert(0, records.context(context.name, exists=True))
    return RegistryChange(stored, [*written, *_tombstones(replaced)])


def _id(schema: StoredSchema) -> int:
    return schema.id


def delete_version(
    state: RegistryState, subject: str, number: int, permanent: bool
) -> RegistryChange[int]:
    """Return the change that deletes one version of a subject; its result is the version number.

    A `permanent` deletion is only allowed after a soft one. If it removes the subject's last
    version, it removes the subject's config and mode too.
    """
    # Soft-deleting `latest` means the latest live version. Every other request also finds
    # soft-deleted versions, to delete them for good or to report that they are deleted already.
    is_latest_alive = number == LATEST and not permanent and bool(state.versions(subject))
    found = version_of(state, subject, number, deleted=not is_latest_alive)
    name = f"Subject '{subject}' Version {found.number}"
    if found.is_deleted and not permanent:
        text = f"{name} was soft deleted. Set permanent=true to delete permanently"
        raise RegistryRefusal(Code.VERSION_SOFT_DELETED, text)
    check_writable(state, subject)
    _check_unreferenced(state, [found], permanent)
    if not permanent:
        value = replace(found.schema.value, deleted=True)
        return RegistryChange(
            found.number, [records.schema(subject, found.number, value)], deletes=True
        )
    if not found.is_deleted:
        text = f"{name} was not deleted first before being permanently deleted"
        raise RegistryRefusal(Code.VERSION_NOT_SOFT_DELETED, text)
    settings = _without_settings(state, subject) if len(state.subjects[subject]) == 1 else []
    return RegistryChange(found.number, [*_tombstones([found]), *settings], deletes=True)


def delete_subject(
    state: RegistryState, subject: str, permanent: bool
) -> RegistryChange[list[int]]:
    """Return the change that deletes a subject; its result lists the deleted version numbers.

    A `permanent` deletion is only allowed after a soft one, and removes the config and mode too.
    """
    everything, alive = versions_of(state, subject, deleted=True), state.versions(subject)
    if not alive and not permanent:
        text = f"Subject '{subject}' was soft deleted. Set permanent=true to delete permanently"
        raise RegistryRefusal(Code.SUBJECT_SOFT_DELETED, text)
    check_writable(state, subject)
    going = everything if permanent else alive
    _check_unreferenced(state, going, permanent)
    if alive and permanent:
        text = f"Subject '{subject}' was not deleted first before being permanently deleted"
        raise RegistryRefusal(Code.SUBJECT_NOT_SOFT_DELETED, text)
    if permanent:
        written = [*_tombstones(going), *_without_settings(state, subject)]
    else:  # up to the very last: compaction removes the record of an earlier deletion
        # The record covers even the versions that are deleted already, because compaction removes
        # the record of an earlier deletion.
        written = [records.delete_subject(subject, everything[-1].number)]
    return RegistryChange([each.number for each in going], written, deletes=True)


def delete_context(state: RegistryState, name: str) -> RegistryChange[None]:
    """Return the change that deletes an empty context (a namespace of subjects and ids).

    The context's settings stay, and its ids are never reused.
    """
    if state.context(name).schemas:
        text = f"The specified context '{names.joined(name) or name}' is not empty."
        raise RegistryRefusal(Code.CONTEXT_NOT_EMPTY, text)
    check_writable(state, names.joined(name) or None)
    is_declared = state.context(name).is_declared
    return RegistryChange(None, [records.context(name, exists=False)] if is_declared else [])


def _check_unreferenced(state: RegistryState, going: list[SubjectVersion], permanent: bool) -> None:
    """Raise RegistryRefusal if a version in `going` is referenced by one that is not being deleted.

    References from soft-deleted versions only prevent a `permanent` deletion.
    """
    together = {(each.subject, each.number) for each in going}
    for each in going:
        for user in state.referring(each, deleted=permanent):
            if (user.subject, user.number) not in together:
                text = (
                    "One or more references exist to the schema "
                    f"{{subject={each.subject},version={each.number}}}, "
                    f"such as in the schema with id {user.schema.id}."
                )
                raise RegistryRefusal(Code.REFERENCE_EXISTS, text)


def _tombstones(versions: Iterable[SubjectVersion]) -> list[Record]:
    return [records.schema(each.subject, each.number, None) for each in versions]


def _without_settings(state: RegistryState, subject: str) -> list[Record]:
    config = [records.config(subject, None)] if subject in state.configs else []
    return config + ([records.mode(subject, None)] if subject in state.modes else [])


def own_config(state: RegistryState, subject: str | None) -> Config | None:
    """Return the config that is set on the subject itself, or None if it only inherits one.

    The result always includes the compatibility level, even if that is inherited.
    """
    if subject not in _ALWAYS_SET and subject not in state.configs:
        return None
    level = {key: state.config(subject)[key] for key in DEFAULT_CONFIG}
    return level | state.configs.get(subject, {})


def own_mode(state: RegistryState, subject: str | None) -> str | None:
    """Return the mode that is set on the subject itself, or None if it only inherits one."""
    return state.modes.get(subject, state.mode(subject) if subject in _ALWAYS_SET else None)


def update_config(
    state: RegistryState, subject: str | None, given: Config
) -> RegistryChange[Config]:
    """Return the change that merges `given` into a subject's config; a None value unsets a key.

    The change's result is the subject's whole new config.
    """
    check_writable(state, subject)
    merged = state.configs.get(subject, {}) | given
    settings = {key: value for key, value in merged.items() if value is not None}
    return RegistryChange(settings, [records.config(subject, settings)])


def delete_config(state: RegistryState, subject: str | None) -> RegistryChange[Config]:
    """Return the change that removes a subject's config; its result is the previous config."""
    before = own_config(state, subject)
    if before is None:
        raise RegistryRefusal(Code.SUBJECT_NOT_FOUND, f"Subject '{subject}' not found.")
    check_writable(state, subject)
    return RegistryChange(before, [records.config(subject, None)])


def set_mode(
    state: RegistryState, subject: str | None, mode: str | None, force: bool
) -> RegistryChange[None]:
    """Return the change that sets a subject's mode, or removes it if `mode` is None.

    Without `force`, switching to IMPORT is rejected if live versions exist, and permanently deletes
    the soft-deleted ones.
    """
    going = []
    if mode == "IMPORT" and state.mode(subject) != mode and not force:
        for name in (each for each in state.subjects if names.covers(subject, each)):
            if state.versions(name):
                raise RegistryRefusal(
                    Code.NOT_PERMITTED, "Cannot import since found existing subjects"
                )
            going += state.versions(name, deleted=True)
        _check_unreferenced(state, going, permanent=True)
    return RegistryChange(
        None, [*_tombstones(going), records.mode(subject, mode)], deletes=bool(going)
    )


def delete_mode(
    state: RegistryState, subject: str | None, recursive: bool = False
) -> RegistryChange[str | None]:
    """Return the change that removes a subject's mode; its result is the previous mode.

    If `subject` names a context, `recursive` also removes the modes of the subjects in it.
    """
    before = own_mode(state, subject)
    if before is None and not recursive:
        raise RegistryRefusal(Code.SUBJECT_NOT_FOUND, f"Subject '{subject}' not found.")
    inner = [each for each in state.modes if recursive and each and names.covers(subject, each)]
    return RegistryChange(
        before, [records.mode(each, None) for each in dict.fromkeys([subject, *inner])]
    )
