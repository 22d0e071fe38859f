"""Defines the keys and the contents of a backup's objects, as docs/reference/backup-format.md
describes them."""

import re
import zlib
from collections.abc import Iterator
from hashlib import sha256
from typing import Final, NamedTuple

import msgspec
from crc32c import crc32c
from msgspec import Struct
from msgspec.structs import replace

from partitions.clients.copy.model import (
    BackupDamaged,
    ClusterDescription,
    CommitMarker,
    CopyChunk,
    CopyFault,
    CopyRefused,
    OffsetSpan,
    SourcePartition,
    SourceTopic,
    TransactionPart,
)
from partitions.object_stores.seam import ObjectInfo

VERSION: Final = 2
SOURCES: Final = "sources"
POINTS: Final = "points"
RECORDS: Final = "records"
FILES: Final = "files"
CYCLES: Final = "rounds"  # the stored spelling
DECISIONS: Final = "decisions"
POINT_LEVELS: Final = 3
"""The object key of a recovery point has this many levels of folders below `nested(POINTS)`. They
are named after groups of digits of the backup cycle's number."""
VERSION_DATA: Final = bytes.fromhex(
    "1f8b0800000000000203ab562a4b2d2acecccf53b232aa0500f0c91d5a0d000000"
)
VERSION_KEY: Final = f"{POINTS}/{'9' * 15}_{crc32c(VERSION_DATA):08x}.json.gz"
"""The key of an object that contains {"version":2} in gzip. A release that only knows version 1 of
the format takes it for the newest recovery point, and refuses the backup."""
POINT_BYTES_MAX: Final = 256 * 1024 * 1024
_OWN_VERSION: Final = b'{"version":%d,' % VERSION
"""The beginning of the JSON that this release writes. It saves parsing a large text twice."""
_TOPIC_ID: Final = re.compile("[0-9a-f]{32}")
_DENIED_IN_VERSION_1: Final = ("the key-value store", "this user may not read the group")
_GZIP: Final = 31
"""zlib's `wbits` for the gzip format."""
_POINT: Final = re.compile(
    rf"{POINTS}/(?:v2/[\d/]{{13}}\d{{12}}_)?\d{{15}}_[0-9a-f]{{8}}\.json\.gz"
)
_SEGMENT: Final = re.compile(
    rf"{RECORDS}/([0-9a-f]{{32}})/(\d+)_(\d+)/(?:v2/[\d/]{{20}})?"
    r"(\d{20})_(\d{20})_(-?\d+)_(-?\d+)_(-?\d+)_([0-9a-f]{8})\.(log|json\.gz)"
)
_FILE: Final = re.compile(rf"{FILES}/(?:\d{{15}}|v2/[\d/]{{13}}\d{{12}})_[a-z]+_[0-9a-f]{{8}}")
_DECISION: Final = re.compile(rf"{DECISIONS}/\d{{12}}_[0-9a-f]{{8}}\.json\.gz")
_MARKER: Final = re.compile(rf"{CYCLES}/\d{{12}}(?:_\d+|(_\d{{15}}_[0-9a-f]{{8}}\.json\.gz))?")


class PartitionCopy(Struct, frozen=True, array_like=True):
    """A recovery point's entry for one partition: which of the backup's copies of the partition
    holds its records, and what is needed to continue that copy. The fields mean the same as in
    `CopyPosition`."""

    generation: int
    first: int
    epoch: int
    since_ms: int
    last_batch: tuple[int, int] | None = None


class BackupFile(Struct, frozen=True, omit_defaults=True):
    """Refers to a stored object that holds the SCRAM users or a snapshot of the key-value store."""

    key: str
    size: int
    is_encrypted: bool
    is_protected: bool | None = None
    """Whether the key-value store had authentication enabled, which a snapshot without its users
    does not show. It is None for the users, and in the points of earlier releases."""


class Deleted(Struct, frozen=True):
    """A topic that earlier recovery points contain, and that has since been deleted or left out."""

    id: str
    name: str
    last_point: str
    """The key of the last recovery point that contains the topic."""
    is_left_out: bool = False
    """The source still had the topic, but the backup's options no longer selected it."""
    is_kept: bool = False
    """Whether prunes must keep the topic's last recovery point. That is so if the source still has
    the topic, and the backup only omits it because no `--topic` pattern matches, rather than
    because of `--exclude`."""


class Setback(Struct, frozen=True):
    """Records that partitions of a topic were emptied or truncated in the source, so that a restore
    can warn about it. `offsets` is the number of offsets lost, and `last_point` the key of the last
    recovery point from before the loss."""

    topic_id: str
    last_point: str
    offsets: int
    is_truncation: bool


