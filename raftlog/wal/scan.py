"""Reads group commits from the segments of the write-ahead log. Recovery does so twice: to verify
them, and then to replay their entries into the Raft groups' own log files."""

from collections.abc import Iterator
from typing import Final, NamedTuple

from crc32c import crc32c

from raftlog.seams import File
from raftlog.wal.format import (
    GROUP_COMMIT_HEADER_BYTES,
    ROW,
    ROW_BYTES,
    SEGMENT_HEADER_BYTES,
    GroupCommitHeader,
    decode_group_commit_header,
    group_commit_headers,
)
from raftlog.wal.state import WalSegment

CHUNK_BYTES: Final = 1 << 20
"""Recovery reads at most this much at once to bound its memory, except for one record's payload."""


class ScannedRow(NamedTuple):
    """The decoded header of one WAL record, with the position of its payload in the file."""

    kind: int
    entry_kind: int
    flags: int
    length: int
    group: int
    index: int  # type: ignore[assignment]  # hides tuple.index
    term: int
    base: int
    extra: int
    position: int


class GroupCommit(NamedTuple):
    """A group commit that was read from a WAL segment: its header, its file position, and the table
    of its records' headers."""

    header: GroupCommitHeader
    position: int
    table: bytes

    @property
    def end(self) -> int:
        """The file position at which the next group commit begins."""
        return self.position + GROUP_COMMIT_HEADER_BYTES + self.header.body_bytes

    def rows(self) -> Iterator[ScannedRow]:
        """Yield the decoded header of each record in this group commit, in the order in which the
        records were written."""
        at = self.position + GROUP_COMMIT_HEADER_BYTES + len(self.table)
        for fields in ROW.iter_unpack(self.table):
            yield ScannedRow._make((*fields, at))
            at += fields[3]


def read_group_commit(
    segment: WalSegment, position: int, size: int, *, verify: bool = True
) -> GroupCommit | None:
    """Read the group commit at `position` of a file of `size` bytes; None if it is not valid."""
    header = decode_group_commit_header(
        segment.epoch, segment.file.pread(GROUP_COMMIT_HEADER_BYTES, position)
    )
    if header is None or header.body_bytes > size - position - GROUP_COMMIT_HEADER_BYTES:
        return None
    table = segment.file.pread(header.records * ROW_BYTES, position + GROUP_COMMIT_HEADER_BYTES)
    if len(table) != header.records * ROW_BYTES:
        return None
    found = GroupCommit(header, position, table)
    if verify and not _body_is_valid(segment, found):
        return None
    return found


def _body_is_valid(segment: WalSegment, found: GroupCommit) -> bool:
    payload_bytes = found.header.body_bytes - len(found.table)
    if sum(fields[3] for fields in ROW.iter_unpack(found.table)) != payload_bytes:
        return False
    crc = crc32c(found.table, segment.salt)
    for chunk in chunks(segment.file, found.end - payload_bytes, found.end):
        crc = crc32c(chunk, crc)
    return crc == found.header.body_crc


def chunks(file: File, start: int, end: int) -> Iterator[bytes]:
    """Yield the file's bytes from `start` up to `end` or to its end, at most CHUNK_BYTES at a
    time."""
    while start < end:
        data = file.pread(min(CHUNK_BYTES, end - start), start)
        if not data:
            return
        yield data
        start += len(data)


def group_commits_of(segment: WalSegment) -> Iterator[GroupCommit]:
    """Yield the group commits of a segment that recovery has verified, without verifying them
    again."""
    position = SEGMENT_HEADER_BYTES
    while position < segment.end:
        found = read_group_commit(segment, position, segment.end, verify=False)
        if found is None:
            raise OSError(f"{segment.name} changed at byte {position} since it was verified")
        yield found
        position = found.end


def proves_durable(segment: WalSegment, position: int, size: int, number: int) -> int | None:
    """Return the position of a header which states that group commit `number` was durable, or None.

    The search begins at `position`. A header is sufficient proof even if its body is torn, because
    it was written after that sync had returned.
    """
    tail = b""
    at = position
    for chunk in chunks(segment.file, position, size):
        data = tail + chunk
        for found, header in group_commit_headers(segment.epoch, data):
            if header.durable >= number:
                return at - len(tail) + found
        at += len(chunk)
        # Keep the end of this chunk, since a header may straddle two chunks.
        tail = data[-(GROUP_COMMIT_HEADER_BYTES - 1) :]
    return None
