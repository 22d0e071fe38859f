"""The record that creates a partition's Raft group in the write-ahead log, and its pacing.

The record names the partition, and so its directory. If the disk has no space for the files of a
new replica, the broker keeps running, since nothing was acknowledged yet. The replica is postponed
(`PostponedReplica`), and its Raft group runs without it.
"""

from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import cbor2

from metadata.cluster.settings import TopicConfig
from partitions.broker.storage import FileCache, PartitionLog
from partitions.protocol.log_config import LogConfig
from raftlog.cbor_schema import (
    CborSchema,
    Id,
    Int,
    Items,
    Maybe,
    SchemaError,
    Struct,
    Text,
    tuple_of,
)
from raftlog.disk.access import NO_SPACE
from raftlog.engine import Engine
from raftlog.errors import CorruptLog
from raftlog.seams import FileSystem
from raftlog.thresholds import threshold
from raftlog.types import (
    ZERO_POSITION,
    Configuration,
    HardState,
    ReplicaId,
    SnapshotMeta,
    shared_replica_id,
)
from raftlog.untrusted_cbor import InvalidCbor, decode_stored
from raftlog.wal.wal import RecoveredGroup

PARTITIONS_DIRECTORY = "partitions"
CREATIONS_PER_TURN = threshold(16, tiny=(1,))
"""At most this many replicas are created in one go, because creating a replica's files takes up to
a millisecond."""
REMOVALS_PER_TURN = threshold(64, tiny=(4,))
_BETWEEN_TURNS_US = 1_000
_NAME_CHARACTERS = 200


def lacks_space(error: OSError) -> bool:
    """Return whether the error means that the disk is out of space, so that a later attempt may
    succeed."""
    return error.errno in NO_SPACE


_VOTER = Struct(shared_replica_id, (("node", Int(0)), ("directory", Id(16))))
_FIRST: dict[str, CborSchema] = {
    "version": Int(1, 3),
    "topic_id": Id(16),
    "topic": Text(249),
    "partition": Int(0),
    "voters": Items(_VOTER, high=1_000),
}
_INITIAL = tuple_of(**_FIRST)
_JOINED = tuple_of(**_FIRST, joined_after=Int(0))
"""Version 2 of the record, for replicas that are added to an existing Raft group."""
_RESTORED = tuple_of(
    **_FIRST, joined_after=Maybe(Int(0)), restored=tuple_of(start=Int(0), end=Int(0))
)
"""Version 3, for partitions restored from tiered storage; needs feature level 7."""