class Audited(Struct, frozen=True, array_like=True):
    """A cursor for the check that no stored segment has gone missing, of which each backup cycle
    does a small part.

    The segments in `folder` are known to exist up to the object `key` and the record offset
    `offset`. An empty key means that the whole folder was checked.
    """

    folder: str = ""
    key: str = ""
    offset: int = 0


class PartitionCut(Struct, frozen=True, array_like=True):
    """Says which transactions had committed in one partition. The first fields are its ends in
    `cluster.commit_bounds.EndPasses`."""

    stable: int
    due: int
    whole: int
    markers: dict[int, CommitMarker] = {}
    """The markers beyond the point's end that commit records before it, by producer id."""
    is_searched: bool = True
    """Whether it is known if committed records lie between the end and the high watermark."""
    is_read: bool = True
    """Whether the partition has answered in all passes. If not, the ends are an earlier one."""


class CommitCut(Struct, frozen=True):
    """Says which transactions had committed when a recovery point was taken."""

    partitions: dict[str, PartitionCut]
    """By `name_of`. A partition is left out if all its passes have the point's end."""
    log: dict[int, PartitionCut]
    """The partitions of `__consumer_offsets`. There are none if it was not read."""
    began_ms: int
    """When the backup began to read the groups' offsets."""
    has_markers: bool
    """Whether this cycle or an earlier one has copied a transaction."""
    is_busy: bool
    """Whether a transaction may have committed since `began_ms`."""
    is_log_continued: bool = False
    """Whether `__consumer_offsets` was only read from about the previous point on."""
    may_lack_first_offsets: bool = False
    """Whether a point without `log` and without offsets may have missed a group's first commit."""


class SegmentParts(Struct, frozen=True):
    """The content of the object beside a segment that has transactions."""

    version: int
    parts: list[TransactionPart]


class RecoveryPoint(Struct, frozen=True, kw_only=True):
    """Describes the whole source cluster at one time, and says which segments hold its records."""

    version: int
    description: ClusterDescription = msgspec.field(name="survey")
    """The source cluster without its users. Each partition's offset range is the one that the
    backup holds."""
    copies: dict[str, list[PartitionCopy | None]]
    """Maps a topic id to a list with an entry for each partition, which says where the backup has
    that partition's records. The entry is None if it has no copy of the partition."""
    files: dict[str, BackupFile] = {}
    """References to the stored objects with the SCRAM credentials (`users`) and the key-value
    store's snapshot (`store`), if the backup includes them."""
    lacks_store: bool = False
    """Whether the backup has left the key-value store out, or could not read it."""
    deleted: list[Deleted] = []
    faults: list[CopyFault] = []
    setbacks: list[Setback] = []
    audited: Audited = Audited()
    has_transactions: bool | None = None
    """Whether the source may have had transactions. It is None in points before 0.14.0."""
    cut: CommitCut | None = None

    def partitions(
        self,
    ) -> Iterator[tuple[SourceTopic, SourcePartition, PartitionCopy, OffsetSpan]]:
        """Yield four things for each partition in this recovery point: its topic, its id, where the
        backup stores its records, and their offset range."""
        for topic in self.description.topics:
            pairs = zip(topic.partitions, self.copies[topic.id], strict=True)
            for number, (span, copy) in enumerate(pairs):
                if span and copy:
                    yield topic, SourcePartition(topic.id, number), copy, span


class _Versioned(Struct):
    version: int = VERSION


class BackupSegment(NamedTuple):
    """Describes an object that holds the record batches of one offset range. All but its size and
    modification time is parsed from its key."""

    start: int
    end: int
    epoch: int = -1
    oldest_ms: int = -1
    latest_ms: int = -1
    key: str = ""
    """The object's key. It is empty for a gap, which stands for offsets that no object has."""
    size: int = 0
    modified_ms: int = 0
    is_extra: bool = False
    """Whether the source had already deleted these offsets at the time to restore, so that only
    `--all-records` restores them. The stored object may then extend beyond `end`, and missing
    offsets do not count as damage."""
    has_parts: bool = False
    """Whether the object with `parts_key` exists."""


class Owner(NamedTuple):
    """What a stored segment's key says about it: its partition, its generation (which of the
    backup's copies of that partition it is part of), and its end offset."""

    topic_partition: SourcePartition
    generation: int
    end: int


def checksum(data: bytes) -> str:
    """Return the CRC-32C of the data as eight hex digits, the form that object keys contain."""
    return f"{crc32c(data):08x}"


def is_intact(key: str, data: bytes) -> bool:
    """Return whether the data matches the checksum in its object key."""
    return key.rpartition("_")[2][:8] == checksum(data)


