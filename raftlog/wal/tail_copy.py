"""Replaces the unproven end of the log by a synced copy; see `recovery`."""

from __future__ import annotations

from collections.abc import Iterable

from crc32c import crc32c

from raftlog.seams import FileSystem
from raftlog.wal.format import (
    ROUND_HEADER_BYTES,
    PartHeader,
    encode_part_header,
    encode_round_header,
)
from raftlog.wal.references import Payloads
from raftlog.wal.scan import Round, chunks, rounds_of
from raftlog.wal.spare_files import NO_SPACE
from raftlog.wal.state import Part


def copy_tail(
    fs: FileSystem,
    directory: str,
    name: str,
    tail: list[Part],
    header: PartHeader,
    payloads: Payloads,
) -> Part:
    """Copy all rounds of the parts `tail` to one new part, which is durable when this returns.

    The header is written last, after the content and the file's name are durable: until
    that sector is on disk the old parts are the log, from then on the new one is.
    """
    file = fs.open(f"{directory}/{name}", create=True)
    copy = Part(name, file, header.sequence, header.epoch, header.first_round)
    try:
        _copy_parts(tail, payloads, copy)
    except OSError as error:
        if error.errno in NO_SPACE:
            file.close()
            fs.unlink(f"{directory}/{name}")
        raise
    file.sync()
    fs.sync_directory(directory)
    file.pwrite([encode_part_header(header._replace(size=copy.end))], 0)
    file.sync()
    copy.capacity = copy.end
    return copy


def _copy_parts(tail: list[Part], payloads: Payloads, copy: Part) -> None:
    for part in tail:
        for found in rounds_of(part):
            restored = payloads.restore(part, found)
            begin = found.position + ROUND_HEADER_BYTES + len(found.table)
            table, body = restored or (found.table, chunks(part.file, begin, found.end))
            _copy_round(found, table, body, copy)
        copy.entries.update(part.entries)
        copy.last_round = part.last_round


def _copy_round(found: Round, table: bytes, payloads: Iterable[bytes], copy: Part) -> None:
    crc = crc32c(table, copy.salt)
    begin = copy.end + ROUND_HEADER_BYTES
    copy.file.pwrite([table], begin)
    at = begin + len(table)
    for chunk in payloads:
        crc = crc32c(chunk, crc)
        copy.file.pwrite([chunk], at)
        at += len(chunk)
    header = found.header._replace(body_bytes=at - begin, body_crc=crc)
    copy.file.pwrite([encode_round_header(copy.epoch, header)], copy.end)
    copy.end = at
