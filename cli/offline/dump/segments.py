"""Dump and verify a partition's segments: the record batches in each `.log` file, and the Raft
metadata in the `.raft` file beside it (its *sidecar*)."""

from collections.abc import Iterator
from typing import Any

from cli.offline.dump.lines import DumpLine, plain
from cli.offline.dump.readonly import ReadOnlyFile
from cli.offline.dump.records import marker_lines, record_lines, time_text
from partitions.broker.coordinators.runtime.state import RecordCodec
from partitions.broker.storage import sidecar
from partitions.broker.storage.offset_index import POINT_BYTES
from partitions.broker.storage.remote.tier import Uploaded
from partitions.broker.storage.states.controls import StateControl, decode_control
from partitions.broker.storage.tables import catalog
from partitions.broker.storage.tables.pages import PAGE
from partitions.protocol.records import Codec, crc_matches, parse_header
from partitions.protocol.records.header import HEADER_BYTES, LENGTH_PREFIX_BYTES, MAGIC, BatchHeader
from raftlog.core.membership import decode_configuration
from raftlog.errors import CorruptLog
from raftlog.types import EntryKind

BATCH_BYTES_MAX = 256 * 1024 * 1024
"""A batch that claims to be longer is treated as damage, and not read into memory."""
UNSETTLED = "unsettled"


def batches(
    name: str,
    file: ReadOnlyFile,
    base: int,
    durable: int,
    *,
    records: bool,
    schema: RecordCodec | None = None,
    gaps_end: int = 0,
) -> Iterator[DumpLine]:
    """Yield a dump line for each record batch and transaction marker in a segment file.

    The first `durable` bytes were synced to disk, so anything invalid in them is corruption. The
    dump continues after a batch with a wrong checksum, if its length is plausible. For a compacted
    segment, `gaps_end` is its end offset, below which offsets may be missing. `schema` decodes the
    records of an internal topic.
    """
    position, size, expected = 0, file.size(), base
    while position < size:
        header = _header(file, position, size)
        if header is None:
            yield wrong(name, position, size, durable, f"no batch header; file has {size} bytes")
            return
        data = file.pread(header.size, position)
        if expected < header.base_offset < gaps_end:
            expected = header.base_offset
        why = _verdict(data, header, expected)
        if why and position >= durable:
            yield wrong(name, position, size, durable, why)
            return
        yield DumpLine(name, position, "batch", facts_of(header), why)
        if why:
            pass  # damaged batches are not decompressed
        elif header.control:
            yield from marker_lines(name, position, data, header)
        elif records:
            yield from record_lines(name, position, data, schema)
        position += header.size
        expected = header.next_offset
    # A `durable` of 2**63 means "to the end of the file", so no size is too short for it.
    if size < durable < 2**63:
        yield DumpLine(name, size, "end", {}, f"{durable} bytes had been durable: it was cut short")


def wrong(name: str, position: int, size: int, durable: int, why: str) -> DumpLine:
    """Return the dump line for a file whose bytes are invalid from `position` on.

    The first `durable` bytes were synced to disk, so invalid bytes there are reported as
    corruption. Later ones may be a harmless torn write, and are labelled `unsettled`.
    """
    if position >= durable:
        return DumpLine(name, position, UNSETTLED, {"bytes": size - position, "why": why})
    return DumpLine(name, position, "bytes", {"bytes": size - position}, why)


def _header(file: ReadOnlyFile, position: int, size: int) -> BatchHeader | None:
    """Read the batch header at `position`, or return None if it cannot be valid in this file."""
    raw = file.pread(HEADER_BYTES, position)
    if len(raw) < HEADER_BYTES:
        return None
    header = parse_header(raw)
    if header.magic != MAGIC or header.length < HEADER_BYTES - LENGTH_PREFIX_BYTES:
        return None
    return header if header.size <= min(BATCH_BYTES_MAX, size - position) else None


def _verdict(data: bytes, header: BatchHeader, expected: int) -> str | None:
    if not crc_matches(data, header):
        return "wrong checksum"
    if header.base_offset != expected:
        return f"offset {expected} expected here"
    return None


