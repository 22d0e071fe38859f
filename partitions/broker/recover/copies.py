"""Inspects a stopped broker's data directory: one `LocalReplica` per Raft group."""

from collections.abc import Iterable, Mapping
from random import Random
from typing import NamedTuple

from metadata.cluster.image import MetadataImage
from metadata.cluster.machine import MetadataStateMachine
from metadata.cluster.quorum.groups import STATE_DIRECTORIES, directory_of, first_members
from partitions.broker.replicas.creation import Creation
from partitions.broker.replicas.reopening import PartitionReopener
from partitions.broker.storage import FileCache, PartitionLog
from partitions.broker.storage.files import OPEN_FILES_MAX, FileLimits
from partitions.broker.storage.scrub import verify
from partitions.protocol.log_config import LogConfig
from raftlog.core import members_of
from raftlog.core.membership import RaftMembership, voters_of
from raftlog.disk.forced_recovery import precedes_recovery
from raftlog.disk.overlay import OverlayFileSystem
from raftlog.disk.properties import Properties, read_properties
from raftlog.disk.segment_log import SegmentLog
from raftlog.engine.opening import MachineReopener, open_log
from raftlog.engine.returning import Reopener, bring_back, hold_back
from raftlog.errors import CorruptLog
from raftlog.seams import FileSystem
from raftlog.storage import GroupLog
from raftlog.types import (
    METADATA_GROUP,
    ZERO_POSITION,
    Configuration,
    Entry,
    EntryKind,
    HardState,
    LogPosition,
    ReplicaId,
)
from raftlog.wal.wal import WAL_SEGMENT_BYTES, RecoveredGroup, Wal
from raftlog.wal.witness import MARKER_SUFFIX

WAL_DIRECTORY = "wal"


AHEAD_OF_ITS_LOG = (
    "it was catching up, and names records in object storage whose entries it lacks; use another "
    "replica, or `quorate topic restore`"
)


class LocalReplica(NamedTuple):
    """The replica of one Raft group in a stopped broker's data directory."""

    group: int
    topic: str | None
    """The topic is None for the metadata quorum and the key-value store."""
    partition: int
    hard_state: HardState
    settled: LogPosition
    """The log starts at this position, so everything before it was committed. The actual commit
    index is unknown."""
    last: LogPosition
    """The log's last entry. Its offset is the next one to be assigned."""
    configuration: Configuration
    """The newest one in the log, committed or not."""
    offline: str
    """Why the replica is offline or cannot be opened, in which case its positions are unknown;
    empty if it is intact."""

    @property
    def name(self) -> str:
        """The replica's name on the command line: `topic:partition`, `metadata` or `store`."""
        if self.topic is None:
            return STATE_DIRECTORIES.get(self.group, "store")
        return f"{self.topic}:{self.partition}"

    @property
    def is_store(self) -> bool:
        """Whether this is a replica of the key-value store, in the directory of a broker or of a
        standalone member."""
        return self.topic is None and self.group != METADATA_GROUP

    @property
    def rank(self) -> tuple[int, int]:
        """The (term, index) of the last entry. The replica with the higher rank is more up to
        date."""
        return self.last.term, self.last.index

    def votes(self, replica: ReplicaId) -> bool:
        """Is `replica` a voter in this replica's configuration?"""
        return replica in voters_of(self.configuration)

    def alone(self, me: ReplicaId) -> bool:
        """Return whether `me` is already the only voter of this replica's Raft group."""
        return self.configuration.voters == (me,) and not self.configuration.outgoing

    def can_start_alone(self, properties: Properties) -> bool:
        """Return whether this replica is its Raft group's only voter, so that it can elect itself
        without a forced recovery. For the metadata log, the result is False if an interrupted
        recovery has to be repeated first."""
        is_behind = precedes_recovery(self.hard_state, properties.recovery)
        return self.alone(properties.replica) and not (is_behind and self.group == METADATA_GROUP)

    def others(self, me: ReplicaId) -> tuple[ReplicaId, ...]:
        """Return the Raft group's voters and learners other than `me`."""
        return tuple([member for member in members_of(self.configuration) if member != me])


