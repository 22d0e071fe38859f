"""Reads the cluster's metadata from the data directory of a stopped broker."""

from random import Random

from metadata.cluster.codec import decode_entry
from metadata.cluster.image import EMPTY_IMAGE, MetadataImage, apply_records
from metadata.cluster.image.snapshot import decode_snapshot
from partitions.broker.recover.copies import opened
from raftlog.disk.overlay import OverlayFileSystem
from raftlog.disk.properties import read_properties
from raftlog.disk.segment_log import SegmentLog
from raftlog.seams import FileSystem
from raftlog.types import METADATA_GROUP, EntryKind, LogPosition
from raftlog.wal.wal import WAL_SEGMENT_BYTES

_READ_BYTES = 1024 * 1024


def image_of(fs: FileSystem) -> MetadataImage:
    """Return the metadata at the end of a stopped broker's log, committed or not. The disk is not
    changed."""
    overlay = OverlayFileSystem(fs)
    found = opened(overlay, read_properties(fs), WAL_SEGMENT_BYTES, [METADATA_GROUP], Random(0))
    try:
        log = found.logs.get(METADATA_GROUP)
        return _replayed(log) if isinstance(log, SegmentLog) else EMPTY_IMAGE
    finally:
        found.close(clean=False)


def _replayed(log: SegmentLog) -> MetadataImage:
    index = log.snapshot().position.index
    image = decode_snapshot(log.snapshot_bytes()) if index else EMPTY_IMAGE
    while index < log.last().index:
        for entry in log.read(index + 1, log.last().index + 1, _READ_BYTES):
            index = entry.index
            if entry.kind is EntryKind.DATA:
                position = LogPosition(index, entry.term, entry.end)
                image, _ = apply_records(image, decode_entry(entry.payload), position)
    return image
