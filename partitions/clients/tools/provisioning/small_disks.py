"""Fits the brokers of `quorate dev` and of the pytest fixture to a small disk.

A server's settings keep 256 MiB free, and preallocate two segments of the write-ahead log. In a
container's /tmp, brokers with those would start, and then refuse every write.
"""

from collections.abc import Mapping
from pathlib import Path
from shutil import disk_usage
from typing import Final, NamedTuple

from partitions.clients.tools.errors import PreconditionFailed
from partitions.clients.tools.words import noun_for

MIB: Final = 1024 * 1024
SEGMENT: Final = "wal.part.bytes"
RESERVE: Final = "log.dirs.free.bytes.min"
AMPLE_BYTES: Final = 1024 * MIB
"""A disk that has this much free beside the write-ahead logs needs no other settings."""
RESERVE_BYTES_MIN: Final = 16 * MIB
DATA_BYTES_MIN: Final = 8 * MIB
"""The least space that each broker needs for its metadata, its internal topics and some records."""
_PREALLOCATED_SEGMENTS: Final = 2
_PARTS_OF_THE_DISK: Final = 8
"""The preallocated segments take at most one such part of a small disk, and the reserve another."""


class DiskFit(NamedTuple):
    """How some brokers fit the disk that they share."""

    settings: dict[str, int]
    """The broker settings that the disk calls for; none if it is large enough."""
    shortage: PreconditionFailed | None = None
    """Says that the disk is too small even with these settings."""


def fit(directory: Path, brokers: int, segment_bytes: int, of_test: Mapping[str, str]) -> DiskFit:
    """Measure the disk of `directory`, for brokers whose usual WAL segment has `segment_bytes`.

    `of_test` has the settings that a test has given, which take precedence. A reserve among them
    causes no shortage, because a test may want a disk that counts as full.
    """
    free = disk_usage(directory).free
    segments = brokers * _PREALLOCATED_SEGMENTS
    given = of_test.get(SEGMENT, "").strip()
    if given.isdecimal():
        segment_bytes = int(given)
    if free >= segments * segment_bytes + AMPLE_BYTES:
        return DiskFit({})
    part = free // _PARTS_OF_THE_DISK
    while not given and segment_bytes > MIB and segments * segment_bytes > part:
        segment_bytes //= 2
    reserve = max(RESERVE_BYTES_MIN, part // MIB * MIB, 2 * segment_bytes)
    settings = {SEGMENT: segment_bytes, RESERVE: reserve}
    needed = segments * segment_bytes + reserve + brokers * DATA_BYTES_MIN
    if free >= needed:
        return DiskFit(settings)
    shortage = PreconditionFailed(
        f"too little disk space for {brokers} {noun_for(brokers, 'broker')}: {directory} has "
        f"{free // MIB} MiB free, and at least {-(-needed // MIB)} MiB are needed",
        "free some space, or choose another disk with TMPDIR or the --data-dir of `quorate dev`",
    )
    return DiskFit(settings, shortage)
