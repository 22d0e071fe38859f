"""Determine how much of each Raft group's files had been synced to disk, so that `quorate log dump`
can tell corruption from harmless torn writes.

This runs the crash recovery of the write-ahead log in memory, without changing any file.
"""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from random import Random
from typing import NamedTuple

from cli.offline.dump.lines import DumpLine
from cli.offline.dump.readonly import ReadOnlyFileSystem
from metadata.cluster.quorum.groups import STATE_DIRECTORIES
from partitions.broker.replicas.creation import Creation
from partitions.broker.storage.snapshot_manifest import MANIFEST_NAME, decode_manifest
from partitions.broker.storage.syncing import decode_detail
from raftlog.disk.overlay import OverlayFileSystem
from raftlog.disk.properties import FILE_NAME
from raftlog.errors import CorruptLog, DiskFailed
from raftlog.types import LogPosition
from raftlog.wal.wal import WAL_SEGMENT_BYTES, Recovered, RecoveredGroup, Wal

WAL = "wal"
EVERYTHING = 2**63


class RecoveredState:
    """How much of each group's files was synced, and so must be valid, by the write-ahead log.

    `known` is False if the write-ahead log cannot be read. Then all bytes count as synced, because
    reporting a torn write as corruption is better than missing real corruption.
    """

    def __init__(self, groups: dict[int, RecoveredGroup] | None, damage: str | None) -> None:
        self.groups = groups or {}
        self.known = groups is not None
        self.damage = damage
        """Why a broker would refuse to start with this write-ahead log, or None."""
        self.lost: dict[int, str] = {}
        """An error message for each Raft group that has lost data.

        Records of the write-ahead log may only point to a batch in a segment file. A group is
        listed if such a batch is missing.
        """

    def index(self, group: int) -> int:
        """Return the Raft index up to which a group's entries had been synced to the group's own
        log files, outside the shared write-ahead log.

        An invalid entry up to this index is corruption, and not a torn write.
        """
        if not self.known:
            return EVERYTHING
        found = self.groups.get(group)
        return found.trusted if found is not None and not found.offline else 0

    def sizes(self, group: int, base: int) -> tuple[int, int]:
        """Return how many bytes had been synced to disk, and so must be valid, in two files: the
        segment with the base offset `base`, and its `.raft` file of Raft metadata.

        The value `EVERYTHING` means the whole file.
        """
        if not self.known:
            return EVERYTHING, EVERYTHING
        found = self.groups.get(group)
        if found is None or found.offline or found.checkpoint is None:
            return 0, 0
        try:
            detail = decode_detail(found.checkpoint.detail)
        except CorruptLog:
            return 0, 0
        # The checkpoint names the segment that was active, and its synced sizes. Earlier segments
        # were synced completely, and later ones not at all.
        if base != detail.base:
            return (EVERYTHING, EVERYTHING) if base < detail.base else (0, 0)
        # If the log was truncated below the checkpoint, the segment may rightly be shorter now.
        cut = found.trusted < found.checkpoint.position.index
        return (0 if cut else detail.size), detail.side_size

    def lines(self) -> Iterator[DumpLine]:
        """Yield the write-ahead log's damage, if any, and a line with each Raft group's state."""
        if self.damage is not None:
            yield DumpLine(WAL, None, "verdict", {}, self.damage)
        for group, found in sorted(self.groups.items()):
            vote = found.hard_state.vote
            facts = {
                "group": group,
                "name": name_of(group, found.creation),
                "term": found.hard_state.term,
                "vote": None if vote is None else vote.node,
                "checkpoint": found.checkpoint and found.checkpoint.position.index,
                "trusted": found.trusted,
                "last": found.last_index,
            }
            damage = f"out of service: {found.offline}" if found.offline else self.lost.get(group)
            yield DumpLine(WAL, None, "group", facts, damage)


def name_of(group: int, creation: bytes) -> str:
    """Return a Raft group's readable name, such as `topic:partition`, or "?" if it is unknown."""
    if group in STATE_DIRECTORIES:
        return STATE_DIRECTORIES[group]
    try:
        found = Creation.decode(creation)
    except CorruptLog:
        return "?"
    return f"{found.topic}:{found.partition}"


class Root(NamedTuple):
    """The data directory being dumped, with how much of its files had been synced (`trust`)."""

    path: Path
    fs: ReadOnlyFileSystem
    trust: RecoveredState


def root_of(path: Path) -> Root | None:
    """Return the data directory that is or contains `path`, or None if there is none."""
    path = path.resolve()
    for above in (path, *path.parents):
        if (above / FILE_NAME).exists() or (above / f"{WAL}.used").exists():
            fs = ReadOnlyFileSystem(above)
            return Root(above, fs, examine(fs))
    return None


def examine(fs: ReadOnlyFileSystem) -> RecoveredState:
    """Run the crash recovery of a broker's write-ahead log, keeping all changes in memory, and
    return how much of each Raft group's files must be valid."""
    try:
        wal, recovered = Wal.open(
            OverlayFileSystem(fs), WAL, part_bytes=WAL_SEGMENT_BYTES, random=Random(0)
        )
    except (CorruptLog, DiskFailed, OSError) as error:
        return RecoveredState(None, f"a broker refuses to start with it: {error}")
    state = RecoveredState(recovered.groups, None)
    for group in sorted(recovered.incomplete & recovered.groups.keys()):
        try:
            _check_references(fs, recovered, group)
        except (CorruptLog, OSError) as error:
            state.lost[group] = str(error)
    wal.close(clean=False)
    return state


def _check_references(fs: ReadOnlyFileSystem, recovered: Recovered, group: int) -> None:
    """Raise CorruptLog if a record of the write-ahead log points to a batch that is missing from
    the partition's segment files.

    Entries that the partition's snapshot already covers are not checked.
    """
    known = recovered.groups[group]
    if known.offline:
        return
    begin = LogPosition(known.trusted, 0, 0)
    path = f"{Creation.decode(known.creation).path(group)}/{MANIFEST_NAME}"
    if fs.exists(path):
        with closing(fs.open(path)) as file:
            begin = max(begin, decode_manifest(file.pread(file.size(), 0), path).meta.position)
    recovered.replay({group: begin}, lambda group, entries: None)