def source_key(cluster_id: str) -> str:
    """Return the key of the object which records that the backup belongs to this cluster, so that
    no other cluster is backed up to the same URL."""
    return f"{SOURCES}/{sha256(cluster_id.encode()).hexdigest()[:32]}"


def nested(folder: str) -> str:
    """Return the subfolder of `folder` in which version 2 of the backup format stores its objects.

    Object keys in it sort after those that version 1 wrote directly into `folder`. They are spread
    over further subfolders, so that the last ones can be found without listing all.
    """
    return f"{folder}/v2"


def cycle_prefix(folder: str, number: int) -> str:
    """Return the prefix of the object keys that the backup cycle with this number writes below
    `folder`. The cycle's digits are split into subfolders, to keep listings short."""
    digits = f"{number:012}"
    return f"{nested(folder)}/{digits[:6]}/{digits[6:8]}/{digits[8:10]}/{digits}"


def number_of(key: str) -> int:
    """Return the 12-digit sequence number at the start of an object's name, such as the number of
    the backup cycle that wrote a recovery point. Keys of backup format version 1 have none, and
    give 0."""
    digits = key.rpartition("/")[2].partition("_")[0]
    return int(digits) if len(digits) == 12 else 0


def announcement_key(number: int) -> str:
    """Return the key of the empty object that a backup process stores to announce that it has begun
    the backup cycle with this number."""
    return f"{CYCLES}/{number:012}"


def draft_key(point_key: str) -> str:
    """Return the key of a recovery point's draft. The draft is a duplicate that is stored before
    the point itself, so that a concurrent prune sees it and does not delete the objects that the
    point needs."""
    return f"{CYCLES}/{point_key.rpartition('/')[2]}"


def is_marker(key: str) -> bool:
    """Return whether the key names a *marker*, a temporary object of a backup cycle in progress.
    That is either the announcement that the cycle has begun, or the draft (advance duplicate) of
    its recovery point."""
    return _MARKER.fullmatch(key) is not None


def point_of_draft(key: str) -> str | None:
    """Given the key of a draft (the duplicate that is stored ahead of a recovery point), return the
    key of the recovery point itself. Any other key gives None."""
    found = _MARKER.fullmatch(key)
    return cycle_prefix(POINTS, number_of(key)) + found[1] if found and found[1] else None


def decision_key(number: int, data: bytes) -> str:
    """Return the object key for `data`, the encoded `Decisions` about what prunes may delete from a
    backup. `number` must be higher than that of every decision object which this one replaces."""
    return f"{DECISIONS}/{number:012}_{checksum(data)}.json.gz"


def is_decision(key: str) -> bool:
    """Return whether the key names one of the objects that record what prunes may delete from a
    backup, and which copies `--full` has replaced (`Decisions`)."""
    return _DECISION.fullmatch(key) is not None


def file_key(number: int, name: str, data: bytes) -> str:
    """Return the object key for a file of SCRAM users or a key-value store snapshot. It consists of
    the backup cycle's number, the file's name and the checksum of `data`."""
    return f"{cycle_prefix(FILES, number)}_{name}_{checksum(data)}"


def first_file_key(point_key: str) -> str:
    """Return the object key from which the files (SCRAM users and key-value store snapshots) of a
    recovery point's backup cycle begin. The files that this or any later cycle writes sort at or
    after it."""
    number = number_of(point_key)
    return cycle_prefix(FILES, number) if number else f"{FILES}/{time_of(point_key):015}"


def is_file(key: str) -> bool:
    """Return whether the key names a `BackupFile`: the users, or a snapshot of the key-value
    store."""
    return _FILE.fullmatch(key) is not None


def name_of(topic_partition: SourcePartition) -> str:
    """Return "TOPIC_ID/PARTITION", which names a partition in object keys and in `Decisions`."""
    return f"{topic_partition.topic_id}/{topic_partition.partition}"


def folder_of(topic_partition: SourcePartition, generation: int) -> str:
    """Return the backup's folder for the segments of one copy of a partition. `generation` tells
    the copies apart: it rises whenever the partition is copied again from its start."""
    return f"{RECORDS}/{name_of(topic_partition)}_{generation}"


def segment_prefix(folder: str, start: int) -> str:
    """Return the common key prefix of the segments in `folder` that begin at offset `start`."""
    digits = f"{start:020}"
    return f"{nested(folder)}/{digits[:11]}/{digits[11:14]}/{digits[14:17]}/{digits}"


