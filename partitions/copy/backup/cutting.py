"""Finds where a partition ended at a time, and which of its copies has the records up to there."""

from __future__ import annotations

from dataclasses import replace
from enum import Enum, auto
from typing import NamedTuple

from partitions.copy.backup import layout
from partitions.copy.backup.holdings import Holding
from partitions.copy.backup.layout import BackupSegment
from partitions.copy.backup.packed import PackedList
from partitions.copy.backup.repository import Repository, cover, gaps
from partitions.copy.backup.source import read_segment
from partitions.copy.backup.stored_copies import StoredCopy
from partitions.copy.model import CopyFaultCause, OffsetSpan, SourcePartition
from partitions.records import find_record, split_batches


async def cut(
    repository: Repository, segments: PackedList[BackupSegment], span: OffsetSpan, time_ms: int
) -> tuple[int, CopyFaultCause | None]:
    """Return the offset of the first record in `span` that is later than `time_ms`, or the span's
    end.

    If that record is in a damaged segment, return the offset where the damage starts, with its
    cause.
    """
    for segment in cover(segments, span.start, span.end):
        if segment.latest_ms <= time_ms:
            continue
        read = await read_segment(repository, segment, span.start, span.end)
        if isinstance(read, CopyFaultCause):
            return read.start, read
        for header, batch in split_batches(read.batches):
            if header.max_timestamp > time_ms:
                if found := find_record(batch, header, time_ms + 1, span.start):
                    return found[1], None
    return max(span.start, span.end), None


class NewCopy(NamedTuple):
    """What is known about a partition's new copy, compared with the old one."""

    is_same_log: bool
    """It can be read up to the time, and continues the old one's records."""
    adds_nothing: bool = False
    """It shows that nothing was written between the old one's end and the time."""
    may_be_damaged: bool = False
    starts_later: bool = False
    has_lost: bool | None = None
    """It lacks records of the old one. That takes reading both, so it is None until it matters."""


class Verdict(Enum):
    """The choice between the old and the new copy of a partition."""

    OLD_IS_ENOUGH = auto()
    OLD_ENDS_EARLY = auto()
    """The old one is restored, and the records that only the new one has are reported."""
    NEW_REPLACES_OLD = auto()
    COMPARE_RECORDS = auto()


def choose(new: NewCopy) -> Verdict:
    """Decide between two copies. They are never merged, because a tombstone may be in neither."""
    if not new.is_same_log:
        return Verdict.OLD_ENDS_EARLY
    if new.adds_nothing:
        return Verdict.OLD_IS_ENOUGH
    if new.may_be_damaged or new.starts_later or new.has_lost:
        return Verdict.OLD_ENDS_EARLY
    return Verdict.COMPARE_RECORDS if new.has_lost is None else Verdict.NEW_REPLACES_OLD


async def best_copy(
    repository: Repository,
    partition: SourcePartition,
    held: Holding,
    time_ms: int,
    *,
    is_table: bool,
    was_compacted: bool,
    skips_damage: bool,
) -> Holding:
    """Return the holding to restore, of a partition that may have been copied anew after the time.

    In a topic that was always compacted (`is_table`), a new copy only needs a value for each key.
    `was_compacted` says whether it was at the time.
    """

    async def stored(holding: Holding) -> StoredCopy:
        assert holding.copy is not None
        folder = layout.folder_of(partition, holding.copy.generation)
        return StoredCopy(
            repository, await repository.segments(folder), was_compacted=was_compacted
        )

    while fresh := held.successor:
        if held.fault or fresh.is_truncated or not fresh.start <= held.end <= fresh.end:
            break  # The new copy does not go on where the old one ends.
        old, new = await stored(held), await stored(fresh)
        saved = OffsetSpan(held.start, held.end)
        uncertain = OffsetSpan(min(max(fresh.start, fresh.source_end_min), fresh.end), fresh.end)
        end, damage = await cut(repository, new.segments, uncertain, time_ms)
        is_whole = not damage and not gaps(new.segments, fresh.start, end)
        # An aborted transaction takes offsets, but leaves no records.
        has_no_more = end <= held.end or (
            held.is_held_back and await new.is_empty(OffsetSpan(held.end, end))
        )
        facts = NewCopy(
            is_same_log=is_whole and not await old.contradicts(new, saved),
            adds_nothing=has_no_more and (end < fresh.end or not fresh.is_partial),
            may_be_damaged=skips_damage,
            starts_later=fresh.start > held.start,
        )
        if choose(facts) is Verdict.COMPARE_RECORDS and is_table:
            facts = facts._replace(has_lost=await old.has_more_keys_than(new, saved, end))
        elif choose(facts) is Verdict.COMPARE_RECORDS:
            facts = facts._replace(has_lost=await old.has_more_than(new, saved))
        if (verdict := choose(facts)) is not Verdict.NEW_REPLACES_OLD:
            return as_complete(held) if verdict is Verdict.OLD_IS_ENOUGH else held
        held = fresh
    return held


def as_complete(held: Holding) -> Holding:
    """Return the holding without its obstacle, because nothing is missing behind that."""
    return replace(held, source_end_max=held.end, obstacle="", successor=None)
