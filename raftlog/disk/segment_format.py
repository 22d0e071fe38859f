"""Encodes the files of a SegmentLog. All integers are little-endian, and every CRC is CRC-32C.

segment   header (magic, version, first index, CRC), then frames
frame     CRC, payload bytes, index, term, base, span, kind; then the payload
snapshot  header (magic, version, position, length of the configuration, CRC of the content,
          length of the application's bytes, CRC of the header),
          then the encoded configuration, then the application's bytes
"""

from struct import Struct
from struct import error as StructError
from typing import Final, NamedTuple

from crc32c import crc32c

from raftlog.errors import CorruptLog
from raftlog.types import Buffer, Entry, EntryKind, LogPosition

VERSION: Final = 1
SEGMENT_MAGIC: Final = b"QRSG"
SNAPSHOT_MAGIC: Final = b"QRSN"
PAYLOAD_BYTES_MAX: Final = 2**31 - 1

_SEGMENT: Final = Struct("<4sIQ")
_FRAME: Final = Struct("<IQQQQB")
_CRC: Final = Struct("<I")
_SNAPSHOT: Final = Struct("<4sIQQQIIQ")
SEGMENT_HEADER_BYTES: Final = _SEGMENT.size + _CRC.size
FRAME_BYTES: Final = _CRC.size + _FRAME.size
SNAPSHOT_HEADER_BYTES: Final = _SNAPSHOT.size + _CRC.size


class FrameHeader(NamedTuple):
    """The stored header of one Raft entry, which has all of the entry's fields except its
    payload."""

    crc: int
    length: int
    index: int  # type: ignore[assignment]  # hides tuple.index
    term: int
    base: int
    span: int
    kind: int

    @property
    def end(self) -> int:
        """The log offset (not the file position) at which the next entry begins."""
        return self.base + self.span


def encode_segment_header(first: int) -> bytes:
    """Encode the header of the segment that begins with entry `first`."""
    fixed = _SEGMENT.pack(SEGMENT_MAGIC, VERSION, first)
    return fixed + _CRC.pack(crc32c(fixed))


def segment_header_is_valid(data: bytes, first: int) -> bool:
    """Return whether `data` is exactly the header of the segment that begins with entry `first`."""
    return data == encode_segment_header(first)


def encode_frame(entry: Entry) -> bytes:
    """Encode the header that precedes a Raft entry's payload in a segment file. The caller writes
    the payload after it, unchanged."""
    index, term, kind, base, span, payload = entry
    fixed = _FRAME.pack(len(payload), index, term, base, span, kind)
    return _CRC.pack(crc32c(payload, crc32c(fixed))) + fixed


def decode_frame(data: Buffer, at: int = 0) -> FrameHeader | None:
    """Decode the header of the stored Raft entry that begins at byte `at`. Return None if `data` is
    too short."""
    try:
        length, index, term, base, span, kind = _FRAME.unpack_from(data, at + _CRC.size)
    except StructError:
        return None
    return FrameHeader(_CRC.unpack_from(data, at)[0], length, index, term, base, span, kind)


def frame_is_valid(frame: FrameHeader, payload: Buffer) -> bool:
    """Return whether the payload matches the frame's length and CRC, and the entry kind is
    known."""
    if len(payload) != frame.length or frame.kind not in _KINDS:
        return False
    fixed = _FRAME.pack(frame.length, frame.index, frame.term, frame.base, frame.span, frame.kind)
    return crc32c(payload, crc32c(fixed)) == frame.crc


def entry_of(frame: FrameHeader, payload: bytes) -> Entry:
    """Build the Raft entry from a frame that `frame_is_valid` has accepted."""
    return Entry(frame.index, frame.term, EntryKind(frame.kind), frame.base, frame.span, payload)


def encode_snapshot_header(
    position: LogPosition, config_bytes: int, crc: int, data_bytes: int
) -> bytes:
    """Encode the header of a snapshot file. The arguments are the fields of `SnapshotHeader`."""
    fixed = _SNAPSHOT.pack(SNAPSHOT_MAGIC, VERSION, *position, config_bytes, crc, data_bytes)
    return fixed + _CRC.pack(crc32c(fixed))


class SnapshotHeader(NamedTuple):
    """The header of a snapshot file."""

    position: LogPosition
    config_bytes: int
    crc: int
    """Of everything after the header: the configuration and the application's bytes."""
    data_bytes: int


def decode_snapshot_header(path: str, raw: bytes) -> SnapshotHeader:
    """Decode the header at the start of `raw`. Raises CorruptLog."""
    if len(raw) < SNAPSHOT_HEADER_BYTES or raw[:4] != SNAPSHOT_MAGIC:
        raise CorruptLog(f"{path}: this is not a snapshot file")
    _, version, index, term, offset, config_bytes, crc, data_bytes = _SNAPSHOT.unpack_from(raw)
    if version != VERSION:
        raise CorruptLog(f"{path}: format version {version}, this release reads {VERSION}")
    if _CRC.unpack_from(raw, _SNAPSHOT.size)[0] != crc32c(raw[: _SNAPSHOT.size]):
        raise CorruptLog(f"{path}: the header's checksum is wrong; restore the file")
    return SnapshotHeader(LogPosition(index, term, offset), config_bytes, crc, data_bytes)


def content_has_changed(path: str) -> CorruptLog:
    """Return the error to raise for a snapshot whose content does not match its header."""
    return CorruptLog(f"{path}: the content's checksum is wrong; restore the file")


_KINDS: Final = frozenset(map(int, EntryKind))
