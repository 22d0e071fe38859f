"""A partition's snapshot: the state of a log at its first entry.

The same bytes are used as a file (`log.snapshot`, replaced atomically) and at the beginning of the
stream for a follower. A snapshot is always at the start of the Raft log. Below that there are only
compacted files, if the topic is compacted. The manifest includes the state that the earlier log has
left: producers and open transactions.

Layout: 8 bytes of magic and version, u32 CRC32C and u32 length (little-endian) of a CBOR list
whose schema is `_MANIFEST`. Version 2 has transactions, and version 3 the samples of the leader's
clock. The lowest version that holds the data is written, so that earlier releases can read it.

Version 4 is version 3 with a remote tier. The pages of its list (`remote.segments`) follow the CBOR
list, which has their lengths. Version 5 is version 4 with the arrival times of files, and its tier
may be empty. It needs feature level 12.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise
from struct import Struct as Frame
from typing import Any, NamedTuple

import cbor2
from crc32c import crc32c

from partitions.broker.storage.arrivals import Arrivals
from partitions.broker.storage.compaction.job import CompactedSegment
from partitions.broker.storage.compaction.names import check_segments
from partitions.broker.storage.remote.segments import PAGE_BYTES_MAX, RemoteIndexPage, RemoteList
from partitions.broker.storage.remote.tier import NO_TIER, Tier
from partitions.broker.storage.states.controls import CLOCK_SAMPLES_MAX
from partitions.broker.storage.states.expiry import ClockSample
from partitions.broker.storage.states.log_states import StatesSnapshot
from partitions.broker.storage.states.producers import BATCHES_KEPT, KeptBatch, ProducerState
from raftlog.cbor_schema import (
    ANYTHING,
    Bytes,
    CborSchema,
    Int,
    Items,
    SchemaError,
    Struct,
    Text,
    tuple_of,
)
from raftlog.core import decode_configuration, encode_configuration
from raftlog.errors import CorruptLog
from raftlog.types import Buffer, LogPosition, SnapshotMeta
from raftlog.untrusted_cbor import InvalidCbor, decode_stored

MANIFEST_NAME = "log.snapshot"
RECENT_NAME = "log.producers"
FORMER_NAME = f"{RECENT_NAME}.old"
"""The previous `log.producers`. A restart truncates the log to its checkpoint, so the newer file
may be ahead of the log, and unusable. Earlier releases delete this file as a temporary one."""
MANIFEST_BYTES_MAX = 64 * 1024 * 1024
_MANIFEST_MAGIC = b"QSnap\x00\x00"
_PRODUCERS_MAGIC = b"QProd\x00\x00"
_RECENT_MAGIC = b"QRecp\x00\x00"
_HEAD = Frame("<II")
_CBOR_LIST = 0x80
"""The head of a CBOR list is the encoding of its length, with these bits set."""


_INT = Int()
_BATCH = Struct(KeptBatch, tuple((name, _INT) for name in KeptBatch._fields))
_PRODUCER = tuple_of(
    producer=_INT,
    epoch=_INT,
    coordinator_epoch=_INT,
    timestamp=_INT,
    offset=_INT,
    batches=Items(_BATCH, BATCHES_KEPT),
)
_TRANSACTION = tuple_of(producer=_INT, first_offset=_INT)
_FIELDS_1: dict[str, CborSchema] = {
    "offset": _INT,
    "unused": _INT,
    "producers": Items(_PRODUCER, high=2**31),
}
_FIELDS_2 = _FIELDS_1 | {"transactions": Items(_TRANSACTION, high=2**31)}
_FIELDS_3 = _FIELDS_2 | {"marks": Items(tuple_of(offset=_INT, time_ms=_INT), CLOCK_SAMPLES_MAX)}
_NOTHING = Items(ANYTHING, high=0)
_TIER = tuple_of(
    pages=Items(Int(1, PAGE_BYTES_MAX), high=2**20),
    end=Int(0),
    local_start=Int(0),
    restored_end=Int(0),
    index=Int(0),
)
_TIERED, _WITH_ARRIVALS = 4, 5
_ARRIVALS = Items(tuple_of(base=_INT, arrived_ms=_INT), high=2**20 + 1)
_SEGMENT = Struct(
    CompactedSegment,
    (("name", Text(64)), ("base", _INT), ("end", _INT), ("size", _INT), ("max_timestamp", _INT)),
)


def _manifest(version: int, states: CborSchema) -> CborSchema:
    more = {"arrivals": _ARRIVALS} if version >= _WITH_ARRIVALS else {}
    return tuple_of(
        birth_index=_INT,
        birth_term=_INT,
        index=_INT,
        term=_INT,
        offset=_INT,
        configuration=Bytes(MANIFEST_BYTES_MAX),
        log_start=_INT,
        epochs=Items(tuple_of(epoch=_INT, start=_INT), high=2**31),
        states=states,
        tier=_TIER if version >= _TIERED else _NOTHING,
        segments=Items(_SEGMENT, high=2**20),
        **more,
    )


def _recent(states: CborSchema) -> CborSchema:
    return tuple_of(index=_INT, term=_INT, states=states)


_SAVED = {1: tuple_of(**_FIELDS_1), 2: tuple_of(**_FIELDS_2), 3: tuple_of(**_FIELDS_3)}
_MANIFEST = {
    version: _manifest(version, _SAVED[min(version, 3)]) for version in range(1, _WITH_ARRIVALS + 1)
}
_MANIFEST_WITHOUT_STATES = {version: _manifest(version, ANYTHING) for version in _MANIFEST}
_RECENT = {version: _recent(states) for version, states in _SAVED.items()}
"""`_SAVED`, `_MANIFEST` and `_RECENT` map a format version to the CBOR schema of a segment's
`.producers` file, of `log.snapshot` and of `log.producers`."""


class SnapshotManifest(NamedTuple):
    """The contents of `log.snapshot`, which describes a log before its first segment."""

    birth: tuple[int, int]
    """The log's identity: the (index, term) at which it was created, or installed from a
    snapshot."""
    meta: SnapshotMeta
    log_start: int
    epochs: tuple[tuple[int, int], ...]
    """The (leader epoch, start offset) pairs up to the snapshot's position."""
    states: StatesSnapshot
    segments: tuple[CompactedSegment, ...] = ()
    """The files with the records from the log's start to the snapshot's position."""
    tier: Tier = NO_TIER
    arrivals: Arrivals = ()


