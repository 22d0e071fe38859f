"""Builds the extra records that keep log compaction from changing the registry's state.

A topic from another registry may hold records that have no effect, such as a second schema with a
used id. If compaction removed the records that override them, they would take effect.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from partitions.protocol.records import Record
from partitions.protocol.schemas import records
from partitions.protocol.schemas.records import RegistryEntity
from partitions.protocol.schemas.state import RegistryState

BYTES: Final = 256 * 1024
"""One transaction writes about this many bytes of repair records, which keep log compaction from
bringing ignored records of `_schemas` into effect."""


def due(state: RegistryState) -> list[Record]:
    """Return the next records to write to `_schemas`, so that compaction removes the records that
    the registry ignores, instead of bringing them into effect.

    Writing them does not change the registry's answers. An empty list means that nothing needs
    repair.
    """
    found: list[Record] = []
    size = 0
    for some in _repairs(state):
        size += sum(len(each.key or b"") + len(each.value or b"") for each in some)
        if found and size > BYTES:
            break
        found += some
    return found


def _repairs(state: RegistryState) -> Iterator[list[Record]]:
    for key in sorted(state.races.lost_deletions):
        yield [Record(key=key, value=None)]
    for entity in state.keys.unsettled:
        # The tombstone of a void record deletes the entity, so what is valid follows it.
        yield [records.tombstone(entity), *_present(state, entity)]


def _present(state: RegistryState, entity: RegistryEntity) -> list[Record]:
    kind, subject, number = entity
    if not state.has(entity):
        return []
    if kind == "CONFIG":
        return [records.config(subject, state.configs[subject])]
    if kind == "MODE":
        return [records.mode(subject, state.modes[subject])]
    if kind == "CONTEXT":
        return [records.context(subject or "", exists=True)]
    found = state.subjects[subject or ""][number or 0]
    value = replace(found.schema.value, deleted=found.is_deleted)
    return [records.schema(found.subject, found.number, value)]


def completed(state: RegistryState, written: Sequence[Record], *, deletes: bool) -> list[Record]:
    """Return the records of a registry change (`written`), plus the extra records that keep the
    change correct after `_schemas` is compacted.

    - A record with a context's highest schema id comes first, if the log could otherwise forget
      that id.
    - A schema version's record is preceded by tombstones for ignored records that have the same
      schema id. Those would take over the id once the version's earlier record is compacted away.
    - Each tombstone is repeated for every serialization of its key that the log has.
    """
    found = [
        records.id_marker(context.name, context.max_id)
        for context in state.contexts.values()
        if context.max_id > context.marked_id and (deletes or context.max_id not in context.schemas)
    ]
    for record in written:
        entity = records.decode_key(record.key or b"").entity()
        if entity is not None:
            for rival in state.rivals_of(entity):
                found += state.keys.tombstones(rival)
        is_tombstone = entity is not None and record.value is None
        found += state.keys.tombstones(entity) if entity and is_tombstone else [record]
    return found