def facts_of(header: BatchHeader) -> dict[str, Any]:
    """Return the fields of a batch's header, under the names that the dump shows."""
    idempotent = header.producer_id >= 0
    kinds = [("transactional", header.transactional), ("control", header.control)]
    return {
        "first": header.base_offset,
        "last": header.last_offset,
        "epoch": header.leader_epoch,
        "records": header.records_count,
        "bytes": header.size,
        "compression": _codec(header.attributes & 7),
        "producer": header.producer_id if idempotent else None,
        "producer_epoch": header.producer_epoch if idempotent else None,
        "sequences": [header.base_sequence, header.last_sequence] if idempotent else None,
        "first_time": time_text(header.base_timestamp),
        "max_time": time_text(header.max_timestamp),
        "append_time": header.append_time,
        "flags": [text for text, holds in kinds if holds],
    }


def _codec(number: int) -> str:
    try:
        return Codec(number).name.lower()
    except ValueError:
        return str(number)


def sidecar_lines(name: str, data: bytes, base: int, durable: int) -> Iterator[DumpLine]:
    """Yield a dump line for each record in a segment's `.raft` file, which holds the segment's Raft
    metadata.

    The first `durable` bytes were synced to disk, so anything invalid in them is corruption.
    """
    position, size = len(sidecar.MAGIC), len(data)
    if data[:position] != sidecar.MAGIC:
        yield wrong(name, 0, size, durable, "it lacks the magic bytes of a .raft file")
        return
    start = position
    for end, record in sidecar.decode(data, sidecar.salt_of(base), position):
        yield DumpLine(name, start, type(record).__name__.lower(), _sidecar_facts(record))
        start = end
    if start < size:
        yield wrong(name, start, size, durable, "no valid record begins here")
    elif size < durable < 2**63:
        yield DumpLine(name, size, "end", {}, f"{durable} bytes had been durable: it was cut short")


def _sidecar_facts(record: sidecar.Record) -> dict[str, Any]:
    if isinstance(record, sidecar.Points):
        return {"points": len(record.columns) // POINT_BYTES}
    if isinstance(record, sidecar.Times):
        return {"max_time": time_text(record.max_timestamp)}
    if isinstance(record, sidecar.Aborted):
        return {"index": record.index, **plain(record.transaction)}
    facts: dict[str, Any] = plain(record)
    if isinstance(record, sidecar.ZeroEntry):
        del facts["payload"]
        facts["body"] = zero_body(record.kind, record.payload)
    if isinstance(record, sidecar.Start):
        facts["configuration"] = _configuration(record.configuration)
    return facts


def catalog_lines(name: str, data: bytes) -> Iterator[DumpLine]:
    """Yield a dump line for each row of a partition's catalog, the file that caches a summary of
    each segment.

    Invalid bytes are not reported as corruption, because a starting broker then reads the `.raft`
    metadata file of each segment instead.
    """
    position = 0
    for start, frame in [*catalog.frames(data), (len(data), b"")]:
        if position < start:
            yield DumpLine(
                name, position, UNSETTLED, {"bytes": start - position, "why": "no valid row"}
            )
        if frame:
            row = catalog.decode_row(frame)
            facts = {"base": row.start.base, "pages": len(row.pages) // PAGE.size}
            yield DumpLine(name, start, "segment", {**facts, "sealed": row.seal is not None})
        position = start + len(frame)


def zero_body(kind: EntryKind, payload: bytes) -> Any:
    """Decode the payload of a partition's Raft entry that holds no Kafka records, such as a change
    of voters or of the log start offset.

    Return None for other kinds than configuration and control entries.
    """
    if kind is EntryKind.CONFIG:
        return _configuration(payload)
    if kind is EntryKind.CONTROL:
        try:
            control = decode_control(payload)
        except CorruptLog:
            return {"unknown": payload.hex()}
        if isinstance(control, Uploaded):
            uploaded = [each._asdict() for each in control.segments]
            return {"log_start": control.log_start, "uploaded": uploaded}
        if isinstance(control, StateControl):
            return {"note": control.kind, "data": control.data.hex()}
        return control._asdict()
    return None


def _configuration(data: bytes) -> Any:
    try:
        found = decode_configuration(data)
    except ValueError:
        return {"unknown": data.hex()}
    return {
        "voters": [voter.node for voter in found.voters],
        "outgoing": [voter.node for voter in found.outgoing],
        "learners": [voter.node for voter in found.learners],
    }
