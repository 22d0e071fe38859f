"""Defines the state that a replica has in each role, and every legal change of role.

`TRANSITIONS` has all role changes (Raft paper, figure 4, plus pre-vote), which
docs/internals/raft-roles.md shows as a diagram. Every other pair of role and event is in
`IMPOSSIBLE`, with the reason why it cannot happen.
"""

from dataclasses import dataclass, field
from enum import Enum

from raftlog.core.progress import Progress
from raftlog.messages import AppendRequest
from raftlog.types import ReplicaId, Role, SnapshotMeta


class RoleEvent(Enum):
    """What can change a replica's role. Each value describes its event."""

    ELECTION_DUE = "no leader heard in time, or asked to campaign"
    PRE_VOTE_WON = "a quorum would vote for us"
    TIMEOUT_NOW = "the leader transfers its leadership"
    VOTE_WON = "a quorum voted for us"
    VOTE_LOST = "a quorum refused"
    LEADER_SEEN = "another leads our term"
    HIGHER_TERM = "a later term exists"
    QUORUM_LOST = "no quorum heard in time"
    STEPPED_DOWN = "the application gives up the leadership"
    REMOVED = "removed from the voters, and that is committed"


TRANSITIONS: dict[tuple[Role, RoleEvent], Role] = {
    (Role.FOLLOWER, RoleEvent.ELECTION_DUE): Role.PRE_CANDIDATE,
    (Role.FOLLOWER, RoleEvent.TIMEOUT_NOW): Role.CANDIDATE,
    (Role.FOLLOWER, RoleEvent.HIGHER_TERM): Role.FOLLOWER,
    (Role.PRE_CANDIDATE, RoleEvent.ELECTION_DUE): Role.PRE_CANDIDATE,
    (Role.PRE_CANDIDATE, RoleEvent.PRE_VOTE_WON): Role.CANDIDATE,
    (Role.PRE_CANDIDATE, RoleEvent.VOTE_LOST): Role.FOLLOWER,
    (Role.PRE_CANDIDATE, RoleEvent.LEADER_SEEN): Role.FOLLOWER,
    (Role.PRE_CANDIDATE, RoleEvent.HIGHER_TERM): Role.FOLLOWER,
    (Role.CANDIDATE, RoleEvent.ELECTION_DUE): Role.PRE_CANDIDATE,
    (Role.CANDIDATE, RoleEvent.VOTE_WON): Role.LEADER,
    (Role.CANDIDATE, RoleEvent.VOTE_LOST): Role.FOLLOWER,
    (Role.CANDIDATE, RoleEvent.LEADER_SEEN): Role.FOLLOWER,
    (Role.CANDIDATE, RoleEvent.HIGHER_TERM): Role.FOLLOWER,
    (Role.LEADER, RoleEvent.HIGHER_TERM): Role.FOLLOWER,
    (Role.LEADER, RoleEvent.QUORUM_LOST): Role.FOLLOWER,
    (Role.LEADER, RoleEvent.STEPPED_DOWN): Role.FOLLOWER,
    (Role.LEADER, RoleEvent.REMOVED): Role.FOLLOWER,
}

_ASKS_NOBODY = "it has asked for no votes: late responses to an earlier campaign are ignored"
_NOT_LEADING = "only a leader checks whether a quorum responds"
_FIRST_FOLLOWS = "the sender leads: its first message was LEADER_SEEN or HIGHER_TERM"
_STAYS = "only a leader steps down for this: the others learn of it and stop campaigning"

IMPOSSIBLE: dict[tuple[Role, RoleEvent], str] = {
    (Role.FOLLOWER, RoleEvent.PRE_VOTE_WON): _ASKS_NOBODY,
    (Role.FOLLOWER, RoleEvent.VOTE_WON): _ASKS_NOBODY,
    (Role.FOLLOWER, RoleEvent.VOTE_LOST): _ASKS_NOBODY,
    (Role.FOLLOWER, RoleEvent.LEADER_SEEN): "it notes the leader and stays a follower",
    (Role.FOLLOWER, RoleEvent.QUORUM_LOST): _NOT_LEADING,
    (Role.FOLLOWER, RoleEvent.STEPPED_DOWN): "it has no leadership to give up",
    (Role.FOLLOWER, RoleEvent.REMOVED): _STAYS,
    (Role.PRE_CANDIDATE, RoleEvent.TIMEOUT_NOW): _FIRST_FOLLOWS,
    (Role.PRE_CANDIDATE, RoleEvent.VOTE_WON): "it has asked for pre-votes only",
    (Role.PRE_CANDIDATE, RoleEvent.QUORUM_LOST): _NOT_LEADING,
    (Role.PRE_CANDIDATE, RoleEvent.STEPPED_DOWN): "it has no leadership to give up",
    (Role.PRE_CANDIDATE, RoleEvent.REMOVED): _STAYS,
    (Role.CANDIDATE, RoleEvent.PRE_VOTE_WON): "it counts votes: late pre-votes are ignored",
    (Role.CANDIDATE, RoleEvent.TIMEOUT_NOW): _FIRST_FOLLOWS,
    (Role.CANDIDATE, RoleEvent.QUORUM_LOST): _NOT_LEADING,
    (Role.CANDIDATE, RoleEvent.STEPPED_DOWN): "it has no leadership to give up",
    (Role.CANDIDATE, RoleEvent.REMOVED): _STAYS,
    (Role.LEADER, RoleEvent.ELECTION_DUE): "a leader has no election timeout",
    (Role.LEADER, RoleEvent.PRE_VOTE_WON): _ASKS_NOBODY,
    (Role.LEADER, RoleEvent.TIMEOUT_NOW): "no other replica leads its term: the message is refused",
    (Role.LEADER, RoleEvent.VOTE_WON): "it has won: the votes that follow are ignored",
    (Role.LEADER, RoleEvent.VOTE_LOST): "it has won: the votes that follow are ignored",
    (Role.LEADER, RoleEvent.LEADER_SEEN): "no other replica leads its term: the message is refused",
}