def encode_manifest(manifest: SnapshotManifest) -> bytes:
    """Encode a manifest as the complete contents of a `log.snapshot` file."""
    return b"".join(manifest_parts(manifest))


def manifest_parts(manifest: SnapshotManifest, producers: bytes = b"") -> list[bytes]:
    """Encode a manifest (`log.snapshot`) as parts that are to be concatenated: its header and CBOR
    body, and then each page of its list of remote segments, which is not copied. `producers` is the
    result of `encode_producers`, if the caller already has it."""
    position, tier = manifest.meta.position, manifest.tier
    is_tiered = bool(tier.index or tier.restored_end or manifest.arrivals)
    version, states = _pack(manifest.states, producers, in_full=is_tiered)
    pages = [page.data for page in tier.segments.pages]
    body = [
        *manifest.birth,
        *position,
        encode_configuration(manifest.meta.configuration),
        manifest.log_start,
        [list(pair) for pair in manifest.epochs],
        states,
        [[len(page) for page in pages], *tier[1:]] if is_tiered else [],
        [list(segment) for segment in manifest.segments],
    ]
    if manifest.arrivals:
        version = _WITH_ARRIVALS
        body.append([list(pair) for pair in manifest.arrivals])
    elif is_tiered:
        version = _TIERED
    return [_frame(_MANIFEST_MAGIC, version, body), *pages]


def decode_manifest(data: bytes, name: str) -> SnapshotManifest:
    """Decode a manifest. Raises CorruptLog, with a text that begins with `name`."""
    at = _frame_bytes(data)
    manifest, lengths = decode_manifest_frame(data[:at], name)
    if at + sum(lengths) != len(data):
        raise CorruptLog(
            f"{name}: the snapshot has {len(data)} bytes instead of {at + sum(lengths)}"
        )
    try:
        pages = [
            RemoteIndexPage(data[low:high]) for low, high in pairwise(accumulate([at, *lengths]))
        ]
        return with_pages(manifest, pages)
    except ValueError as error:
        raise CorruptLog(f"{name}: {error}") from None


