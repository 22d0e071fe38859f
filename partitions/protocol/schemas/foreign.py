"""Lets this registry take over a `_schemas` topic that another registry has written.

Registries serialize the key of one version or setting in several ways: with `magic` 0 or 1, with
fields in any order, and in Redpanda with a `seq` that makes each key unique. Compaction compares
bytes. So a record outlives a tombstone whose key is spelled differently, and what was deleted would
come back (`LiveKeys`).

Redpanda's writers put the offset that they expect into `seq`, and a record at another offset has
lost a race with another writer. A migration may renumber the offsets, but the winners' numbers
still rise (`Races`).
"""

import re
from collections.abc import Iterator
from typing import Final

import msgspec

from partitions.protocol.records import Record
from partitions.protocol.schemas import records
from partitions.protocol.schemas.records import RegistryEntity, SchemaValue

_TOKEN: Final = re.compile(
    r"""//[^\n]*|/\*[\s\S]*?(?:\*/|\Z)|("(?:[^"\\\n]|\\.)*+"?|'(?:[^'\\\n]|\\.)*+'?|[\w.]++|\S)"""
)


class LiveKeys:
    """Tracks the different byte strings that `_schemas` has as the key of one schema version,
    config or mode, because other registries serialize keys differently.

    A deletion must write a tombstone for each of them. To save memory, tracking begins only at a
    record whose key differs from this registry's, or that had no effect.
    """

    def __init__(self) -> None:
        self._live: dict[RegistryEntity, set[bytes]] = {}
        self.unsettled: dict[RegistryEntity, None] = {}
        """Versions and settings that need a repair: `_schemas` still has an ignored or overridden
        record of each, which compaction could bring into effect. The dict serves as an ordered
        set."""

    def note(self, entity: RegistryEntity, key: bytes, *, has_value: bool, existed: bool) -> None:
        """Remember the serialized `key` of a `_schemas` record that has set `entity` (a schema
        version or a setting), or forget the key if the record is a tombstone. `existed` tells
        whether the entity existed before the record."""
        self.unsettled.pop(entity, None)
        if entity not in self._live and key == records.key_of(entity):
            return
        live = self._keys(entity, existed)
        if has_value:
            live.add(key)
            return
        # A tombstone only removes records with the same bytes in their key. If other keys are left,
        # the entity would come back once compaction has dropped the tombstone.
        live.discard(key)
        if live:
            self.unsettled[entity] = None
        else:
            del self._live[entity]

    def note_void(self, entity: RegistryEntity, key: bytes | None, *, existed: bool) -> None:
        """Remember the key of a `_schemas` record that had no effect, and mark `entity` (the schema
        version or setting that it is about) as needing a repair before compaction.

        `key` is None if the entity was removed without a tombstone.
        """
        self._keys(entity, existed).update([key] if key else [])
        self.unsettled[entity] = None

    def tombstones(self, entity: RegistryEntity) -> list[Record]:
        """Return the tombstones that delete a schema version or setting from `_schemas`: one with
        the key as this registry serializes it, and one for each other serialization in the log."""
        keys = self._live.get(entity, set()) | {records.key_of(entity)}
        return [Record(key=key, value=None) for key in sorted(keys)]

    def _keys(self, entity: RegistryEntity, existed: bool) -> set[bytes]:
        return self._live.setdefault(entity, {records.key_of(entity)} if existed else set())


class Races:
    """Finds the records of `_schemas` that Redpanda's schema registry ignores, because a concurrent
    writer came first.

    Redpanda puts the offset that it expects for a record into the key, as `seq`. A record has won
    its race, and counts, if its `seq` is higher than that of every earlier record.
    """

    def __init__(self) -> None:
        self._highest = -1
        self._winners: dict[int, int] = {}
        """A hash of each accepted Redpanda record, to recognize duplicates. The key is its `seq`,
        the offset that its writer expected."""
        self.lost_versions: dict[RegistryEntity, tuple[SchemaValue, Record]] = {}
        """Versions whose last record Redpanda's registry ignored, because a concurrent writer came
        first."""
        self.lost_deletions: set[bytes] = set()
        """The keys of DELETE_SUBJECT records that it ignored for the same reason."""

    def is_first(self, seq: int, record: Record) -> bool:
        """Return whether a record that Redpanda's registry wrote counts: its `seq` (the offset that
        its writer expected) must be higher than all earlier ones, or a concurrent writer came
        first.

        Call this once for each record that is not a tombstone, in the order of the log.
        """
        if seq <= self._highest:
            return False
        self._highest, self._winners[seq] = seq, hash((record.key, record.value))
        return True

    def is_copy(self, seq: int, record: Record) -> bool:
        """Return whether a record of Redpanda's registry is an exact duplicate of an accepted one
        with the same `seq`. A tool that mirrors the topic can write such duplicates when it
        retries."""
        return self._winners.get(seq) == hash((record.key, record.value))


def is_respelled(kind: str, one: str, other: str) -> bool:
    """Return whether the schema texts `one` and `other`, of the format `kind`, are the same schema
    and differ only in formatting.

    The registries Karapace and Redpanda may store a schema again under its id, as their latest
    client or release formats it. Neither text is parsed as a schema.
    """
    if one == other:
        return True
    if kind == "PROTOBUF":
        return statements(one) == statements(other)
    try:
        first, second = (msgspec.json.decode(each) for each in (one, other))
        return msgspec.json.encode(first, order="sorted") == msgspec.json.encode(
            second, order="sorted"
        )
    except msgspec.MsgspecError, RecursionError:
        return False


def statements(text: str) -> list[tuple[str, ...]]:
    """Return the sorted statements of a .proto file, to compare files whatever their layout."""
    return sorted(_statements(text))


def _statements(text: str) -> Iterator[tuple[str, ...]]:
    """Yield each statement of a .proto file as tokens, after the headers of its enclosing blocks.

    Type names lose their package, so qualified and unqualified names compare equal.
    """
    words: list[str] = []
    heads = [""]
    for token in filter(None, _TOKEN.findall(text)):
        if token not in ";{}":
            is_name = token[0] not in "\"'" and words != ["package"]
            words.append(token.rpartition(".")[2] if is_name else token)
            continue
        if words:
            yield (*heads[-8:], *words)
        if token == "{":
            heads.append(" ".join(words))
        elif token == "}" and len(heads) > 1:
            heads.pop()
        words = []