class ExaminedDirectory(NamedTuple):
    """What `examine` has found in a stopped broker's data directory."""

    properties: Properties
    copies: tuple[LocalReplica, ...]
    """Ordered by Raft group."""


class Opened(NamedTuple):
    """A data directory whose write-ahead log is open for writing. The caller must close it."""

    wal: Wal
    logs: dict[int, GroupLog]
    """The open logs of the intact replicas, by Raft group."""
    copies: dict[int, LocalReplica]
    known: Mapping[int, RecoveredGroup] = {}
    """Every Raft group, opened or not, as the write-ahead log had recorded it."""

    def write(self) -> None:
        """Write and sync the records that are staged in the write-ahead log."""
        self.wal.sync_now()

    def close(self, *, clean: bool) -> None:
        """Close the write-ahead log and all logs. With `clean`, record the shutdown as clean."""
        self.wal.close(clean=clean)
        for log in self.logs.values():
            log.close()


def examine(
    fs: FileSystem, part_bytes: int = WAL_SEGMENT_BYTES, verified: Iterable[int] = ()
) -> ExaminedDirectory:
    """Inspect all replicas in a stopped broker's data directory, without changing the disk.

    The partitions of the Raft groups in `verified` are read in full, to find damage. Raises
    Misconfigured for a directory that is not formatted, CorruptLog if its write-ahead log is
    corrupt, and DiskFailed.
    """
    properties = read_properties(fs)
    overlay = OverlayFileSystem(fs)
    if not overlay.exists(WAL_DIRECTORY) and not overlay.exists(WAL_DIRECTORY + MARKER_SUFFIX):
        return ExaminedDirectory(properties, ())
    found = opened(overlay, properties, part_bytes, None, Random(0))
    for group in verified:
        try:
            if isinstance(log := found.logs.get(group), PartitionLog):
                verify(log)
        except CorruptLog as error:
            found.copies[group] = found.copies[group]._replace(
                settled=ZERO_POSITION, last=ZERO_POSITION, offline=str(error)
            )
    found.close(clean=False)
    return ExaminedDirectory(properties, tuple(found.copies.values()))


def last_image(fs: FileSystem, part_bytes: int) -> MetadataImage:
    """Return the cluster metadata that results from applying all entries of a stopped broker's
    metadata log, committed or not. The result is empty if that log is damaged. The disk is not
    changed."""
    wanted, machine = (METADATA_GROUP,), MetadataStateMachine()
    found = opened(OverlayFileSystem(fs), read_properties(fs), part_bytes, wanted, Random(0))
    try:
        if isinstance(log := found.logs.get(METADATA_GROUP), SegmentLog):
            if snapshot := log.snapshot_bytes():
                machine.restore(snapshot)
            for index in range(log.snapshot().position.index + 1, log.last().index + 1):
                (entry,) = log.read(index, index + 1, 0)
                if entry.kind is EntryKind.DATA:
                    machine.apply(entry.payload, log.position(index))
    finally:
        found.close(clean=False)
    return machine.image


