"""The keys and the contents of a backup's objects. docs/reference/backup-format.md has them too."""

from __future__ import annotations

import re
import zlib
from hashlib import sha256
from typing import Final, NamedTuple

import msgspec
from crc32c import crc32c
from msgspec import Struct

from partitions.copy.model import Chunk, Damaged, Fault, Place, Refused, Survey
from partitions.object_stores.seam import ObjectInfo

VERSION: Final = 1
SOURCES: Final = "sources"
POINTS: Final = "points"
RECORDS: Final = "records"
FILES: Final = "files"
POINT_BYTES_MAX: Final = 256 * 1024 * 1024
_GZIP: Final = 31
"""As zlib's `wbits`."""
_POINT: Final = re.compile(rf"{POINTS}/(\d{{15}})_([0-9a-f]{{8}})\.json\.gz")
_SEGMENT: Final = re.compile(
    rf"{RECORDS}/([0-9a-f]{{32}})/(\d+)_(\d+)/"
    r"(\d{20})_(\d{20})_(-?\d+)_(-?\d+)_(-?\d+)_([0-9a-f]{8})\.log"
)
_FILE: Final = re.compile(rf"{FILES}/\d{{15}}_[a-z]+_([0-9a-f]{{8}})")


class Copy(Struct, frozen=True, array_like=True):
    """Which copy of a partition a recovery point has. See `Position` for the fields."""

    generation: int
    first: int
    epoch: int
    since_ms: int


class File(Struct, frozen=True):
    """An object beside the records."""

    key: str
    size: int
    is_encrypted: bool


class Deleted(Struct, frozen=True):
    """A topic that the source has no more."""

    id: str
    name: str
    last_point: str
    """The key of the last recovery point with it."""


class Point(Struct, frozen=True, kw_only=True):
    """A recovery point: the whole source at one time."""

    version: int
    survey: Survey
    """Without users. A partition's offsets are those that the backup has."""
    copies: dict[str, list[Copy | None]]
    """By topic id and partition."""
    files: dict[str, File] = {}
    """`users` and `store`, if the backup has them."""
    deleted: list[Deleted] = []
    faults: list[Fault] = []


class _Versioned(Struct):
    version: int


class Segment(NamedTuple):
    """An object with the batches of one chunk. All but its size and age is in its key."""

    start: int
    end: int
    epoch: int
    oldest_ms: int
    latest_ms: int
    key: str
    size: int
    modified_ms: int


def checksum(data: bytes) -> str:
    """As the keys have it."""
    return f"{crc32c(data):08x}"


def is_intact(key: str, data: bytes) -> bool:
    """Is this the content that was written under the key?"""
    return key.rpartition("_")[2][:8] == checksum(data)


def source_key(cluster_id: str) -> str:
    """Of the object that says whose backup this is."""
    return f"{SOURCES}/{sha256(cluster_id.encode()).hexdigest()[:32]}"


def file_key(taken_ms: int, name: str, data: bytes) -> str:
    """Of a `File`."""
    return f"{FILES}/{taken_ms:015}_{name}_{checksum(data)}"


def is_file(key: str) -> bool:
    """Is it the key of a `File`?"""
    return _FILE.fullmatch(key) is not None


def folder_of(place: Place, generation: int) -> str:
    """Where the segments of one copy of a partition are."""
    return f"{RECORDS}/{place.topic_id}/{place.partition}_{generation}"


def segment_key(folder: str, chunk: Chunk) -> str:
    """Keys are in the order of their first offsets."""
    oldest_ms, latest_ms = chunk.times
    about = f"{chunk.epoch}_{oldest_ms}_{latest_ms}_{checksum(chunk.batches)}"
    return f"{folder}/{chunk.start:020}_{chunk.end:020}_{about}.log"


def segment_of(listed: ObjectInfo) -> Segment | None:
    """None for an object of somebody else."""
    found = _SEGMENT.fullmatch(listed.key)
    if found is None:
        return None
    start, end, epoch, oldest_ms, latest_ms = map(int, found.groups()[3:8])
    return Segment(start, end, epoch, oldest_ms, latest_ms, *listed)


def time_of(key: str) -> int | None:
    """When the recovery point with this key was taken; None if it is none."""
    found = _POINT.fullmatch(key)
    return None if found is None else int(found[1])


def encode_point(point: Point) -> tuple[str, bytes]:
    """Its key and its content."""
    data = zlib.compress(msgspec.json.encode(point), wbits=_GZIP)
    return f"{POINTS}/{point.survey.taken_ms:015}_{checksum(data)}.json.gz", data


def decode_point(key: str, data: bytes) -> Point:
    """Raises Damaged, and Refused for a later version of the format."""
    try:
        text = zlib.decompressobj(_GZIP).decompress(data, POINT_BYTES_MAX)
        version = msgspec.json.decode(text, type=_Versioned).version
        if version > VERSION:
            raise Refused(
                f"{key} has version {version} of the format, and this release reads up to "
                f"{VERSION}: use a later release"
            )
        point = msgspec.json.decode(text, type=Point)
    except (zlib.error, ValueError, RecursionError) as error:
        raise Damaged(f"the recovery point {key} cannot be read: {error}") from error
    for topic in point.survey.topics:
        has = [each is not None for each in point.copies.get(topic.id, ())]
        is_id = re.fullmatch("[0-9a-f]{32}", topic.id)
        if not is_id or has != [each is not None for each in topic.partitions]:
            raise Damaged(f"the recovery point {key} contradicts itself about {topic.name}")
    return point
