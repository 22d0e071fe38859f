"""Decides whether a broker may run with an unprotected peer port, without `unsafe.open.peers`.

Releases of feature level 1 had neither `peer.secret` nor TLS. Their clusters keep starting with the
settings that they have, until they get one of the two or a higher level.
"""

from __future__ import annotations

from random import Random

from metadata.cluster.codec import decode_entry
from metadata.cluster.image import EMPTY_IMAGE, MetadataImage, apply_records
from metadata.cluster.image.snapshot import decode_snapshot
from partitions.recover.copies import WAL_DIRECTORY, opened
from raftlog.disk.fs import OsFileSystem
from raftlog.disk.overlay import OverlayFileSystem
from raftlog.disk.properties import read_properties
from raftlog.disk.segment_log import SegmentLog
from raftlog.errors import RaftError
from raftlog.seams import FileSystem
from raftlog.types import METADATA_GROUP, EntryKind, LogPosition
from raftlog.wal.wal import WAL_SEGMENT_BYTES

PROTECTED = "peers.protected"
"""An empty file in every data directory whose broker has run with `peer.secret` or TLS."""
_READ_BYTES = 1024 * 1024


def remember_protection(fs: FileSystem) -> None:
    """Record that the broker runs with `peer.secret` or TLS, so that losing that setting later does
    not open its peer port."""
    if not fs.exists(PROTECTED):
        fs.open(PROTECTED, create=True).close()
        fs.sync_directory("")


def may_stay_open(directory: str) -> bool:
    """Return whether the broker may keep an unprotected peer port: its directory is readable, its
    cluster is at feature level 1, and the port was never protected."""
    try:
        fs = OsFileSystem(directory)
        if fs.exists(PROTECTED) or not fs.exists(WAL_DIRECTORY):
            return False
        return image_of(fs).feature_level == 1
    except (RaftError, OSError):
        return False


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