def next_role(role: Role, event: RoleEvent) -> Role:
    """Return the role that follows `role` after `event`. Raises AssertionError if `TRANSITIONS`
    does not allow the event."""
    following = TRANSITIONS.get((role, event))
    if following is None:
        why = IMPOSSIBLE[role, event]
        raise AssertionError(f"{event.name} cannot happen to a {role.name}: {why}")
    return following


@dataclass(slots=True)
class Incoming:
    """A snapshot that a follower is receiving. It is dropped when the leader changes."""

    meta: SnapshotMeta
    cursor: int
    """The follower expects the chunk that starts at this byte position."""
    reply_due: bool = False
    """True while the follower still has to request the next chunk."""


@dataclass(slots=True)
class Follower:
    """What a replica tracks only as a follower, which may not know a leader yet."""

    since_us: int
    """The election timer runs from this time, when the leader was last heard or the wait for one
    began."""
    timeout_us: int
    covered: bool = False
    """True while the shared heartbeat from the leader's process stands in for this group's own. The
    election timer is then off."""
    matched: int = 0
    """Up to this index the log is known to match that of the current term's leader."""
    acked: int = 0
    """The largest index that was acknowledged to the current leader."""
    ack_due: bool = False
    incoming: Incoming | None = None
    paused: bool = False
    """True while the follower waits for a disk read, which it needs to advance its commit index or
    to truncate its log."""
    paused_commit: int = 0
    """The follower will advance its commit index to this value, once the entry's end offset (the
    new high watermark) has been read from the disk."""
    paused_append: AppendRequest | None = None
    """An append that truncates the log, to be retried once the data that the truncation needs has
    been read from the disk."""


@dataclass(slots=True)
class Candidate:
    """The state of one campaign. The replica's role tells whether it is a pre-vote or a vote."""

    due_us: int
    """The campaign times out at this time."""
    resend_us: int
    """At this time, the requests are sent again to voters that have not replied."""
    timeout_us: int
    """Requests are resent at this interval. It doubles each time, because many simultaneous
    elections may be slowing the voters down."""
    began_us: int = 0
    repeated: bool = False
    """Whether the requests were sent more than once."""
    votes: dict[ReplicaId, bool] = field(default_factory=dict)
    """Whether each voter granted its vote. Only a voter's first reply counts."""
    forced: bool = False


@dataclass(slots=True)
class ReadRounds:
    """The linearizable reads that wait for a quorum to confirm the leadership."""

    contexts: list[int] = field(default_factory=list)
    """The ids of the reads that wait for the next round of ReadIndex heartbeats to start."""
    rounds: list[tuple[int, int, int, list[int]]] = field(default_factory=list)
    """Each round that awaits its quorum is listed as (number, start time in microseconds, index to
    read at, contexts of its reads)."""
    last_round: int = 0
    waiting: int = 0


@dataclass(slots=True)
class TransferInProgress:
    """A leadership transfer, during which the leader accepts no proposals."""

    target: ReplicaId
    due_us: int = -1
    """The transfer is abandoned at this time. It is -1 until the next tick sets it."""
    told: bool = False
    limit_us: int = -1
    """No extension goes beyond this time. It is set together with the first `due_us`."""


@dataclass(slots=True)
class RaftLeader:
    """What a replica tracks only as the leader. It is discarded when the leader steps down."""

    own: Progress
    """The leader tracks its own durable index here, which counts towards a quorum like a
    follower's."""
    peers: dict[ReplicaId, Progress]
    voters: tuple[Progress, ...]
    outgoing: tuple[Progress, ...]
    first_index: int
    """The term's no-op has this index. No earlier entry is committed by counting replicas (Raft
    paper, 5.4.2)."""
    heartbeat_us: int | None
    """The leader's next heartbeats are due at this time. It is None when an idle leader, which had
    stopped its timer, has work again, until the next tick sets it."""
    check_us: int
    """At this time the leader checks that it still hears a quorum, and steps down if not."""
    silent_us: int | None = None
    """The next heartbeat to unresponsive followers is due at this time. It is saved here because
    each write to an idle leader clears the general heartbeat deadline (`heartbeat_us`), so that a
    series of writes would postpone that heartbeat for ever."""
    send_due: bool = True
    """True if there may be appends to send, so that the next `Ready` must look for them."""
    reads: ReadRounds = field(default_factory=ReadRounds)
    transfer: TransferInProgress | None = None
    departing: list[ReplicaId] = field(default_factory=list)
    """Removed replicas, to which the leader keeps replicating until they learn of their removal."""
    lease_until_us: int = 0
    """No other replica can lead before this time, so reads need no quorum. It is 0 without a lease:
    see `raftlog.core.reads`."""
    lease_void: bool = False
    """True once the leader has sent TimeoutNow in this term. It may then no longer serve reads from
    a lease, because voters may elect the chosen successor at once, even during the lease."""
