"""The bytes of the write-ahead log. All integers are little-endian.

A *segment* of the log is a file: a header of one sector, then group commits one after another.

    segment header   magic, version, sequence, epoch, epoch of the segment before, first number,
                     durable number, low number, supersedes, size, CRC
    commit header    magic, flags, epoch, number, durable number, low number, records, body bytes,
                     CRC of the body, CRC of this header                              (64 bytes)
    commit body      `records` rows of 48 bytes (the table), then the payloads in the same order

The numbers are those of group commits, which are counted from 1 over all segments.

Every CRC is CRC-32C that starts from a salt of the segment's epoch, a number drawn anew each time a
file becomes a segment, so the old contents of a reused file are never valid.

Version 1 had no size in the segment header; it is read as size 0 (unknown).

A segment with sequence 0 is a spare. A segment that `supersedes` sequence s replaces all segments
from s up to its own: recovery writes its header last, so that the replacement is one sector write.
"""

from collections.abc import Iterator
from enum import IntEnum
from random import Random
from struct import Struct
from typing import Final, NamedTuple

from crc32c import crc32c

from raftlog.types import Buffer

VERSION: Final = 2
SECTOR_BYTES: Final = 512
SEGMENT_HEADER_BYTES: Final = SECTOR_BYTES
GROUP_COMMIT_HEADER_BYTES: Final = 64
ROW_BYTES: Final = 48
RECORDS_MAX: Final = 65_536
"""A group commit has at most this many records, so that their headers take at most 3 MiB of
memory."""
PAYLOAD_BYTES_MAX: Final = 2**31 - 1
"""A record with a payload larger than this is refused when it is staged."""

SEGMENT_MAGIC: Final = b"QRWALPRT"
GROUP_COMMIT_MAGIC: Final = b"QRND"
FLAG_CLEAN: Final = 1
"""Marks the empty group commit that a clean shutdown writes last."""
_FLAGS_KNOWN: Final = FLAG_CLEAN

_SEGMENT: Final = Struct("<8sI4xQQQQQQQQ")
_SEGMENT_1: Final = Struct("<8sI4xQQQQQQQ")
_VERSIONS: Final = {1: _SEGMENT_1, VERSION: _SEGMENT}
_GROUP_COMMIT: Final = Struct("<4sIQQQQIIQI")
_CRC: Final = Struct("<I")
_SPREAD: Final = 0x9E3779B97F4A7C15
_U64: Final = 2**64 - 1
_REFERENCE: Final = Struct("<QII")
_PREFIX: Final = Struct("<4sIQ")
ROW: Final = Struct("<BBHIQQQQQ")
"""The fixed-size header of a record: record kind, Raft entry kind, flags, payload size, group, and
the numbers `index`, `term`, `base` and `extra`, whose meaning depends on the record kind."""


class RecordKind(IntEnum):
    """The kinds of WAL records. All have a header with the fields `index`, `term`, `base` and
    `extra`, which each kind uses in its own way."""

    ENTRY = 1
    """A Raft entry with its index, term and payload. `base` is its first offset, and `extra` its
    number of offsets."""
    HARD_STATE = 2
    """A replica's term, in `term`, and its vote. If it has voted, `base` is 1, `index` is the
    candidate's node id, and the payload is the candidate's directory id."""
    TRUNCATE = 3
    """A truncation removes the group's entries from `index` on."""
    CHECKPOINT = 4
    """A checkpoint record says that a Raft group's own log files are durable up to the index in
    `extra`. Its log position is in `index`, `term` and `base`, and its payload is opaque data that
    the group's log needs to reopen the files."""
    CREATE = 5
    """A group is created. The payload has the bytes with which the application describes the
    group."""
    DROP = 6
    RESET = 7
    """A snapshot has replaced the group's log. The header's `index`, `term` and `base` are the
    snapshot's index, term and end offset, and the payload is its encoded membership
    configuration."""
    OFFLINE = 8
    """The replica goes offline. `term` has the `OfflineCause`, and the payload has the reason as
    text. With FLAG_HAS_END, `index` is the replica's last index."""
    REFERENCE = 9
    """A reference is like an ENTRY, but its payload is a `PayloadReference` that locates the
    entry's data in another file. Earlier releases refuse a log with such a record."""
    CONTROL = 10
    """A control record belongs to no group: `index` is its key, and the payload is its value.
    Earlier releases refuse a log with such a record."""


FLAG_HAS_CHECKPOINT: Final = 1
"""On a CHECKPOINT record: its position and payload are valid. Without it, the record only gives the
index up to which the group's own files are durable."""
FLAG_HAS_END: Final = 1
"""On an OFFLINE record: its `index` is the replica's last index. Earlier releases ignore the flag,
and drop it when they copy the record to a newer segment."""
FLAG_TORN: Final = 1
"""Recovery sets this flag on a REFERENCE record (a pointer into another file) whose payload is
missing and may never have been synced."""
FLAG_LOST: Final = 2
"""An earlier release set this flag on a WAL record that pointed to a payload in another file, if
the payload was missing there. It is ignored now."""


class PayloadReference(NamedTuple):
    """The file, byte position, length and CRC-32C of a payload that is stored outside the WAL."""

    position: int
    length: int
    crc: int
    path: str


def encode_reference(path: str, position: int, payload: Buffer) -> bytes:
    """Encode the body of a REFERENCE record, for a `payload` stored at byte `position` of
    `path`."""
    return _REFERENCE.pack(position, len(payload), crc32c(payload)) + path.encode()


def decode_reference(data: bytes) -> PayloadReference:
    """Decode the payload of a verified REFERENCE record."""
    position, length, crc = _REFERENCE.unpack_from(data)
    return PayloadReference(position, length, crc, data[_REFERENCE.size :].decode())


