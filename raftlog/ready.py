"""Defines `Ready`, the batch of decisions that the Raft core returns and its host carries out.

The host is the code that drives the core and does its I/O, normally `raftlog.engine`. It feeds
events to a `Node`, takes its `Ready`, and then does the following:

1. It sends `messages`. Whatever they promise is durable already.
2. It installs `snapshot`, truncates the log at `truncate_from`, appends `entries` and writes
   `hard_state`, in this order and in one group commit of the write-ahead log.
3. When that group commit is durable, it calls `node.stored(ready.number)`. The core's next Ready
   then has the acks and votes that waited for the write.
4. It applies the entries up to `commit`, and answers `reads`.
5. If its `LogReader` has raised WouldBlock, it waits for each read in `paused`, and then calls
   `node.resume`.

Steps 1, 2 and 4 need not wait for each other, but step 4 never reads past `commit`.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from raftlog.errors import WouldBlock
from raftlog.messages import Message
from raftlog.types import Configuration, Entry, HardState, ReplicaId, Role, SnapshotMeta


class ReadState(NamedTuple):
    """Permission to serve the linearizable read `context` once entry `index` is applied.

    A negative `index` means that the caller should retry.
    """

    context: int
    index: int  # type: ignore[assignment]  # takes the name of tuple.index


class SoftState(NamedTuple):
    """What a replica knows of its role, term and leader.

    `confirmed` is true once an entry of the current term is committed.
    """

    role: Role
    term: int
    leader: ReplicaId | None
    confirmed: bool


class SnapshotWanted(NamedTuple):
    """A follower needs compacted entries, so the engine must read its snapshot from byte `cursor`
    and pass the chunk to `Node.snapshot_chunk`."""

    follower: ReplicaId
    index: int  # type: ignore[assignment]  # takes the name of tuple.index
    """The snapshot that is being sent to the follower ends at this index. 0 means that a new
    transfer should start, with the newest snapshot."""
    cursor: int


class SnapshotInstall(NamedTuple):
    """A chunk of the leader's snapshot arrived, for the engine to store.

    When `done`, the engine installs the snapshot atomically and durably, replaces the group's log
    by an empty one that starts after `meta.position`, and calls `node.stored(number)`.
    """

    sender: ReplicaId
    meta: SnapshotMeta
    cursor: int
    data: bytes
    done: bool


class PausedRead(NamedTuple):
    """A read of the log would have blocked, so the work that needs it is paused until the engine
    calls `node.resume(follower)`.

    Heartbeats, votes and replication to other followers continue.
    """

    follower: ReplicaId | None
    """The leader needs the postponed disk read for entries to send to this follower. None means
    that this replica is a follower, and needs the read to advance its commit index or to truncate
    its log."""
    error: WouldBlock


@dataclass(slots=True)
class Ready:
    """A Ready is one batch of the Raft core's decisions: what to send, store and apply. The
    module's docstring gives the order of these steps."""

    number: int
    """The number rises by one with each Ready. The engine passes it to `Node.stored`."""
    must_store: bool = False
    """True if there is anything to write. The engine must then call `Node.stored` once the write is
    durable."""
    messages: list[tuple[ReplicaId, Message]] = field(default_factory=list)
    hard_state: HardState | None = None
    truncate_from: int = 0
    """The engine must delete this entry and all later ones before it appends. 0 means no
    truncation."""
    entries: list[Entry] = field(default_factory=list)
    snapshot: SnapshotInstall | None = None
    snapshot_wanted: list[SnapshotWanted] = field(default_factory=list)
    commit: int = 0
    """Entries up to this index are committed, and may be applied. It never falls."""
    reads: list[ReadState] = field(default_factory=list)
    soft_state: SoftState | None = None
    """The new role, term and leader; None if they have not changed."""
    configuration: Configuration | None = None
    """The active voters and learners, if they have changed. The change may not be committed yet."""
    paused: Sequence[PausedRead] = ()
    has_news: bool = True
    """False if `snapshot_wanted`, `reads`, `soft_state`, `configuration` and `paused` are all
    empty, so that the engine can skip them."""
