"""What it takes to go on with a topic that another registry has written.

Registries spell the key of one version or setting in several ways: with `magic` 0 or 1, in any
order, and in Redpanda with a `seq` that makes each key unique. Compaction compares bytes. So a
record outlives a tombstone in another spelling, and what was deleted would come back (`LiveKeys`).

Redpanda's writers put the offset that they expect into `seq`, and a record elsewhere has lost a
race. A move may renumber the offsets, but the winners' numbers still rise (`Races`).
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

import msgspec

from partitions.records import Record
from partitions.registry import records
from partitions.registry.records import RegistryEntity, SchemaValue

_TOKEN: Final = re.compile(
    r"""//[^\n]*|/\*[\s\S]*?(?:\*/|\Z)|("(?:[^"\\\n]|\\.)*+"?|'(?:[^'\\\n]|\\.)*+'?|[\w.]++|\S)"""
)


class LiveKeys:
    """The keys that have a value in the log, for the entities that have one in another spelling."""

    def __init__(self) -> None:
        self._live: dict[RegistryEntity, set[bytes]] = {}
        self.unsettled: dict[RegistryEntity, None] = {}
        """The entities that compaction could change, because the log has a void record of them."""

    def note(self, entity: RegistryEntity, key: bytes, *, has_value: bool, existed: bool) -> None:
        """A record has taken effect. `existed`: the entity did before it."""
        self.unsettled.pop(entity, None)
        if entity not in self._live and key == records.key_of(entity):
            return
        live = self._keys(entity, existed)
        if has_value:
            live.add(key)
            return
        live.discard(key)
        if live:
            self.unsettled[entity] = None
        else:
            del self._live[entity]

    def note_void(self, entity: RegistryEntity, key: bytes | None, *, existed: bool) -> None:
        """A record has no effect, or the entity is gone without a tombstone (`key` is None)."""
        self._keys(entity, existed).update([key] if key else [])
        self.unsettled[entity] = None

    def tombstones(self, entity: RegistryEntity) -> list[Record]:
        """In all spellings."""
        keys = self._live.get(entity, set()) | {records.key_of(entity)}
        return [Record(key=key, value=None) for key in sorted(keys)]

    def _keys(self, entity: RegistryEntity, existed: bool) -> set[bytes]:
        return self._live.setdefault(entity, {records.key_of(entity)} if existed else set())


class Races:
    """Tells Redpanda's winners from its losers."""

    def __init__(self) -> None:
        self._highest = -1
        self._winners: dict[int, int] = {}
        """By `seq`, the hash of the record."""
        self.lost_versions: dict[RegistryEntity, tuple[SchemaValue, Record]] = {}
        """The versions whose last record is a loser."""
        self.lost_deletions: set[bytes] = set()
        """The keys of soft deletions of subjects that have lost."""

    def is_first(self, seq: int, record: Record) -> bool:
        """Has this record won? Asks once for each record that has a value."""
        if seq <= self._highest:
            return False
        self._highest, self._winners[seq] = seq, hash((record.key, record.value))
        return True

    def is_copy(self, seq: int, record: Record) -> bool:
        """Is it a winner once more? A mirror repeats records after a failure."""
        return self._winners.get(seq) == hash((record.key, record.value))


def is_respelled(kind: str, one: str, other: str) -> bool:
    """Are two texts with one id the same schema? Karapace and Redpanda write a schema as its
    latest client or release spells it. Neither text is parsed as a schema."""
    if one == other:
        return True
    if kind == "PROTOBUF":
        return statements(one) == statements(other)
    try:
        first, second = (msgspec.json.decode(each) for each in (one, other))
        return msgspec.json.encode(first, order="sorted") == msgspec.json.encode(
            second, order="sorted"
        )
    except (msgspec.MsgspecError, RecursionError):
        return False


def statements(text: str) -> list[tuple[str, ...]]:
    """What a .proto file says, whatever its layout and order."""
    return sorted(_statements(text))


def _statements(text: str) -> Iterator[tuple[str, ...]]:
    """Each with the heads of the blocks around it, and with the short names of types."""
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