def with_pages(manifest: SnapshotManifest, pages: Sequence[RemoteIndexPage]) -> SnapshotManifest:
    """Complete a manifest from `decode_manifest_frame` with its list of segments in the object
    store, whose encoded parts are `pages`. Raises ValueError if they do not fit."""
    if not pages:
        return manifest
    segments = RemoteList(pages)
    if segments.end != manifest.tier.end:
        raise ValueError(f"the remote segments do not end at offset {manifest.tier.end}")
    return manifest._replace(tier=manifest.tier._replace(segments=segments))


def decode_manifest_frame(
    data: bytes, name: str, *, with_states: bool = True
) -> tuple[SnapshotManifest, tuple[int, ...]]:
    """Decode a `log.snapshot` file up to its list of segments in the object store. Return the
    manifest without those segments, and the lengths of the list's encoded parts (pages), which
    follow in the file.

    Validating the producers takes most of the time. Without `with_states` that is left out, and the
    result has no producers and transactions.
    """
    schemas = _MANIFEST if with_states else _MANIFEST_WITHOUT_STATES
    body = _unframe(_MANIFEST_MAGIC, data, name, schemas)
    birth, (index, term, offset), (configuration, start) = body[:2], body[2:5], body[5:7]
    epochs, states, remote, segments, *arrivals = body[7:]
    try:
        meta = SnapshotMeta(LogPosition(index, term, offset), decode_configuration(configuration))
        check_segments(segments, offset)
    except ValueError as error:
        raise CorruptLog(f"{name}: not a partition snapshot: {error}") from None
    tier = Tier(NO_TIER.segments, *remote[1:]) if any(remote) else NO_TIER
    saved = _unpack(*states) if with_states else StatesSnapshot(offset, {}, {})
    manifest = SnapshotManifest(
        (birth[0], birth[1]), meta, start, epochs, saved, segments, tier, *arrivals
    )
    return manifest, remote[0] if remote else ()


def _frame_bytes(data: bytes) -> int:
    paged = tuple([_MANIFEST_MAGIC + bytes((each,)) for each in (_TIERED, _WITH_ARRIVALS)])
    return (manifest_bytes(data) if data.startswith(paged) else None) or len(data)


def check_manifest(data: bytes, name: str) -> None:
    """Raise CorruptLog if a checksum in `data`, the contents of a `log.snapshot` file, is wrong.
    Its producers, which may be many, are only decoded if the file also lists segments in the object
    store."""
    if _frame_bytes(data) < len(data):
        decode_manifest(data, name)  # only the frame tells the pages apart
    else:
        _checked_body(_MANIFEST_MAGIC, data, name, _MANIFEST)


def manifest_bytes(data: Buffer) -> int | None:
    """Return the size of a manifest's header and CBOR body, from its first bytes `data`; None if
    the header is incomplete."""
    start = len(_MANIFEST_MAGIC) + 1
    if len(data) < start + _HEAD.size:
        return None
    return start + _HEAD.size + int(_HEAD.unpack_from(data, start)[1])


def encode_states(snapshot: StatesSnapshot) -> bytes:
    """Encode a `.producers` file."""
    return _frame(_PRODUCERS_MAGIC, *_pack(snapshot))


def decode_states(data: bytes, name: str) -> StatesSnapshot:
    """Decode a `.producers` file. Raises CorruptLog."""
    return _unpack(*_unframe(_PRODUCERS_MAGIC, data, name, _SAVED))


def encode_recent(position: LogPosition, snapshot: StatesSnapshot) -> bytes:
    """Encode the `log.producers` file, which has the producers and transactions as of one entry.

    Index and term identify the entry (Raft's log matching), so the file need not be changed when
    the log is truncated: it is valid if the log still has that entry.
    """
    version, states = _pack(snapshot)
    return _frame(_RECENT_MAGIC, version, [position.index, position.term, states])


