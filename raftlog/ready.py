"""The decisions of the core, which a host has to carry out.

A host loop is: feed events to a `Node`, take its `Ready`, and
  1. send `messages` (their promises are durable already);
  2. install `snapshot`, cut the log at `truncate_from`, append `entries`, write `hard_state`,
     all in this order and in one group commit of the write-ahead log;
  3. when that group commit is durable, call `node.stored(ready.number)`: the core then releases
     the acks and votes that waited for it, in its next Ready;
  4. apply the entries up to `commit`, answer `reads`. Steps 1, 2 and 4 need not wait for each
     other, except that 4 never reads past `commit`;
  5. only if its `LogReader` raises WouldBlock: wait for each of `paused`, then call `node.resume`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from raftlog.errors import WouldBlock
from raftlog.messages import Message
from raftlog.types import Configuration, Entry, HardState, ReplicaId, Role, SnapshotMeta


class ReadState(NamedTuple):
    """A linearizable read may be served once `index` is applied; `index` < 0: try again."""

    context: int
    index: int  # type: ignore[assignment]  # takes the name of tuple.index


class SoftState(NamedTuple):
    """The known leader, term and role. `confirmed` once the leader's no-op is committed."""

    role: Role
    term: int
    leader: ReplicaId | None
    confirmed: bool


class SnapshotWanted(NamedTuple):
    """A follower needs compacted entries: the host reads its snapshot from `cursor` and answers
    with `node.snapshot_chunk(...)`."""

    follower: ReplicaId
    index: int  # type: ignore[assignment]  # takes the name of tuple.index
    """Index of the snapshot being sent; 0: start with the newest one."""
    cursor: int


class SnapshotInstall(NamedTuple):
    """A chunk of the leader's snapshot arrived, for the host to store.

    When `done`, the host installs the snapshot atomically and durably, replaces the group's
    log by an empty one that starts after `meta.position`, and calls `node.stored(number)`.
    """

    sender: ReplicaId
    meta: SnapshotMeta
    cursor: int
    data: bytes
    done: bool


class PausedRead(NamedTuple):
    """A read of the log would have waited. Only the work that needs it is paused, until the host
    calls `node.resume(follower)`: heartbeats, votes and other followers go on."""

    follower: ReplicaId | None
    """For whom the leader read; None: a follower read for itself, to commit or to truncate."""
    error: WouldBlock


@dataclass(slots=True)
class Ready:
    """One batch of decisions; see the module's docstring for the order of use."""

    number: int
    """Rises by one per Ready; the argument for `Node.stored`."""
    must_store: bool = False
    """True if there is anything to do in step 2, so that `stored` must be called."""
    messages: list[tuple[ReplicaId, Message]] = field(default_factory=list)
    hard_state: HardState | None = None
    truncate_from: int = 0
    """First index to delete, 0 for none."""
    entries: list[Entry] = field(default_factory=list)
    snapshot: SnapshotInstall | None = None
    snapshot_wanted: list[SnapshotWanted] = field(default_factory=list)
    commit: int = 0
    """The current commit index (monotonic)."""
    reads: list[ReadState] = field(default_factory=list)
    soft_state: SoftState | None = None
    """Set if it has changed."""
    configuration: Configuration | None = None
    """The configuration in force, set if it has changed; not necessarily committed."""
    paused: Sequence[PausedRead] = ()
    has_news: bool = True
    """False if `snapshot_wanted`, `reads`, `soft_state`, `configuration` and `paused` are empty."""
