"""Encodes and decodes snapshots of the cluster's metadata. A snapshot has the records that rebuild
the metadata, and a hash of them.

It begins with MAGIC (4 bytes). Frames follow, each a 4-byte big-endian length and that many bytes.
The first frame is a CBOR header: `[VERSION, [index, term, offset], number of frames, checksum]`.
Each other frame is encoded like an entry of the log (`metadata.cluster.codec`), so decoding never
handles more than one entry's bytes at a time.

The *state hash* is SHA-256 over the frames after the header. It does not cover the position in the
log, so that replicas can compare their states. The header's checksum (`seal` in the code) covers
both the state hash and the position.
"""

from collections.abc import Iterator
from hashlib import sha256
from struct import Struct, error

import cbor2

from metadata.cluster import records as r
from metadata.cluster.codec import (
    EPOCH,
    decode_entry,
    decode_frame,
    encode_entries,
    require_canonical,
)
from metadata.cluster.errors import RecordError, UnknownRecord
from metadata.cluster.image.draft import apply_records
from metadata.cluster.image.state import EMPTY_IMAGE, MetadataImage
from raftlog.cbor_schema import Id, Int, SchemaError, tuple_of
from raftlog.cbor_schema import Struct as Fields
from raftlog.types import LogPosition

MAGIC = b"QRMI"
VERSION = 1
HEADER_BYTES_MAX = 256
RECORDS_PER_FRAME = 2_000
FRAME_BYTES = 256 * 1024
"""The limit on the encoded records of one frame. A larger record gets a frame of its own."""
_LENGTH = Struct(">I")
_SEALED = Struct(">QQQ")
_POSITION = Fields(LogPosition, (("index", EPOCH), ("term", EPOCH), ("offset", EPOCH)))
_HEADER = tuple_of(version=EPOCH, position=_POSITION, frames=Int(1), seal=Id(32))


def encode_snapshot(image: MetadataImage) -> bytes:
    """The image as bytes; equal images give equal bytes."""
    return b"".join(snapshot_parts(image, image.position))


def snapshot_parts(image: MetadataImage, position: LogPosition) -> Iterator[bytes]:
    """Encode a snapshot of the metadata, and yield it in chunks. Each step encodes at most one
    frame of records, so the caller can do other work in between.

    `position` is stored as the snapshot's position in the log, and may be later than the image's
    own. The first chunks are empty, because the header can only be written once all frames are
    encoded.
    """
    frames = []
    for frame in _frames(image):
        frames.append(frame)
        yield b""
    packed = _POSITION.pack(position)
    header = cbor2.dumps([VERSION, packed, len(frames), _seal(position, _digest(frames))])
    yield MAGIC
    for frame in (header, *frames):
        yield _LENGTH.pack(len(frame)) + frame


def state_hash(image: MetadataImage) -> bytes:
    """Return a SHA-256 hash of the metadata. Equal metadata has an equal hash, whichever entries
    led to it and whatever its position in the log."""
    return _digest(_frames(image))


def decode_snapshot(data: bytes) -> MetadataImage:
    """Decode a snapshot. Raises RecordError if it is incomplete or damaged, and ImageError if its
    records contradict each other."""
    if data[: len(MAGIC)] != MAGIC:
        raise RecordError("not a metadata snapshot: it does not start with QRMI")
    frames = list(_split(data))
    position, count, seal = _header(frames[0] if frames else b"")
    body = frames[1:]
    if len(body) != count:
        raise RecordError(f"snapshot has {len(body)} frames, its header says {count}")
    if _seal(position, _digest(body)) != seal:
        raise RecordError("snapshot's hash does not match: its bytes are damaged")
    records = (record for frame in body for record in decode_entry(frame))
    image, _ = apply_records(EMPTY_IMAGE, records, position)
    return image