def decode_recent(data: bytes, name: str) -> tuple[LogPosition, StatesSnapshot]:
    """Decode the `log.producers` file. Raises CorruptLog."""
    index, term, states = _unframe(_RECENT_MAGIC, data, name, _RECENT)
    snapshot = _unpack(*states)
    return LogPosition(index, term, snapshot.offset), snapshot


def encode_producers(producers: Mapping[int, ProducerState]) -> bytes:
    """Encode the states of idempotent producers as a CBOR list. Each is encoded by a call of its
    own, because cbor2 holds the GIL: one call for all would stop the event loop, even from another
    thread."""
    head = bytearray(cbor2.dumps(len(producers)))
    head[0] |= _CBOR_LIST
    return b"".join(
        [head, *[_encode_producer(each, producers[each]) for each in sorted(producers)]]
    )


def _encode_producer(producer: int, state: ProducerState) -> bytes:
    batches = [list(batch) for batch in state.batches]
    return cbor2.dumps(
        [producer, state.epoch, state.coordinator_epoch, state.timestamp, state.offset, batches]
    )


@dataclass(frozen=True, slots=True)
class _Encoded:
    """Wraps bytes that are already CBOR, so that the encoder inserts them unchanged."""

    data: bytes


def _frame(magic: bytes, version: int, body: list[Any]) -> bytes:
    data: bytes = cbor2.dumps(body, default=lambda encoder, part: encoder.write(part.data))
    return magic + bytes((version,)) + _HEAD.pack(crc32c(data), len(data)) + data


def _checked_body(magic: bytes, data: bytes, name: str, kinds: Mapping[int, CborSchema]) -> bytes:
    start = len(magic) + 1
    if (
        data[: len(magic)] != magic
        or len(data) < start + _HEAD.size
        or data[start - 1] not in kinds
    ):
        raise CorruptLog(f"{name}: wrong magic bytes or version")
    crc, length = _HEAD.unpack_from(data, start)
    body = data[start + _HEAD.size :]
    if len(body) != length or crc32c(body) != crc:
        raise CorruptLog(f"{name}: the checksum of its {length} bytes is wrong")
    if length > MANIFEST_BYTES_MAX:
        raise CorruptLog(f"{name}: {length} bytes, at most {MANIFEST_BYTES_MAX} are allowed")
    return body


def _unframe(magic: bytes, data: bytes, name: str, kinds: Mapping[int, CborSchema]) -> Any:
    body = _checked_body(magic, data, name, kinds)
    try:
        return kinds[data[len(magic)]].unpack(decode_stored(body, depth_max=8))
    except (InvalidCbor, SchemaError) as error:
        raise CorruptLog(f"{name}: {error}") from None


def _pack(
    snapshot: StatesSnapshot, producers: bytes = b"", *, in_full: bool = False
) -> tuple[int, list[Any]]:
    """Return the lowest file format version that can hold the producers and transactions in
    `snapshot`, and the fields to encode in that version. `in_full` forces the newest version."""
    states = [snapshot.offset, -1, _Encoded(producers or encode_producers(snapshot.producers))]
    transactions = [list(pair) for pair in sorted(snapshot.transactions.items())]
    if snapshot.samples or in_full:
        return 3, [*states, transactions, [list(sample) for sample in snapshot.samples]]
    if transactions or any(state.coordinator_epoch for state in snapshot.producers.values()):
        return 2, [*states, transactions]
    return 1, states


def _unpack(
    offset: int,
    _unused: int,
    rows: tuple[Any, ...],
    transactions: tuple[tuple[int, int], ...] | None = None,
    samples: tuple[tuple[int, int], ...] = (),
) -> StatesSnapshot:
    """Build a StatesSnapshot from the decoded fields of a file with the producers' state. Format
    version 1 has no `transactions`, and its producers have an unused number in place of the
    coordinator's epoch."""
    first_offsets = dict(transactions or ())
    producers = {
        producer: ProducerState(
            epoch,
            batches,
            timestamp,
            base,
            0 if transactions is None else coordinator_epoch,
            producer in first_offsets,
        )
        for producer, epoch, coordinator_epoch, timestamp, base, batches in rows
    }
    return StatesSnapshot(
        offset, producers, first_offsets, tuple([ClockSample(*each) for each in samples])
    )
