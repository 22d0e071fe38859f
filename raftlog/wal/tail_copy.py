"""Replaces the end of the WAL, which may be only in the page cache after a crash, by a synced copy.

`recovery` explains which part of the log that is.
"""

from collections.abc import Iterable

from crc32c import crc32c

from raftlog.seams import FileSystem
from raftlog.wal.format import (
    GROUP_COMMIT_HEADER_BYTES,
    WalSegmentHeader,
    encode_group_commit_header,
    encode_segment_header,
)
from raftlog.wal.references import Payloads
from raftlog.wal.scan import GroupCommit, chunks, group_commits_of
from raftlog.wal.spare_files import NO_SPACE
from raftlog.wal.state import WalSegment


def copy_tail(
    fs: FileSystem,
    directory: str,
    name: str,
    tail: list[WalSegment],
    header: WalSegmentHeader,
    payloads: Payloads,
) -> WalSegment:
    """Copy the segments `tail` to one new segment, which is durable when this returns.

    The header is written last, after the content and the file's name are durable. Until that sector
    is on disk the old segments are the log, and from then on the new one is.
    """
    file = fs.open(f"{directory}/{name}", create=True)
    copy = WalSegment(name, file, header.sequence, header.epoch, header.first_round)
    try:
        _copy_segments(tail, payloads, copy)
    except OSError as error:
        if error.errno in NO_SPACE:
            file.close()
            fs.unlink(f"{directory}/{name}")
        raise
    file.sync()
    fs.sync_directory(directory)
    file.pwrite([encode_segment_header(header._replace(size=copy.end))], 0)
    file.sync()
    copy.capacity = copy.end
    return copy


def _copy_segments(tail: list[WalSegment], payloads: Payloads, copy: WalSegment) -> None:
    for segment in tail:
        for found in group_commits_of(segment):
            restored = payloads.restore(segment, found)
            begin = found.position + GROUP_COMMIT_HEADER_BYTES + len(found.table)
            table, body = restored or (found.table, chunks(segment.file, begin, found.end))
            _copy_group_commit(found, table, body, copy)
        copy.entries.update(segment.entries)
        copy.last_round = segment.last_round


def _copy_group_commit(
    found: GroupCommit, table: bytes, payloads: Iterable[bytes], copy: WalSegment
) -> None:
    crc = crc32c(table, copy.salt)
    begin = copy.end + GROUP_COMMIT_HEADER_BYTES
    copy.file.pwrite([table], begin)
    at = begin + len(table)
    for chunk in payloads:
        crc = crc32c(chunk, crc)
        copy.file.pwrite([chunk], at)
        at += len(chunk)
    header = found.header._replace(body_bytes=at - begin, body_crc=crc)
    copy.file.pwrite([encode_group_commit_header(copy.epoch, header)], copy.end)
    copy.end = at
