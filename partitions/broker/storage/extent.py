"""Finds the valid end of a segment when its log is opened, from its batches and its sidecar (the
`.raft` file with its Raft metadata and index)."""

from collections.abc import Iterator
from typing import NamedTuple

from partitions.broker.storage import sidecar
from partitions.broker.storage.segment import FilePosition, Segment
from partitions.broker.storage.sidecar import (
    Aborted,
    Points,
    Record,
    Seal,
    Start,
    Term,
    Times,
    Truncate,
    ZeroEntry,
)
from partitions.broker.storage.tables.catalog import CatalogRow
from partitions.protocol.records import crc_matches
from partitions.protocol.records.header import BatchHeader
from raftlog.errors import CorruptLog

Terms = dict[int, tuple[int, int]]
"""The (term, offset) of each entry that may be the first of its term, by index."""


class Replayed(NamedTuple):
    """What was read from a segment's `.raft` file and is not kept in `Segment`: the record that
    marks the segment as complete (`seal`), if any, and the entries at which Raft terms begin."""

    seal: Seal | None
    terms: Terms
    durable: int = 0
    """The file is durable up to this byte, and the log can be opened without the rest."""
    reopened_at: int = 0
    """The last TRUNCATE record that cancels a SEAL record ends at this byte; 0 if there is none."""


def restore(segment: Segment, row: CatalogRow) -> Replayed:
    """Initialize a segment from the summary of its `.raft` file that `log.catalog` has, so that the
    summarized part of that file need not be read."""
    segment.tables.restore(row.pages, row.kept)
    segment.side_size = segment.described = segment.tables.paged_end
    segment.times_saved, segment.first_timestamp = row.times_saved, row.first_timestamp
    return Replayed(row.seal, {index: (term, offset) for index, term, offset in row.terms})


def replay(segment: Segment, strict: int, row: CatalogRow | None, trusted: int) -> Replayed:
    """Load a segment's `.raft` file, up to its first invalid byte. The part that the summary `row`
    (from `log.catalog`) covers is not read.

    Raises CorruptLog if a byte before position `strict` is invalid, since the file was durable up
    to there. The log is durable up to the entry `trusted`.
    """
    seal, terms, _, _ = restore(segment, row) if row else Replayed(None, {})
    begin, size = segment.side_size, segment.sidecar.size()
    data = segment.files.read(segment.raft_path, size - begin, begin)
    end = len(sidecar.MAGIC) if not begin and data.startswith(sidecar.MAGIC) else 0
    needed = reopened_at = 0
    for after, record in sidecar.decode(data, segment.salt, end):
        if not _take(segment, record, terms):
            break
        if isinstance(record, Seal):
            seal = record
        elif isinstance(record, Truncate) and seal is not None:
            seal, reopened_at = None, begin + after
        elif isinstance(record, Times) and seal is not None:
            seal = seal._replace(max_timestamp=record.max_timestamp)
        segment.tables.written(record, data, end)
        end = after
        if _is_needed(record, trusted):
            needed = begin + end
        segment.tables.grown(begin + end)
    valid, durable = min(size, begin + end), max(strict, begin)
    if valid < durable:
        raise CorruptLog(
            f"{segment.raft_path} at byte {valid}: the file is damaged here, although it had been "
            f"durable up to byte {durable}. This replica must not vote"
        )
    segment.side_size = valid
    return Replayed(seal, terms, max(durable, needed), reopened_at)


def _is_needed(record: Record, trusted: int) -> bool:
    """Return whether a record was written before the entry `trusted` became durable."""
    match record:
        case ZeroEntry() | Term() | Aborted():
            return record.index <= trusted
        case Truncate(first, _, _):
            return first <= trusted
        case Start():
            return record.previous_index <= trusted
        case Seal():
            return record.last_index < trusted
    return False


def _take(segment: Segment, record: Record, terms: Terms) -> bool:
    """Apply the next record of a segment's `.raft` file to the segment and to `terms`. Return False
    if the record is invalid."""
    match record:
        case Points() | Times():
            return _take_index(segment, record)
        case ZeroEntry():
            segment.tables.add(record)
            if not terms or next(reversed(terms.values()))[0] != record.term:
                terms[record.index] = (record.term, record.base)
        case Term(index, term, offset):
            terms[index] = (term, offset)
        case Aborted():
            segment.tables.add(record)
        case Truncate(first, _, _):
            segment.tables.cut(first)
            _drop(terms, first)
        case Start():
            return record == segment.start
        case Seal():
            pass
    return True


