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

from __future__ import annotations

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
"""Records per group commit, which bounds the table that recovery holds in memory (3 MiB)."""
PAYLOAD_BYTES_MAX: Final = 2**31 - 1
"""The largest payload; a larger one is refused when it is staged."""

SEGMENT_MAGIC: Final = b"QRWALPRT"
GROUP_COMMIT_MAGIC: Final = b"QRND"
FLAG_CLEAN: Final = 1
"""Group commit flag: the last group commit of a clean shutdown."""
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
"""Record kind, entry kind, flags, payload bytes, group, index, term, base, extra."""


class RecordKind(IntEnum):
    """The kinds of records, with their use of a row's fields; see `Wal.stage_*`."""

    ENTRY = 1
    """index, term, base; extra = span; the payload is the entry's."""
    HARD_STATE = 2
    """term; base = 1 when there is a vote; index = its node, payload = its directory."""
    TRUNCATE = 3
    """index = first index cut."""
    CHECKPOINT = 4
    """index, term, base = position; extra = trusted index; payload = detail; flag: present."""
    CREATE = 5
    """payload = the application's creation bytes."""
    DROP = 6
    RESET = 7
    """index, term, base = the snapshot's position; payload = encoded configuration."""
    OFFLINE = 8
    """The replica is out of service; term = the `OfflineCause`; payload = a text; flag: index =
    last."""
    REFERENCE = 9
    """Like ENTRY, but payload = a `PayloadReference` to the entry's. Earlier releases refuse the
    log."""
    CONTROL = 10
    """Belongs to no group: index = its key, payload = its value. Earlier releases refuse the
    log."""


FLAG_HAS_CHECKPOINT: Final = 1
"""Row flag of CHECKPOINT; without it the record only carries the trusted index forward."""
FLAG_HAS_END: Final = 1
"""Row flag of OFFLINE. Earlier releases ignore it, and drop it when they carry the record on."""
FLAG_TORN: Final = 1
"""Row flag of a REFERENCE that may never have been durable; see `references`."""
FLAG_LOST: Final = 2
"""Row flag of a REFERENCE whose payload an earlier release did not find. It decides nothing."""


class PayloadReference(NamedTuple):
    """The place of an entry's payload, and its CRC-32C."""

    position: int
    length: int
    crc: int
    path: str


def encode_reference(path: str, position: int, payload: Buffer) -> bytes:
    """Encode a reference to `payload`."""
    return _REFERENCE.pack(position, len(payload), crc32c(payload)) + path.encode()


def decode_reference(data: bytes) -> PayloadReference:
    """Decode the payload of a verified REFERENCE record."""
    position, length, crc = _REFERENCE.unpack_from(data)
    return PayloadReference(position, length, crc, data[_REFERENCE.size :].decode())


class WalSegmentHeader(NamedTuple):
    """The first sector of a segment."""

    sequence: int
    """Position of the segment in the log; 0 for a spare."""
    epoch: int
    previous: int
    """Epoch of the previous segment, which reveals a missing segment in between."""
    first_round: int
    durable: int
    """Last group commit known to be durable when the header was written."""
    low: int
    """First group commit that was still needed when the header was written."""
    supersedes: int
    """First sequence that this segment replaces; its own when it replaces none."""
    size: int = 0
    """Bytes of the file that were durable before this header was written. A shorter file was
    truncated. 0 if unknown: the segment grows with its group commits, or has version 1."""


class GroupCommitHeader(NamedTuple):
    """The header before a group commit's table and payloads."""

    flags: int
    round: int
    durable: int
    """Last group commit known to be durable when this one was written."""
    low: int
    """First group commit that was still needed; recovery must find it."""
    records: int
    body_bytes: int
    body_crc: int

    @property
    def clean(self) -> bool:
        """True if the group commit was written by a clean shutdown."""
        return bool(self.flags & FLAG_CLEAN)


SPARE: Final = WalSegmentHeader(0, 0, 0, 0, 0, 0, 0)


def new_epoch(random: Random, sequence: int) -> int:
    """Draw an epoch for segment `sequence`, unique even if a restart repeats the random numbers."""
    return random.getrandbits(64) ^ (sequence * _SPREAD & _U64)


def salt_of(epoch: int) -> int:
    """The initial value of all CRCs in a segment."""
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
        raise ValueError("it does not begin like a write-ahead log file")
    layout = _VERSIONS.get(version)
    if layout is None:
        known = " and ".join(map(str, _VERSIONS))
        raise ValueError(f"its format version is {version}, this release reads {known}")
    if _CRC.unpack_from(sector, layout.size)[0] != crc32c(sector[: layout.size]):
        raise ValueError("the checksum of its header is wrong")
    return WalSegmentHeader(*layout.unpack_from(sector)[2:])


def encode_group_commit_header(
    epoch: int, header: GroupCommitHeader, salt: int | None = None
) -> bytes:
    """Encode a group commit header; `body_crc` is the salted CRC of the table and the payloads."""
    flags, number, durable, low, records, body_bytes, body_crc = header
    fixed = _GROUP_COMMIT.pack(
        GROUP_COMMIT_MAGIC, flags, epoch, number, durable, low, records, 0, body_bytes, body_crc
    )
    return fixed + _CRC.pack(crc32c(fixed, salt_of(epoch) if salt is None else salt))


def decode_group_commit_header(epoch: int, data: Buffer, at: int = 0) -> GroupCommitHeader | None:
    """Decode the header at `at`; None if there is no valid header of this epoch."""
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
    """All valid group commit headers of this epoch in `data`, at any position."""
    for flags in (0, FLAG_CLEAN):
        needle = _PREFIX.pack(GROUP_COMMIT_MAGIC, flags, epoch)
        at = data.find(needle)
        while at >= 0:
            header = decode_group_commit_header(epoch, data, at)
            if header is not None:
                yield at, header
            at = data.find(needle, at + 1)