def snapshot_records(image: MetadataImage) -> Iterator[r.Record]:
    """Yield the records that rebuild the metadata from nothing, in a deterministic order.

    Brokers are sorted by epoch and partitions by Raft group id, because applying the records
    requires that both only rise.
    """
    if image.cluster is not None:
        yield r.ClusterCreated(image.cluster.cluster_id, image.cluster.feature_level)
    for broker in sorted(image.brokers.values(), key=lambda broker: broker.epoch):
        yield broker.registration
        if not broker.fenced:
            yield r.BrokerUnfenced(broker.node, broker.epoch)
    yield from _member_records(image)
    for topic_id in sorted(image.topics):
        yield r.TopicCreated(topic_id, image.topics[topic_id].name)
        if (created_ms := image.topics[topic_id].created_ms) >= 0:
            yield r.TopicDated(topic_id, created_ms)
    yield from _partition_records(image)
    for resource in sorted(image.configs):
        for key, value in sorted(image.configs[resource].items()):
            yield r.ConfigSet(resource.type, resource.name, key, value)
    for topic_id, name in sorted(image.remote_topics.items()):
        yield r.RemoteTopicSet(topic_id, name, True)
    yield from filter(None, [image.owner_token])
    yield from [r.WishSet(*key, nodes) for key, nodes in sorted(image.wishes.items())]
    for group in sorted(image.queues):
        yield r.QueueSet(group, image.queues[group])
    yield from _security_records(image)
    yield r.CountersSet(image.next_group_id, image.next_producer_id, image.next_broker_epoch)


def _frames(image: MetadataImage) -> Iterator[bytes]:
    return encode_entries(snapshot_records(image), RECORDS_PER_FRAME, FRAME_BYTES)


def _partition_records(image: MetadataImage) -> Iterator[r.Record]:
    for group in sorted(image.groups):
        ref = image.groups[group]
        partition = image.topics[ref.topic_id].partitions[ref.partition]
        yield r.PartitionAssigned(
            ref.topic_id, ref.partition, group, partition.replicas, partition.assignment_epoch
        )
        if partition.former or partition.settled_term:
            yield r.PartitionHistory(
                ref.topic_id,
                ref.partition,
                partition.assignment_epoch,
                partition.former,
                partition.settled_term,
            )
        if partition.first_term:
            yield r.PartitionRecreated(ref.topic_id, ref.partition, partition.first_term)


def _member_records(image: MetadataImage) -> Iterator[r.Record]:
    if image.stop_reservation.number:
        yield image.stop_reservation
    if image.voters:
        yield r.VotersSet(image.voters)
    if image.store_founders is not None:
        yield r.StoreFoundersSet(image.store_founders)


def _security_records(image: MetadataImage) -> Iterator[r.Record]:
    for acl in sorted(image.acls):
        yield r.AclSet(acl, True)
    for (user, mechanism), credential in sorted(image.credentials.items()):
        yield r.ScramCredentialSet(user, mechanism, credential)
    for (entity, key), value in sorted(image.quotas.items(), key=_quota_order):
        yield r.QuotaSet(entity, key, value)


def _quota_order(quota: tuple[tuple[r.QuotaEntity, str], str]) -> list[tuple[bool, str]]:
    (entity, key), _ = quota
    return [(name is None, name or "") for name in (*entity, key)]


def _digest(frames: Iterator[bytes] | list[bytes]) -> bytes:
    digest = sha256()
    for frame in frames:
        digest.update(_LENGTH.pack(len(frame)))
        digest.update(frame)
    return digest.digest()


def _seal(position: LogPosition, digest: bytes) -> bytes:
    return sha256(_SEALED.pack(*position) + digest).digest()


def _split(data: bytes) -> Iterator[bytes]:
    at = len(MAGIC)
    while at < len(data):
        try:
            (length,) = _LENGTH.unpack_from(data, at)
        except error as short:
            raise RecordError(f"snapshot ends inside a frame's length, at byte {at}") from short
        at += _LENGTH.size
        if length > len(data) - at:
            raise RecordError(f"snapshot ends inside a frame of {length} bytes, at byte {at}")
        yield data[at : at + length]
        at += length


def _header(frame: bytes) -> tuple[LogPosition, int, bytes]:
    raw = decode_frame(frame, HEADER_BYTES_MAX)
    if type(raw) is list and raw and type(raw[0]) is int and raw[0] != VERSION:
        raise UnknownRecord(f"snapshot version {raw[0]} is not known, this release has {VERSION}")
    try:
        _, position, count, seal = _HEADER.unpack(raw)
    except SchemaError as error:
        raise RecordError(f"snapshot's header: {error}") from None
    require_canonical(raw, frame)
    return position, count, seal
