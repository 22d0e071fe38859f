"""Dump the write-ahead log's segments: their group commits, and the Raft entries and state
within."""

from collections import Counter
from collections.abc import Iterator
from typing import Any

from cli.offline.dump.lines import DumpLine
from cli.offline.dump.metadata_log import record_lines
from cli.offline.dump.readonly import ReadOnlyFile
from cli.offline.dump.segments import facts_of
from metadata.cluster.codec import decode_entry
from metadata.cluster.errors import RecordError
from metadata.cluster.quorum.groups import STORE_GROUP
from partitions.protocol.records.header import HEADER_BYTES, parse_header
from raftlog.types import METADATA_GROUP, EntryKind
from raftlog.wal.format import (
    FLAG_LOST,
    FLAG_TORN,
    SEGMENT_HEADER_BYTES,
    RecordKind,
    WalSegmentHeader,
    decode_reference,
    decode_segment_header,
)
from raftlog.wal.scan import GroupCommit, ScannedRow, proves_durable, read_group_commit
from raftlog.wal.state import WalSegment


def segment(name: str, file: ReadOnlyFile, *, records: bool) -> Iterator[DumpLine]:
    """Yield a segment's header and its group commits, up to the first one that is not valid.

    The bytes after it are from an earlier use of the recycled file, or a torn write, unless a later
    group commit header proves that the missing group commit had been durable.
    """
    size = file.size()
    try:
        header = decode_segment_header(file.pread(SEGMENT_HEADER_BYTES, 0))
    except ValueError as error:
        yield DumpLine(name, 0, "part", {"bytes": size}, str(error))
        return
    if header is None or header.sequence == 0:
        yield DumpLine(name, 0, "spare" if header else "empty", {"bytes": size})
        return
    short = f"{header.size} bytes had been durable: it was cut short"
    yield DumpLine(
        name, 0, "part", _segment_facts(header, size), short if size < header.size else None
    )
    yield from _group_commits(name, file, header, size, records=records)


def _payload(name: str, file: ReadOnlyFile, row: ScannedRow) -> Iterator[DumpLine]:
    """Yield the dump lines for the payload of one record of the write-ahead log.

    That is a list of metadata records, or the header of a record batch. If the record only points
    to a batch in a segment file, it is that file's path and the batch's position.
    """
    if row.kind == RecordKind.REFERENCE:
        position, length, _, path = decode_reference(file.pread(row.length, row.position))
        missing = {FLAG_TORN: "torn", FLAG_LOST: "lost"}.get(row.flags)
        facts = {"path": path, "position": position, "bytes": length, "missing": missing}
        yield DumpLine(name, row.position, "payload", facts)
    if row.kind != RecordKind.ENTRY or row.entry_kind != EntryKind.DATA:
        return
    if row.group == STORE_GROUP:
        return
    if row.group == METADATA_GROUP:
        try:
            found = decode_entry(file.pread(row.length, row.position))
        except RecordError as error:
            yield DumpLine(name, row.position, "records", {}, f"cannot be read: {error}")
            return
        yield from record_lines(name, row.position, found)
    elif row.length >= HEADER_BYTES:
        header = parse_header(file.pread(HEADER_BYTES, row.position))
        yield DumpLine(name, row.position, "batch", facts_of(header))


def _segment_facts(header: WalSegmentHeader, size: int) -> dict[str, Any]:
    return {
        "sequence": header.sequence,
        "first_round": header.first_round,
        "durable": header.durable,
        "needed_from": header.low,
        "supersedes": header.supersedes if header.supersedes < header.sequence else None,
        "bytes": size,
    }


def _group_commits(
    name: str, file: ReadOnlyFile, header: WalSegmentHeader, size: int, *, records: bool
) -> Iterator[DumpLine]:
    segment = WalSegment(name, file, header.sequence, header.epoch, header.first_round)
    position, number = SEGMENT_HEADER_BYTES, header.first_round
    while (found := read_group_commit(segment, position, size)) and found.header.round == number:
        yield DumpLine(name, position, "round", _group_commit_facts(found))
        if records:
            for row in found.rows():
                yield DumpLine(name, row.position, _kind(row.kind), _row_facts(row))
                yield from _payload(name, file, row)
        position, number = found.end, number + 1
    proof = proves_durable(segment, position, size, number)
    damage = None
    if proof is not None:
        damage = f"group commit {number} was durable (proven at byte {proof}), but is invalid"
    yield DumpLine(name, position, "end", {"next_round": number}, damage)


def _group_commit_facts(found: GroupCommit) -> dict[str, Any]:
    kinds: Counter[str] = Counter()
    groups = set()
    for row in found.rows():
        kinds[_kind(row.kind)] += 1
        groups.add(row.group)
    return {
        "round": found.header.round,
        "durable": found.header.durable,
        "needed_from": found.header.low,
        "bytes": found.end - found.position,
        "kinds": dict(kinds),
        "groups": sorted(groups),
        "clean": found.header.clean,
    }


def _row_facts(row: ScannedRow) -> dict[str, Any]:
    facts: dict[str, Any] = {"group": row.group}
    if row.kind in (RecordKind.ENTRY, RecordKind.REFERENCE):
        kinds = EntryKind._value2member_map_
        entry = kinds.get(row.entry_kind)
        facts["entry"] = entry.name if entry is not None else row.entry_kind
        facts |= {"index": row.index, "term": row.term, "base": row.base, "span": row.extra}
    elif row.kind == RecordKind.HARD_STATE:
        facts |= {"term": row.term, "vote": row.index if row.base else None}
    elif row.kind == RecordKind.TRUNCATE:
        facts |= {"from": row.index}
    elif row.kind in (RecordKind.CHECKPOINT, RecordKind.RESET):
        facts |= {"index": row.index, "term": row.term, "offset": row.base}
    return {**facts, "bytes": row.length}


def _kind(number: int) -> str:
    try:
        return RecordKind(number).name.lower()
    except ValueError:
        return str(number)
