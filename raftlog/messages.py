"""Defines the messages that the replicas of one Raft group exchange.

The envelope (group id, sender, addressee) belongs to the transport; a message holds only what the
protocol needs. Every message carries the sender's term.
"""

from typing import NamedTuple

from raftlog.types import Entry, SnapshotMeta


class VoteRequest(NamedTuple):
    """A candidate requests a vote (RequestVote in the Raft paper, figure 2) or a pre-vote
    (dissertation, 9.6) for `term`."""

    term: int
    """In a pre-vote, the term in which the sender would campaign: its own plus one."""
    last_index: int
    last_term: int
    pre_vote: bool
    forced: bool = False
    """A candidate sets this in a leadership transfer, so that voters consider it although they
    still hear a leader."""


class VoteReply(NamedTuple):
    """A voter grants or refuses a VoteRequest. A granted vote is sent only after it is durable."""

    term: int
    """A granted pre-vote repeats the request's term. Every other reply has the voter's own term."""
    granted: bool
    pre_vote: bool


class AppendRequest(NamedTuple):
    """A leader sends entries that directly follow `prev_index` (Raft's AppendEntries). With no
    entries, it only checks where the follower's log matches."""

    term: int
    prev_index: int
    prev_term: int
    commit: int
    entries: tuple[Entry, ...]


class AppendReply(NamedTuple):
    """A follower acknowledges an AppendRequest once the entries are durable, or rejects it.

    If `accepted`, the follower's log is durable and matches the leader's up to `index`. Otherwise
    `index` is the rejected `prev_index`, and `hint_index` and `hint_term` name the last entry of
    the follower's log that could match (etcd's reject hint).
    """

    term: int
    accepted: bool
    index: int  # type: ignore[assignment]  # takes the name of tuple.index
    hint_index: int = 0
    hint_term: int = 0


class Heartbeat(NamedTuple):
    """A leader asserts its leadership, and passes on its commit index. `commit` never exceeds the
    index that the follower has acknowledged."""

    term: int
    commit: int
    context: int
    """The follower repeats this ReadIndex round number in its reply. It is 0 if no read is
    pending."""


class HeartbeatReply(NamedTuple):
    """A follower confirms to the leader that it has received a Heartbeat."""

    term: int
    context: int
    commit: int
    """The follower reports its commit index, so that the leader knows whether it is up to date."""


class CommitNotice(NamedTuple):
    """A leader passes on its commit index, as in a Heartbeat, but wants no reply.

    It may be lost: the heartbeat that the two nodes share repeats the index until it is confirmed.
    """

    term: int
    commit: int


class SnapshotChunk(NamedTuple):
    """A leader sends one piece of a snapshot, and sends the next only after the follower's
    reply."""

    term: int
    meta: SnapshotMeta
    cursor: int
    """`data` starts at this byte position of the snapshot."""
    data: bytes
    done: bool


class SnapshotReply(NamedTuple):
    """A follower requests the snapshot chunk at byte `cursor`, or reports with `installed` that it
    needs no more."""

    term: int
    index: int  # type: ignore[assignment]  # takes the name of tuple.index
    """The snapshot's last index, by which the leader recognizes late replies about another
    snapshot."""
    cursor: int
    installed: bool


class TimeoutNow(NamedTuple):
    """A leader tells the target of a leadership transfer to campaign at once (dissertation,
    3.10)."""

    term: int


Message = (
    VoteRequest
    | VoteReply
    | AppendRequest
    | AppendReply
    | Heartbeat
    | HeartbeatReply
    | CommitNotice
    | SnapshotChunk
    | SnapshotReply
    | TimeoutNow
)
