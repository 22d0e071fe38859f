"""Creates a group with an initial state, before the data directory is first used."""

from random import Random

from raftlog.disk.segment_log import SegmentLog
from raftlog.seams import FileSystem
from raftlog.types import Configuration, HardState, LogPosition, SnapshotMeta
from raftlog.wal.wal import Wal

TERM = 1


def bootstrap_with(
    fs: FileSystem,
    group: int,
    members: Configuration,
    snapshot: bytes,
    *,
    part_bytes: int,
    random: Random,
) -> None:
    """Durably create `group` from a snapshot, as if `members` had committed it.

    The directory must not have a write-ahead log yet. Do this on one node only: the others are
    added to the group later, and get the snapshot from that node.
    """
    meta = SnapshotMeta(LogPosition(1, TERM, 0), members)
    SegmentLog.create(fs, f"group-{group}", meta, snapshot).close()
    fs.sync_directory("")
    # The snapshot is durable by now, as it must be before the WAL's reset record relies on it.
    wal, _ = Wal.open(fs, "wal", part_bytes=part_bytes, random=random)
    wal.stage_create(group, b"")
    wal.stage_hard_state(group, HardState(TERM, None))
    wal.stage_reset(group, meta)
    wal.close()