def segment_key(folder: str, chunk: CopyChunk) -> str:
    """Return the object key under which a chunk (the batches of one offset range) is stored as a
    segment in `folder`. Segment keys sort by their first offset."""
    oldest_ms, latest_ms = chunk.times
    about = f"{chunk.epoch}_{oldest_ms}_{latest_ms}_{checksum(chunk.batches)}"
    return f"{segment_prefix(folder, chunk.start)}_{chunk.end:020}_{about}.log"


def parts_key(key: str) -> str:
    """Return the key of the `SegmentParts` beside the segment `key`. It sorts just before that."""
    return key.removesuffix(".log") + ".json.gz"


def segment_of(listed: ObjectInfo) -> BackupSegment | None:
    """Parse a listed object's key into a segment, or return None if it is not a segment's key."""
    found = _SEGMENT.fullmatch(listed.key)
    if found is None or found[10] != "log":
        return None
    start, end, epoch, oldest_ms, latest_ms = map(int, found.groups()[3:8])
    return BackupSegment(start, end, epoch, oldest_ms, latest_ms, *listed)


def owner_of(key: str) -> Owner | None:
    """Parse the partition, generation and end offset from the key of a segment or of its parts. Any
    other key gives None."""
    if (found := _SEGMENT.fullmatch(key)) is None:
        return None
    return Owner(SourcePartition(found[1], int(found[2])), int(found[3]), int(found[5]))


def span_of(key: str) -> OffsetSpan | None:
    """Parse the offsets that a segment covers from its key. Any other key gives None."""
    found = _SEGMENT.fullmatch(key)
    return OffsetSpan(int(found[4]), int(found[5])) if found else None


def is_point(key: str) -> bool:
    """Return whether the key names a recovery point, in any version of the backup format."""
    return key != VERSION_KEY and _POINT.fullmatch(key) is not None


def time_of(key: str) -> int:
    """Return when the recovery point with this key was taken, by its writer's clock."""
    return int(key.rpartition("_")[0][-15:])


def encode(content: Struct) -> bytes:
    """Serialize to gzipped JSON. Raises CopyRefused if `decode` could not read the result back."""
    try:
        text = msgspec.json.encode(content)
        if len(text) > POINT_BYTES_MAX:
            raise ValueError(
                f"the backup's description has {len(text)} bytes, and the limit is "
                f"{POINT_BYTES_MAX}: divide the topics among several URLs with --topic"
            )
        msgspec.json.decode(text, type=type(content))
    except ValueError as error:
        raise CopyRefused(
            "the backup's description of the cluster is not saved, because it could not be read "
            f"back: {error}"
        ) from error
    return zlib.compress(text, wbits=_GZIP)


def decode[T](key: str, data: bytes, kind: type[T]) -> T:
    """Parse the gzipped JSON of the object `key`. Raises BackupDamaged, or CopyRefused if its
    format is too new."""
    try:
        text = zlib.decompressobj(_GZIP).decompress(data, POINT_BYTES_MAX)
        if not text.startswith(_OWN_VERSION):
            _check_version(key, text)
        return msgspec.json.decode(text, type=kind)
    except (zlib.error, ValueError, RecursionError) as error:
        raise BackupDamaged(f"the object {key} cannot be read: {error}") from error


def _check_version(key: str, text: bytes) -> None:
    version = msgspec.json.decode(text, type=_Versioned).version
    if version > VERSION:
        raise CopyRefused(
            f"{key} has version {version} of the format, and this release reads up to "
            f"{VERSION}: use a later release"
        )


def encode_point(number: int, point: RecoveryPoint) -> tuple[str, bytes]:
    """Serialize the recovery point of backup cycle `number`, and return its object key and its
    bytes. Raises CopyRefused if it could not be read back, or its time is out of range."""
    data = encode(point)
    key = (
        f"{cycle_prefix(POINTS, number)}_{point.description.taken_ms:015}_{checksum(data)}.json.gz"
    )
    if not is_point(key):
        raise CopyRefused("this machine's clock is out of range for a recovery point: correct it")
    return key, data


def decode_point(key: str, data: bytes) -> RecoveryPoint:
    """Parse and validate a recovery point or its draft. Raises BackupDamaged, or CopyRefused if its
    format is too new."""
    point = decode(key, data, RecoveryPoint)
    for topic in point.description.topics:
        has = [each is not None for each in point.copies.get(topic.id, ())]
        is_id = _TOPIC_ID.fullmatch(topic.id)
        if not is_id or has != [each is not None for each in topic.partitions]:
            raise BackupDamaged(f"the recovery point {key} contradicts itself about {topic.name}")
    if point.version == 1:
        denied = [
            each for each in point.description.omitted if each.startswith(_DENIED_IN_VERSION_1)
        ]
        return replace(point, description=replace(point.description, denied=denied))
    return point
