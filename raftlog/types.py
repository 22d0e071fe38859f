"""The types that all of raftlog shares: replicas, configurations, entries, hard state.

All of them are immutable values, and independent of the meaning of an entry's payload.
"""

from __future__ import annotations

from enum import IntEnum
from functools import lru_cache
from typing import NamedTuple

MAX_TERM = 2**31 - 1
"""Terms are handed to Kafka clients as leader epochs, which are int32: a larger term is refused."""
TERM_JUMP = 1 << 22
"""A forced recovery and a restore skip so many terms. The part of the history that they give up may
have had further elections. Its entries and the new ones must not share index and term, and a leader
epoch that its clients saw must not be reused. An election takes an election time-out and a working
majority, so four million of them would take weeks. With 2**31 terms there is space for 510
recoveries."""

METADATA_GROUP = 0
"""The group id of the metadata quorum, which assigns all other group ids and never reuses one."""

Buffer = bytes | bytearray | memoryview


def is_later_history(term: int, than: int) -> bool:
    """Was the log rewound between these two terms, or leader epochs?

    Half of TERM_JUMP is enough, because the lost replicas may have held elections of which the
    survivor has never heard. Two million ordinary elections do no harm either: they cut off nothing
    that was committed.
    """
    return term - than >= TERM_JUMP // 2


class ReplicaId(NamedTuple):
    """One copy of a group: the node it runs on and the data directory that holds it.

    A wiped or replaced directory is another replica, even on the same node: it must not vote under
    the id of the old one, whose promises are lost.
    """

    node: int
    """Node id, >= 0, given by the operator."""
    directory: bytes
    """16 random bytes, written once by `quorate storage format`."""

    def __str__(self) -> str:
        """The text for errors and logs."""
        return f"node {self.node} (directory {self.directory.hex()})"


@lru_cache(maxsize=1024)
def shared_replica_id(node: int, directory: bytes) -> ReplicaId:
    """One object for the same replica: thousands of groups name the same few."""
    return ReplicaId(node, directory)


class Configuration(NamedTuple):
    """The members of a group. It is joint while `outgoing` is not empty (Raft paper, section 6)."""

    voters: tuple[ReplicaId, ...]
    outgoing: tuple[ReplicaId, ...] = ()
    learners: tuple[ReplicaId, ...] = ()


class EntryKind(IntEnum):
    """The kinds of entries. Only DATA entries span offsets."""

    DATA = 0
    """The application's entry: for a partition one Kafka record batch."""
    NOOP = 1
    """A new leader's first entry."""
    CONFIG = 2
    """A configuration, active as soon as it is appended."""
    CONTROL = 3
    """The application's entry that spans no offsets (a partition's trim)."""


class Entry(NamedTuple):
    """One position of a group's log.

    Index and offset are two spaces: every entry takes one index, and `span` offsets from
    `base` on. Offsets are dense: `base` equals the previous entry's `base + span`.
    """

    index: int  # type: ignore[assignment]  # takes the name of tuple.index
    term: int
    kind: EntryKind
    base: int
    """First offset of the entry; for one without a span, the next offset."""
    span: int
    payload: bytes

    @property
    def end(self) -> int:
        """The offset that follows this entry."""
        return self.base + self.span


class HardState(NamedTuple):
    """The term and vote of a replica, which must survive restarts; made durable in one write."""

    term: int
    vote: ReplicaId | None


class LogPosition(NamedTuple):
    """A position between two entries, after entry `index`."""

    index: int  # type: ignore[assignment]  # takes the name of tuple.index
    term: int
    offset: int
    """The next offset after `index`."""


ZERO_POSITION = LogPosition(0, 0, 0)
NO_HARD_STATE = HardState(0, None)


class SnapshotMeta(NamedTuple):
    """The position that a snapshot covers the log up to, and the configuration there."""

    position: LogPosition
    configuration: Configuration


class Role(IntEnum):
    """The roles of a replica (Raft paper, figure 4, plus pre-vote)."""

    FOLLOWER = 0
    PRE_CANDIDATE = 1
    CANDIDATE = 2
    LEADER = 3