class Creation(NamedTuple):
    """The record that says which partition a Raft group belongs to, and how this replica began."""

    topic_id: bytes
    topic: str
    partition: int
    voters: tuple[ReplicaId, ...]
    """The group's initial voters; empty if this replica is not one of them, or was created after
    the first reassignment."""
    joined_after: int | None = None
    """A replica that was added to an existing Raft group joined after this term (see
    `raftlog.core.Node.joined`). It is None for an initial voter."""
    restored: tuple[int, int] | None = None
    """If the log begins with records restored from the object store, these are its start offset and
    its next offset. They are equal for every replica that the partition ever has."""

    def encode(self) -> bytes:
        """Serialize the record as CBOR for `Wal.stage_create`, in the lowest version that can hold
        it."""
        voters = [list(voter) for voter in self.voters]
        fields = [self.topic_id, self.topic, self.partition, voters]
        if self.restored is not None:
            return cbor2.dumps([3, *fields, self.joined_after, list(self.restored)])
        if self.joined_after is None:
            return cbor2.dumps([1, *fields])
        return cbor2.dumps([2, *fields, self.joined_after])

    @classmethod
    def decode(cls, data: bytes) -> Creation:
        """Parse a creation record that `encode` has written. Raises CorruptLog for any other
        data."""
        try:
            raw = decode_stored(data, depth_max=4)
            version = raw[:1] if type(raw) is list else []
            schema = _RESTORED if version == [3] else _JOINED if version == [2] else _INITIAL
            _, *fields = schema.unpack(raw)
        except (SchemaError, InvalidCbor) as error:
            raise CorruptLog(
                f"the record that created a Raft group is unreadable: "
                f"is it of a later release? {error}"
            ) from error
        return cls(*fields)

    def snapshot(self) -> SnapshotMeta:
        """Return the Raft snapshot with which the log begins: it covers no entry, and names the
        initial voters."""
        position = ZERO_POSITION._replace(offset=self.restored[1] if self.restored else 0)
        return SnapshotMeta(position, Configuration(self.voters))

    def path(self, group: int) -> str:
        """Return the replica's directory. The group id makes it unique, and topic and partition
        make it readable."""
        name = f"{group}-{self.topic[:_NAME_CHARACTERS]}-{self.partition}"
        return f"{PARTITIONS_DIRECTORY}/{name}"

    def open_log(
        self,
        fs: FileSystem,
        group: int,
        known: RecoveredGroup | None,
        config: LogConfig,
        files: FileCache,
        *,
        whole: bool = False,
    ) -> PartitionLog:
        """Open the partition's log at its checkpoint, ready for the replay of the write-ahead log.

        If none of the log's files is known to be durable, create the log instead. With `whole`,
        ignore the checkpoint and open the log up to its last intact entry.
        """
        path, start = self.path(group), self.restored[0] if self.restored else None
        if whole:
            return PartitionLog.open(
                fs, path, config, None, None, files=files, restored_start=start
            )
        if known is None or (known.checkpoint is None and not known.trusted):
            return PartitionLog.create(
                fs, path, config, self.snapshot(), files=files, restored_start=start
            )
        return PartitionLog.open(
            fs, path, config, known.checkpoint, known.trusted, files=files, restored_start=start
        )


class PostponedReplica(NamedTuple):
    """A replica that is assigned to this broker, but whose files are not created yet, usually for
    lack of disk space."""

    creation: Creation
    config: TopicConfig
    hard_state: HardState
    """The replica starts with this term and vote. It may have voted before the broker was
    restarted."""


def was_never_written(known: RecoveredGroup) -> bool:
    """Return whether a replica that the write-ahead log knows has never stored data: it has no
    files known to be durable, and no entries in the write-ahead log."""
    return known.checkpoint is None and not known.trusted and not known.last_index


class ReplicaTurns:
    """Creates or removes many replicas a few at a time, so that the event loop keeps serving
    clients. A replica that waits is in the same state as on a broker whose metadata is behind."""

    def __init__(self, engine: Engine, at_once: int, consider: Callable[[int], None]) -> None:
        """A turn admits `at_once` replicas, and the others are queued. `consider(group)` is
        called when a Raft group leaves that queue; it must call `admits` again if the change is
        still wanted."""
        self._engine = engine
        self._reactor = engine.reactor
        self._at_once = at_once
        self._consider = consider
        self._waiting: OrderedDict[int, None] = OrderedDict()
        self._admitted = 0

    def admits(self, group: int) -> bool:
        """Return whether the Raft group's replica may be created or removed now. If this turn is
        full, queue it until the turn is durable."""
        if self._admitted >= self._at_once:
            self._waiting[group] = None
            return False
        if not self._admitted:
            self._engine.after_durable(self._turn_is_durable)
        self._admitted += 1
        return True

    def _turn_is_durable(self) -> None:
        if self._waiting:
            # Through the engine, which calls nobody once it has stopped.
            then = partial(self._engine.after_durable, self._next_turn)
            self._reactor.call_at(self._reactor.now_us() + _BETWEEN_TURNS_US, then)
        else:
            self._admitted = 0

    def _next_turn(self) -> None:
        self._admitted = 0
        while self._waiting and self._admitted < self._at_once:
            self._consider(self._waiting.popitem(last=False)[0])