def opened(
    fs: FileSystem,
    properties: Properties,
    part_bytes: int,
    wanted: Iterable[int] | None,
    random: Random,
) -> Opened:
    """Recover the directory as at the start of a broker, with the groups in `wanted` (None: all).

    `random` generates the epochs of the write-ahead log, see `Wal.open`.
    """
    wal, recovered = Wal.open(fs, WAL_DIRECTORY, part_bytes=part_bytes, random=random)
    known = {
        group: each
        for group, each in sorted(recovered.groups.items())
        if wanted is None or group in wanted
    }
    partitions = {
        group: each for group, each in recovered.groups.items() if _is_partition(group, each)
    }
    reopener = PartitionReopener(fs, partitions, lambda topic: LogConfig())
    for group, each in known.items():
        known.update(bring_back(wal, _reopener(group, each, properties, reopener), {group: each}))
    known.update(hold_back(recovered, reopener, known))
    copies = _Copies(fs, properties, known, reopener)
    ends = {g: log.last() for g, log in copies.logs.items() if not recovered.groups[g].offline}
    replaced = recovered.replay(ends, copies.append, copies.lost)
    for group in replaced:
        if group in copies.logs:
            wal.stage_reset(group, copies.logs[group].snapshot())
    return Opened(
        wal, copies.logs, {group: copies.copy(group) for group in known}, recovered.groups
    )


def _is_partition(group: int, known: RecoveredGroup) -> bool:
    return group not in STATE_DIRECTORIES and bool(known.creation)


def _reopener(
    group: int, known: RecoveredGroup, properties: Properties, partitions: Reopener
) -> Reopener:
    if _is_partition(group, known):
        return partitions
    return MachineReopener(partitions.fs, directory_of, first_members(known.creation, properties))


class _Copies:
    """Holds the logs of a data directory while they are opened and replayed, and remembers which
    are damaged."""

    def __init__(
        self,
        fs: FileSystem,
        properties: Properties,
        known: dict[int, RecoveredGroup],
        reopener: PartitionReopener,
    ) -> None:
        self._reopener = reopener
        self._fs = fs
        self._known = known
        self._files = FileCache(fs, FileLimits(pinned=OPEN_FILES_MAX))
        self._properties = properties
        self._creations: dict[int, Creation] = {}
        self.logs: dict[int, GroupLog] = {}
        self._broken: dict[int, str] = {}
        for group, each in known.items():
            try:
                self._open(group, each)
            except CorruptLog as error:
                self._broken[group] = str(error)

    def _open(self, group: int, known: RecoveredGroup) -> None:
        is_partition = _is_partition(group, known)
        if is_partition:
            self._creations[group] = Creation.decode(known.creation)
        if known.offline:
            self._broken[group] = known.offline
        elif not is_partition:
            initial_voters = first_members(known.creation, self._properties)
            self.logs[group] = open_log(self._fs, directory_of(group), known, initial_voters)
        else:
            self._reopener.check_mounted()
            self.logs[group] = self._creations[group].open_log(
                self._fs, group, known, LogConfig(), self._files
            )

    def append(self, group: int, entries: list[Entry]) -> None:
        """Append entries from the write-ahead log to a Raft group's log. If they do not continue
        it, treat the log as damaged."""
        if group in self.logs:
            try:
                self.logs[group].append(entries)
            except CorruptLog as error:
                self.lost(group, str(error))

    def lost(self, group: int, reason: str) -> None:
        """Treat a log as damaged, because the replay of the write-ahead log cannot complete it."""
        if group in self.logs:
            self._broken[group] = reason
            self.logs.pop(group).close()

    def copy(self, group: int) -> LocalReplica:
        """Describe the data directory's replica of a Raft group, as it is after the write-ahead log
        has been replayed."""
        creation = self._creations.get(group)
        log = self.logs.get(group)
        configuration = Configuration(() if creation is None else creation.voters)
        settled = last = ZERO_POSITION
        if log is not None:
            snapshot = log.snapshot()
            settled, last = snapshot.position, log.last()
            configuration = RaftMembership(snapshot.configuration, log.configurations()).active
        broken = self._broken.get(group, "")
        if isinstance(log, PartitionLog) and log.tier.index > last.index:
            broken = AHEAD_OF_ITS_LOG
        return LocalReplica(
            group,
            None if creation is None else creation.topic,
            -1 if creation is None else creation.partition,
            self._known[group].hard_state,
            settled,
            last,
            configuration,
            broken,
        )