def _take_index(segment: Segment, record: Points | Times) -> bool:
    tables = segment.tables
    try:
        if isinstance(record, Points):
            tables.fresh.points.extend(record.columns)
            tables.points_saved = len(tables.fresh.points)
        else:
            if record.max_before:
                tables.keep_in_memory()
                tables.fresh.points.replace_times(record.max_before)
            segment.times_saved = True
    except ValueError:
        return False
    return True


def _drop(terms: Terms, first: int) -> bool:
    """Drop the terms of entries from `first` on; returns whether there were any."""
    dropped = [index for index in terms if index >= first]
    for index in dropped:
        del terms[index]
    return bool(dropped)


def settle(
    segment: Segment, said: Replayed, upto: int | None, interval: int, file_size: int
) -> bool:
    """Find and set a segment's end when its log is opened: after entry `upto`, or after the last
    well-formed entry if that comes first, which the caller must check.

    Return True if the segment's `.raft` file has records about later entries. A TRUNCATE record
    must then cancel them before the next append.
    """
    claims = said.seal is not None
    if said.seal is not None and is_sealed(said, upto, file_size):
        end_at(segment, said.seal)
    else:
        if upto is not None:
            claims |= segment.tables.cut(upto + 1)
        walk(segment, upto, file_size, interval)
        claims |= segment.tables.cut(segment.last_index + 1)
        claims |= _drop(said.terms, segment.last_index + 1)
        segment.forget_tail()
    first = next(_batches(segment, 0, segment.size), None)
    segment.first_timestamp = _latest(segment, *first) if first else -1
    segment.unchecked_bytes = 0 if segment.times_saved else segment.size
    return claims


def end_at(segment: Segment, seal: Seal) -> None:
    """Set the segment's last index, end offset, size and timestamp from its SEAL record."""
    segment.last_index, segment.end_offset, segment.size, segment.max_timestamp = seal
    segment.reset_tail(seal.last_index + 1, FilePosition(seal.size, seal.end_offset))


def is_sealed(said: Replayed, upto: int | None, file_size: int) -> bool:
    """Return whether a segment's `.raft` file marks it as complete, and its `.log` file is as long
    as recorded there. If `upto` is given, that must also be its last entry."""
    seal = said.seal
    return seal is not None and upto in (None, seal.last_index) and file_size >= seal.size


def walk(segment: Segment, upto: int | None, file_size: int, interval: int) -> None:
    """Find the segment's end by reading batch headers from the last index point on, up to entry
    `upto` if that is given. This also extends the index."""
    point = segment.tables.last_point()
    position, offset = point.position, segment.base + point.offset
    index, latest = segment.first_index + point.index, point.max_before
    next_point = position + interval
    batches, zeros = _batches(segment, position, file_size), segment.tables.zeros(index)
    while upto is None or index <= upto:
        zero = next(zeros)
        if zero is None:
            found = next(batches, None)
            if found is None or found[1].base_offset != offset:
                break
            header = found[1]
            if (upto is None or index == upto) and not _intact(segment, position, header):
                break  # no later batch confirms its length
            if position >= next_point:
                segment.tables.fresh.points.add(
                    index - segment.first_index, offset - segment.base, position, latest
                )
                next_point = position + interval
            latest = max(latest, _latest(segment, position, header))
            position += header.size
            offset = header.next_offset
        elif zero.position != position or zero.base != offset:
            break
        index += 1
    segment.last_index, segment.max_timestamp = index - 1, latest
    segment.size, segment.end_offset = position, offset


def _latest(segment: Segment, position: int, header: BatchHeader) -> int:
    """Return a batch's largest timestamp; that of its header if the batch is torn."""
    try:
        return segment.latest_of(position, header)
    except CorruptLog:
        return header.max_timestamp


def _intact(segment: Segment, position: int, header: BatchHeader) -> bool:
    return crc_matches(segment.read(header.size, position), header)


def _batches(segment: Segment, position: int, end: int) -> Iterator[tuple[int, BatchHeader]]:
    try:
        yield from segment.headers(position, end)
    except CorruptLog:
        return
