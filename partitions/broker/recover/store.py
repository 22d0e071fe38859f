"""Recovers a key-value store that has lost its majority from one surviving replica, in the
directory of a broker or of a standalone member.

The store gets a new log that consists of one snapshot. It has the survivor's state, with the
survivor as the only voter, and with revisions raised as when a saved snapshot is restored
(`metadata.store.snapshots`). Its Raft index is above any that the lost members can have reached, so
other survivors receive it like any snapshot that they lack, and need not delete their replicas.

Outside a broker, the result is a new store with an id of its own, which refuses all former members.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from random import Random
from typing import Final

from metadata.cluster.quorum.groups import STORE_GROUP, directory_of
from metadata.store.snapshots import successor
from metadata.store.stale_snapshots import parts_of_log, replayed
from metadata.store.state.machine import GROUP, StoreMachine
from metadata.store.state.members import ListedMember
from partitions.broker.recover.copies import (
    WAL_DIRECTORY,
    ExaminedDirectory,
    LocalReplica,
    Opened,
    opened,
)
from raftlog.core.membership import encode_configuration
from raftlog.disk.overlay import OverlayFileSystem
from raftlog.disk.properties import Properties, read_properties
from raftlog.disk.segment_log import SegmentLog
from raftlog.errors import CannotSave, Misconfigured
from raftlog.seams import FileSystem
from raftlog.types import (
    NO_HARD_STATE,
    ZERO_POSITION,
    Configuration,
    HardState,
    LogPosition,
    ReplicaId,
    SnapshotMeta,
)
from raftlog.wal.wal import WAL_SEGMENT_BYTES

INDEXES_PER_TERM: Final = 1 << 24
"""After a forced recovery, the key-value store's log begins at the Raft index that is its new term
times this number. Each recovery raises the term so far that this index is 2**46 above that of the
previous recovery."""
NO_COPY: Final = LocalReplica(
    STORE_GROUP, None, -1, NO_HARD_STATE, ZERO_POSITION, ZERO_POSITION, Configuration(()), ""
)
"""Stands for the store's replica on a broker that has none."""


def copy_of_store(here: ExaminedDirectory) -> LocalReplica:
    """Return the directory's replica of the key-value store, or NO_COPY if it has none."""
    return next((copy for copy in here.copies if copy.is_store), NO_COPY)


@contextmanager
def saved_parts(fs: FileSystem) -> Iterator[Iterator[bytes]]:
    """Provide the parts of a snapshot of the key-value store in a stopped directory, without
    changing the directory. The caller must hold its lock. Raises Misconfigured, CannotSave and
    CorruptLog."""
    properties, overlay = read_properties(fs), OverlayFileSystem(fs)
    if not overlay.exists(WAL_DIRECTORY):
        raise Misconfigured(
            "this data directory has no key-value store: its broker was never started"
        )
    found = opened(overlay, properties, WAL_SEGMENT_BYTES, (GROUP, STORE_GROUP), Random(0))
    try:
        copy = copy_of_store(ExaminedDirectory(properties, tuple(found.copies.values())))
        if copy.offline:
            raise Misconfigured(
                f"this directory's copy of the key-value store is damaged: {copy.offline}"
            )
        if copy is NO_COPY:
            raise Misconfigured("this data directory has no copy of the brokers' key-value store")
        yield parts_of_log(_log(found, copy))
    finally:
        found.close(clean=False)


def recovered_state(
    found: Opened, copy: LocalReplica, after: Properties, wall_ms: int, bump: int | None
) -> bytes:
    """Return the snapshot with which the key-value store continues after its forced recovery.
    Raises Misconfigured if the replica cannot be read."""
    try:
        parts: Sequence[bytes] = list(parts_of_log(_log(found, copy))) if copy.last.index else []
        saved = replayed(b"".join(parts)) if parts else StoreMachine()
    except (CannotSave, ValueError) as error:
        raise Misconfigured(
            f"this directory's copy of the key-value store cannot be recovered: {error}"
        ) from error
    new = successor(saved, wall_ms, bump)
    if copy.group == STORE_GROUP:
        new.level = saved.level  # other brokers may run an earlier release
    else:
        me = ListedMember(*after.replica, after.voters[0].address)
        new.members.restore([max(saved.members.last, me.node), [me]])
    return b"".join(new.snapshot())


def replace_log(
    fs: FileSystem, found: Opened, group: int, me: ReplicaId, term: int, state: bytes
) -> None:
    """Replace the key-value store's whole log with the snapshot `state`. The caller has to write
    the records that this stages in the write-ahead log.

    The term is made durable first, because a log must not have a later term than the hard state.
    """
    alone = Configuration((me,))
    meta = SnapshotMeta(LogPosition(term * INDEXES_PER_TERM, term, 0), alone)
    log = found.logs.get(group)
    if isinstance(log, SegmentLog):
        found.wal.stage_hard_state(group, HardState(term, me))
        found.write()
        log.install(meta, state)
        log.release_job()()
    else:
        SegmentLog.create(fs, directory_of(group), meta, state).close()
        fs.sync_directory("")
        found.wal.stage_create(group, encode_configuration(alone))
        found.wal.stage_hard_state(group, HardState(term, me))
    found.wal.stage_reset(group, meta)


def _log(found: Opened, copy: LocalReplica) -> SegmentLog:
    log = found.logs[copy.group]
    assert isinstance(log, SegmentLog)
    return log
