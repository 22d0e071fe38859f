"""Dump the Raft log entries and the snapshot of the metadata group or of the key-value store.

Payloads are only decoded for the metadata group.
"""

from collections.abc import Iterable, Iterator
from typing import Any

from cli.offline.dump.lines import DumpLine, plain
from cli.offline.dump.readonly import ReadOnlyFile, ReadOnlyFileSystem
from cli.offline.dump.segments import UNSETTLED, zero_body
from metadata.cluster.codec import decode_entry
from metadata.cluster.errors import ImageError, RecordError
from metadata.cluster.image import decode_snapshot
from metadata.cluster.image.snapshot import snapshot_records
from raftlog.disk.segment_format import (
    FRAME_BYTES,
    SEGMENT_HEADER_BYTES,
    decode_frame,
    frame_is_valid,
    segment_header_is_valid,
)
from raftlog.disk.snapshot_file import SnapshotReader
from raftlog.errors import CorruptLog
from raftlog.types import METADATA_GROUP, EntryKind


def entries(
    name: str, file: ReadOnlyFile, first: int, trusted: int, group: int, records: bool
) -> Iterator[DumpLine]:
    """Yield a dump line for each entry of a Raft log file whose first entry has the index `first`.

    The entries up to the index `trusted` were synced to disk, so an invalid one is reported as
    corruption. A later invalid entry may be a harmless torn write.
    """
    size, position, index = file.size(), SEGMENT_HEADER_BYTES, first
    if not segment_header_is_valid(file.pread(SEGMENT_HEADER_BYTES, 0), first):
        yield _wrong(name, 0, size, first <= trusted, f"its header is not that of segment {first}")
        return
    while position < size:
        frame = decode_frame(file.pread(FRAME_BYTES, position))
        fits = frame is not None and frame.length <= size - position - FRAME_BYTES
        payload = file.pread(frame.length, position + FRAME_BYTES) if frame and fits else b""
        if frame is None or frame.index != index or not frame_is_valid(frame, payload):
            why = f"no valid entry {index} here"
            yield _wrong(name, position, size, index <= trusted, why)
            return
        kind = EntryKind(frame.kind)
        facts = {"index": index, "term": frame.term, "kind": kind.name, "bytes": frame.length}
        if group == METADATA_GROUP or kind is not EntryKind.DATA:
            yield from _entry(name, position, facts, kind, payload, records=records)
        else:
            yield DumpLine(name, position, "entry", facts)
        position += FRAME_BYTES + frame.length
        index += 1


def _wrong(name: str, position: int, size: int, needed: bool, why: str) -> DumpLine:
    if not needed:
        return DumpLine(name, position, UNSETTLED, {"bytes": size - position, "why": why})
    return DumpLine(name, position, "bytes", {"bytes": size - position}, why)


def _entry(
    name: str, at: int, facts: dict[str, Any], kind: EntryKind, payload: bytes, *, records: bool
) -> Iterator[DumpLine]:
    if kind is not EntryKind.DATA:
        yield DumpLine(name, at, "entry", {**facts, "body": zero_body(kind, payload)})
        return
    try:
        found = decode_entry(payload)
    except RecordError as error:
        yield DumpLine(name, at, "entry", facts, f"its records cannot be read: {error}")
        return
    yield DumpLine(name, at, "entry", {**facts, "records": [type(each).__name__ for each in found]})
    if records:
        yield from record_lines(name, at, found)


def record_lines(name: str, at: int | None, found: Iterable[Any]) -> Iterator[DumpLine]:
    """Yield a dump line for each metadata record."""
    for record in found:
        yield DumpLine(name, at, "record", {"type": type(record).__name__, **plain(record)})


def snapshot(
    fs: ReadOnlyFileSystem, directory: str, group: int, records: bool
) -> Iterator[DumpLine]:
    """Yield the dump of a directory's Raft snapshot, with its metadata records if `records` is
    set."""
    name = f"{directory}/snapshot".removeprefix("/")
    try:
        reader = SnapshotReader(fs, directory)
        meta, size = reader.meta(), reader.size()
        image = decode_snapshot(reader.whole()) if size and group == METADATA_GROUP else None
    except (CorruptLog, RecordError, ImageError) as error:
        yield DumpLine(name, None, "snapshot", {}, str(error))
        return
    facts = {**plain(meta.position), "bytes": size, "voters": _nodes(meta.configuration)}
    yield DumpLine(name, None, "snapshot", facts)
    if records and image is not None:
        yield from record_lines(name, None, snapshot_records(image))


def _nodes(configuration: Any) -> list[int]:
    return [voter.node for voter in configuration.voters]