class WalSegmentHeader(NamedTuple):
    """The header in the first sector of a WAL segment, which places the file in the log."""

    sequence: int
    """Segments are ordered by this number. It is 0 for a spare, a file that is not in use yet."""
    epoch: int
    previous: int
    """The previous segment's epoch, the random number that salts its checksums. A mismatch reveals
    a missing segment in between."""
    first_round: int
    durable: int
    """Group commits up to this number were known to be durable when the header was written."""
    low: int
    """When this header was written, the log began at this group commit number: the earlier ones had
    been recycled."""
    supersedes: int
    """If recovery wrote this segment as a copy of the log's end, it replaces the segments from this
    sequence number on. Any other segment has its own sequence number here."""
    size: int = 0
    """How much of the file was durable before the header was written, so a shorter file has been
    truncated. It is 0 if unknown: the file was not preallocated, or its header has format version
    1, which lacks this field."""


class GroupCommitHeader(NamedTuple):
    """The header of a group commit (one write to the WAL), which precedes its records and their
    payloads."""

    flags: int
    round: int
    durable: int
    """Group commits up to this number were known to be durable when this one was written."""
    low: int
    """When this header was written, the log began at this group commit number. Recovery must find
    every group commit from there on."""
    records: int
    body_bytes: int
    body_crc: int

    @property
    def clean(self) -> bool:
        """True if the group commit was written by a clean shutdown."""
        return bool(self.flags & FLAG_CLEAN)


SPARE: Final = WalSegmentHeader(0, 0, 0, 0, 0, 0, 0)


def new_epoch(random: Random, sequence: int) -> int:
    """Draw the epoch of segment `sequence`: the random number that salts the segment's checksums.

    The sequence is mixed in, so the epoch is new even if a restart repeats the random numbers.
    """
    return random.getrandbits(64) ^ (sequence * _SPREAD & _U64)


def salt_of(epoch: int) -> int:
    """Return the 32-bit value from which the CRCs of a segment with this epoch start."""
    return (epoch ^ (epoch >> 32)) & 0xFFFFFFFF


def encode_segment_header(header: WalSegmentHeader) -> bytes:
    """Encode a segment header as one sector."""
    fixed = _SEGMENT.pack(SEGMENT_MAGIC, VERSION, *header)
    sealed = fixed + _CRC.pack(crc32c(fixed))
    return sealed + bytes(SEGMENT_HEADER_BYTES - len(sealed))


def decode_segment_header(sector: bytes) -> WalSegmentHeader | None:
    """Decode a segment header; None if the file never became a segment (empty, zeros, cut short).

    Raises ValueError, with the reason, if the sector holds anything else.
    """
    if len(sector) < SEGMENT_HEADER_BYTES or not any(sector):
        return None
    magic, version = _SEGMENT.unpack_from(sector)[:2]
    if magic != SEGMENT_MAGIC:
        raise ValueError("the file does not begin like a write-ahead log file")
    layout = _VERSIONS.get(version)
    if layout is None:
        known = " and ".join(map(str, _VERSIONS))
        raise ValueError(f"the file's format version is {version}, this release reads {known}")
    if _CRC.unpack_from(sector, layout.size)[0] != crc32c(sector[: layout.size]):
        raise ValueError("the file is damaged: the checksum of its header is wrong")
    return WalSegmentHeader(*layout.unpack_from(sector)[2:])


def encode_group_commit_header(
    epoch: int, header: GroupCommitHeader, salt: int | None = None
) -> bytes:
    """Encode a group commit's header for the segment whose checksums are salted with `epoch`.
    `header.body_crc` must be the salted CRC of the record headers and the payloads."""
    flags, number, durable, low, records, body_bytes, body_crc = header
    fixed = _GROUP_COMMIT.pack(
        GROUP_COMMIT_MAGIC, flags, epoch, number, durable, low, records, 0, body_bytes, body_crc
    )
    return fixed + _CRC.pack(crc32c(fixed, salt_of(epoch) if salt is None else salt))


def decode_group_commit_header(epoch: int, data: Buffer, at: int = 0) -> GroupCommitHeader | None:
    """Decode the group commit header at byte `at`. Return None if it is invalid, or was written for
    another `epoch` (the random number of the segment that the file now holds)."""
    if len(data) - at < GROUP_COMMIT_HEADER_BYTES:
        return None
    magic, flags, found, number, durable, low, records, _, body_bytes, body_crc = (
        _GROUP_COMMIT.unpack_from(data, at)
    )
    if magic != GROUP_COMMIT_MAGIC or found != epoch:
        return None
    fixed = bytes(data[at : at + _GROUP_COMMIT.size])
    if _CRC.unpack_from(data, at + _GROUP_COMMIT.size)[0] != crc32c(fixed, salt_of(epoch)):
        return None
    if records > RECORDS_MAX or body_bytes < records * ROW_BYTES or flags & ~_FLAGS_KNOWN:
        return None
    return GroupCommitHeader(flags, number, durable, low, records, body_bytes, body_crc)


def group_commit_headers(epoch: int, data: bytes) -> Iterator[tuple[int, GroupCommitHeader]]:
    """Yield the position and content of each valid group commit header in `data` that has the
    segment's `epoch` (its random checksum salt).

    Headers are searched for at every byte, so they are also found behind damage.
    """
    if GROUP_COMMIT_MAGIC[0] not in data:
        return  # Most of a segment is zeros, and one byte is much faster to search for.
    for flags in (0, FLAG_CLEAN):
        needle = _PREFIX.pack(GROUP_COMMIT_MAGIC, flags, epoch)
        at = data.find(needle)
        while at >= 0:
            header = decode_group_commit_header(epoch, data, at)
            if header is not None:
                yield at, header
            at = data.find(needle, at + 1)
