"""The `.raft` file beside a segment: an append-only journal of its Raft metadata.

It starts with 8 bytes of magic and version. Then records follow, each with a CRC that is
salted with the segment's base offset, so that a record of another segment is never taken for
one of this one:

    START     once, first: the log's identity, the segment's start, the configuration there
    ZERO      an entry without offsets, with its position between the batches
    TERM      the data entry at this index has another term than the entry before it
    POINTS    columns of the sparse index
    TRUNCATE  entries from this index on are removed, and so are their records here
    SEAL      the segment is complete; its end
    ABORTED   the entry at this index is the marker of an aborted transaction
    TIMES     the index has the true times of all batches, later ones too (feature level 5)

A truncation of the log appends TRUNCATE instead of truncating the sidecar: synced bytes never
change, and a wrong byte among them is corruption, not a torn write. Only damaged POINTS are written
again (`tables.repair`).
"""

from collections.abc import Iterator
from struct import Struct
from struct import error as StructError
from typing import NamedTuple

from crc32c import crc32c

from partitions.broker.storage.states.transactions import AbortedTransaction
from raftlog.types import EntryKind

MAGIC = b"QRaft\x00\x00\x01"
RECORD_BYTES_MAX = 128 * 1024 * 1024
"""A record in a segment's `.raft` file counts as invalid if it claims to be longer than this. Real
records are far smaller."""

_FRAME = Struct("<IIB")
FRAME_BYTES = _FRAME.size
_START = Struct("<QQQII")
_ZERO = Struct("<QIBQI")
_TERM = Struct("<QIQ")
_TRUNCATE = Struct("<QQI")
_SEAL = Struct("<QQIq")
_ABORTED = Struct("<QqQQQ")
_TIMES = Struct("<q")

START, ZERO, TERM, POINTS, TRUNCATE, SEAL, ABORTED, TIMES = range(1, 9)


class Start(NamedTuple):
    """A sidecar's first record: the log's identity, and where the segment begins."""

    birth: tuple[int, int]
    """The log's identity: the (index, term) at which it was created, or installed from a
    snapshot."""
    base: int
    previous_index: int
    previous_term: int
    configuration: bytes
    """The encoded Raft configuration in force at the segment's start."""


class ZeroEntry(NamedTuple):
    """An entry without offsets, such as a trim or a configuration, which only the sidecar has."""

    index: int  # type: ignore[assignment]  # takes the name of tuple.index
    term: int
    kind: EntryKind
    base: int
    position: int
    """The byte position in the `.log` file of the batch that follows the entry."""
    payload: bytes


class Term(NamedTuple):
    """Records that a new Raft term begins with the batch at this index and offset."""

    index: int  # type: ignore[assignment]  # takes the name of tuple.index
    term: int
    offset: int


class Points(NamedTuple):
    """A record of a segment's `.raft` file that has points of its sparse index, encoded by
    `SparseIndex.encode`."""

    columns: bytes


class Truncate(NamedTuple):
    """Records that the entries from index `first` on were truncated, at this offset and
    position."""

    first: int
    offset: int
    position: int


class Seal(NamedTuple):
    """Records that a segment is complete, and where it ends."""

    last_index: int
    end_offset: int
    size: int
    max_timestamp: int


class Aborted(NamedTuple):
    """Records that the entry at `index` is the marker of an aborted transaction."""

    index: int  # type: ignore[assignment]  # takes the name of tuple.index
    transaction: AbortedTransaction


class Times(NamedTuple):
    """A record in a segment's `.raft` file which confirms that the index has the real timestamps of
    the Kafka records, also where batch headers understate them. Any corrected values in it replace
    those in earlier records of the file."""

    max_timestamp: int
    max_before: bytes
    """For each point of the index, the corrected largest timestamp before it; empty if none needed
    a correction."""


Record = Start | ZeroEntry | Term | Points | Truncate | Seal | Aborted | Times


def salt_of(base: int) -> int:
    """Return the initial CRC value for the records in the `.raft` file of the segment at this base
    offset. It keeps another segment's records from passing as this one's."""
    return int(crc32c(base.to_bytes(8, "little")))


def encode(record: Record, salt: int) -> bytes:
    """Encode one record of a segment's `.raft` file, preceded by its CRC (which starts from
    `salt`), its length and its kind."""
    kind, body = _body(record)
    crc = crc32c(body, crc32c(_FRAME.pack(0, len(body), kind)[4:], salt))
    return _FRAME.pack(crc, len(body), kind) + body


def _body(record: Record) -> tuple[int, bytes]:
    match record:
        case ZeroEntry(index, term, kind, base, position, payload):
            return ZERO, _ZERO.pack(index, term, kind, base, position) + bytes(payload)
        case Term():
            return TERM, _TERM.pack(*record)
        case Points(columns):
            return POINTS, columns
        case Truncate():
            return TRUNCATE, _TRUNCATE.pack(*record)
        case Seal():
            return SEAL, _SEAL.pack(*record)
        case Aborted(index, transaction):
            return ABORTED, _ABORTED.pack(index, *transaction)
        case Times(max_timestamp, max_before):
            return TIMES, _TIMES.pack(max_timestamp) + max_before
        case Start(birth, base, index, term, configuration):
            return START, _START.pack(base, index, birth[0], term, birth[1]) + configuration


def decode(data: bytes, salt: int, position: int) -> Iterator[tuple[int, Record]]:
    """Decode the records of a segment's `.raft` file from `position` of `data` on, and yield each
    with its end position. Stop at the first bytes that are not a valid record.

    Memory is bounded by `data`. Records are not checked against each other.
    """
    size = len(data)
    while position + _FRAME.size <= size:
        crc, length, kind = _FRAME.unpack_from(data, position)
        body_at = position + _FRAME.size
        if length > RECORD_BYTES_MAX or body_at + length > size:
            return
        body = data[body_at : body_at + length]
        if crc32c(body, crc32c(data[position + 4 : body_at], salt)) != crc:
            return
        record = _record(kind, body)
        if record is None:
            return
        position = body_at + length
        yield position, record


def _record(kind: int, body: bytes) -> Record | None:
    try:
        if kind == ZERO:
            index, term, entry_kind, base, position = _ZERO.unpack_from(body)
            payload = body[_ZERO.size :]
            return ZeroEntry(index, term, EntryKind(entry_kind), base, position, payload)
        if kind == TERM:
            return Term(*_TERM.unpack(body))
        if kind == POINTS:
            return Points(body)
        if kind == TRUNCATE:
            return Truncate(*_TRUNCATE.unpack(body))
        if kind == SEAL:
            return Seal(*_SEAL.unpack(body))
        if kind == ABORTED:
            index, *transaction = _ABORTED.unpack(body)
            return Aborted(index, AbortedTransaction(*transaction))
        if kind == TIMES:
            return Times(_TIMES.unpack_from(body)[0], body[_TIMES.size :])
        if kind == START:
            base, index, birth_index, term, birth_term = _START.unpack_from(body)
            birth = (birth_index, birth_term)
            return Start(birth, base, index, term, body[_START.size :])
    except StructError, ValueError:
        return None
    return None
