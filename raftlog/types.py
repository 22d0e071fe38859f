"""Defines the types that all of raftlog shares: replica ids, configurations, entries and hard
state.

All of them are immutable values, and independent of the meaning of an entry's payload.
"""

from enum import IntEnum
from functools import lru_cache
from typing import NamedTuple

MAX_TERM = 2**31 - 1
"""Terms are handed to Kafka clients as leader epochs, which are int32: a larger term is refused."""
TERM_JUMP = 1 << 22
"""A group's term jumps by this much in a forced recovery (after a lost majority), or when the
cluster is restored from disk snapshots.

The replicas or the later state that were given up may have had further elections. Their entries and
the new ones must not share index and term, and a leader epoch that their clients saw must not be
reused. An election takes an election timeout and a working majority, so four million of them would
take weeks. 2**31 terms leave room for 510 recoveries.
"""

METADATA_GROUP = 0
"""The metadata quorum has this group id. It assigns all other group ids, and never reuses one."""

Buffer = bytes | bytearray | memoryview


def is_later_history(term: int, than: int) -> bool:
    """Return whether a forced recovery or a restore from disk snapshots has happened between the
    term `than` and the later `term`, so that committed entries may have been lost. Both make the
    term jump by TERM_JUMP. Leader epochs work too.

    A gap of half of TERM_JUMP is enough, because the lost replicas may have held elections of which
    the survivor has never heard. Mistaking two million ordinary elections for a jump does no harm:
    they truncate nothing that was committed.
    """
    return term - than >= TERM_JUMP // 2


class ReplicaId(NamedTuple):
    """Identifies a replica by the node it runs on and the data directory that holds it.

    A wiped or replaced directory is another replica, even on the same node. It must not vote under
    the id of the old one, whose votes and acknowledged entries it has lost.
    """

    node: int
    """The operator assigns the node id, which is not negative."""
    directory: bytes
    """The directory id is 16 random bytes, which `quorate storage format` writes once."""

    def __str__(self) -> str:
        """Format the replica id for error messages and logs."""
        return f"node {self.node} (directory {self.directory.hex()})"


@lru_cache(maxsize=1024)
def shared_replica_id(node: int, directory: bytes) -> ReplicaId:
    """Return a cached ReplicaId, which saves memory because thousands of groups name the same few
    replicas."""
    return ReplicaId(node, directory)


class Configuration(NamedTuple):
    """A configuration lists the members of a Raft group. It is joint while `outgoing`, the former
    voters, is not empty (Raft paper, section 6)."""

    voters: tuple[ReplicaId, ...]
    outgoing: tuple[ReplicaId, ...] = ()
    learners: tuple[ReplicaId, ...] = ()


class EntryKind(IntEnum):
    """The kind tells whether a log entry belongs to the application or to Raft. Only DATA entries
    take offsets."""

    DATA = 0
    """The entry holds the application's data. In a partition, that is one Kafka record batch."""
    NOOP = 1
    """A new leader appends this empty entry first, in order to commit the entries of earlier
    terms."""
    CONFIG = 2
    """The entry holds the group's new membership, which is active as soon as it is appended."""
    CONTROL = 3
    """The entry holds a command of the application that takes no offsets, such as one that advances
    a partition's log start offset."""


class Entry(NamedTuple):
    """An entry is one item of a Raft group's log.

    Indexes and offsets are counted separately: every entry takes one index, and `span` offsets from
    `base` on. Offsets have no gaps: `base` equals the previous entry's `base + span`.
    """

    index: int  # type: ignore[assignment]  # takes the name of tuple.index
    term: int
    kind: EntryKind
    base: int
    """The entry's first offset. An entry that takes no offsets has the log's next offset here."""
    span: int
    payload: bytes

    @property
    def end(self) -> int:
        """Return the first offset after this entry."""
        return self.base + self.span


class HardState(NamedTuple):
    """The hard state is a replica's term and vote. Both must survive restarts, and are made durable
    in one write."""

    term: int
    vote: ReplicaId | None


class LogPosition(NamedTuple):
    """A position marks the point in a log just after entry `index`, whose term is `term`."""

    index: int  # type: ignore[assignment]  # takes the name of tuple.index
    term: int
    offset: int
    """The first offset after entry `index`."""


ZERO_POSITION = LogPosition(0, 0, 0)
NO_HARD_STATE = HardState(0, None)


class SnapshotMeta(NamedTuple):
    """A snapshot covers the log up to `position`, where the group's members were
    `configuration`."""

    position: LogPosition
    configuration: Configuration


class Role(IntEnum):
    """A replica has one of these roles: those of the Raft paper's figure 4, or pre-candidate during
    a pre-vote."""

    FOLLOWER = 0
    PRE_CANDIDATE = 1
    CANDIDATE = 2
    LEADER = 3
