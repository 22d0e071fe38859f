"""The creation record of a partition's group in the write-ahead log: its partition and its files.

If there is no disk space for the files of a new replica, the broker does not end, since nothing was
acknowledged yet. The replica is postponed (`PostponedReplica`), and its group runs without it.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import cbor2

from metadata.settings import TopicConfig
from partitions.storage import FileCache, LogConfig, PartitionLog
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
from raftlog.seams import FileSystem, Reactor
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
"""Creating a replica's files takes up to a millisecond."""
_BETWEEN_TURNS_US = 1_000
_NAME_CHARACTERS = 200


def lacks_space(error: OSError) -> bool:
    """Is the error temporary?"""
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
"""Version 2, for replicas that are added to an existing group."""
_RESTORED = tuple_of(
    **_FIRST, joined_after=Maybe(Int(0)), restored=tuple_of(start=Int(0), end=Int(0))
)
"""Version 3, for partitions of a restored topic; needs feature level 7."""


class Creation(NamedTuple):
    """The creation record of a group."""

    topic_id: bytes
    topic: str
    partition: int
    voters: tuple[ReplicaId, ...]
    """The initial voters of the group; empty if this replica is not one of them, or comes after the
    group's first reassignment."""
    joined_after: int | None = None
    """See `raftlog.core.Node.joined`; None for an initial voter."""
    restored: tuple[int, int] | None = None
    """The log's start and its next offset, if it begins with records from object storage. The same
    for every replica that the partition ever has."""

    def encode(self) -> bytes:
        """CBOR, for `Wal.stage_create`."""
        voters = [list(voter) for voter in self.voters]
        fields = [self.topic_id, self.topic, self.partition, voters]
        if self.restored is not None:
            return cbor2.dumps([3, *fields, self.joined_after, list(self.restored)])
        if self.joined_after is None:
            return cbor2.dumps([1, *fields])
        return cbor2.dumps([2, *fields, self.joined_after])

    @classmethod
    def decode(cls, data: bytes) -> Creation:
        """The inverse of `encode`; raises CorruptLog for other data."""
        try:
            raw = decode_stored(data, depth_max=4)
            version = raw[:1] if type(raw) is list else []
            schema = _RESTORED if version == [3] else _JOINED if version == [2] else _INITIAL
            _, *fields = schema.unpack(raw)
        except (SchemaError, InvalidCbor) as error:
            raise CorruptLog(
                f"a group's creation is unreadable: is it of a later release? {error}"
            ) from error
        return cls(*fields)

    def snapshot(self) -> SnapshotMeta:
        """The initial snapshot: no entry, and the initial configuration."""
        position = ZERO_POSITION._replace(offset=self.restored[1] if self.restored else 0)
        return SnapshotMeta(position, Configuration(self.voters))

    def path(self, group: int) -> str:
        """The partition's directory: unique by group, readable by topic and partition."""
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
        """Open the partition's log at its checkpoint, before the replay, or create it. With
        `whole`, open it up to its last intact entry."""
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
    """A replica whose files are not created yet."""

    creation: Creation
    config: TopicConfig
    hard_state: HardState
    """Its last vote: the replica may have voted before the broker was restarted."""


def was_never_written(known: RecoveredGroup) -> bool:
    """Does the group have neither valid files nor entries in the write-ahead log?"""
    return known.checkpoint is None and not known.trusted and not known.last_index


class CreationTurns:
    """Lets the event loop serve others while the replicas of a large topic are created. To a
    replica, waiting for its turn is like an image that lags."""

    def __init__(self, engine: Engine, reactor: Reactor, consider: Callable[[int], None]) -> None:
        """`consider(group)` is called in a waiting group's turn, and asks again if need be."""
        self._engine = engine
        self._reactor = reactor
        self._consider = consider
        self._waiting: OrderedDict[int, None] = OrderedDict()
        self._admitted = 0

    def admits(self, group: int) -> bool:
        """May its replica be created now? If not, it waits."""
        if self._admitted >= CREATIONS_PER_TURN:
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
        while self._waiting and self._admitted < CREATIONS_PER_TURN:
            self._consider(self._waiting.popitem(last=False)[0])
