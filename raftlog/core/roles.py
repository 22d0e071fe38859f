"""The roles of a replica: the state of each one, and every legal change between them.

TRANSITIONS has all role changes (Raft paper, figure 4, plus pre-vote), and `diagram` draws the
picture in docs/internals/raft-roles.md from it. Every other pair of role and event is in
IMPOSSIBLE, with the reason why it cannot happen.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum

from raftlog.core.progress import Progress
from raftlog.messages import AppendRequest
from raftlog.types import ReplicaId, Role, SnapshotMeta


class RoleEvent(Enum):
    """The events that change a role."""

    ELECTION_DUE = "no leader heard in time, or asked to campaign"
    PRE_VOTE_WON = "a quorum would vote for us"
    TIMEOUT_NOW = "the leader transfers its leadership"
    VOTE_WON = "a quorum voted for us"
    VOTE_LOST = "a quorum refused"
    LEADER_SEEN = "another leads our term"
    HIGHER_TERM = "a later term exists"
    QUORUM_LOST = "no quorum heard in time"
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
    (Role.FOLLOWER, RoleEvent.REMOVED): _STAYS,
    (Role.PRE_CANDIDATE, RoleEvent.TIMEOUT_NOW): _FIRST_FOLLOWS,
    (Role.PRE_CANDIDATE, RoleEvent.VOTE_WON): "it has asked for pre-votes only",
    (Role.PRE_CANDIDATE, RoleEvent.QUORUM_LOST): _NOT_LEADING,
    (Role.PRE_CANDIDATE, RoleEvent.REMOVED): _STAYS,
    (Role.CANDIDATE, RoleEvent.PRE_VOTE_WON): "it counts votes: late pre-votes are ignored",
    (Role.CANDIDATE, RoleEvent.TIMEOUT_NOW): _FIRST_FOLLOWS,
    (Role.CANDIDATE, RoleEvent.QUORUM_LOST): _NOT_LEADING,
    (Role.CANDIDATE, RoleEvent.REMOVED): _STAYS,
    (Role.LEADER, RoleEvent.ELECTION_DUE): "a leader has no election timeout",
    (Role.LEADER, RoleEvent.PRE_VOTE_WON): _ASKS_NOBODY,
    (Role.LEADER, RoleEvent.TIMEOUT_NOW): "no other replica leads its term: the message is refused",
    (Role.LEADER, RoleEvent.VOTE_WON): "it has won: the votes that follow are ignored",
    (Role.LEADER, RoleEvent.VOTE_LOST): "it has won: the votes that follow are ignored",
    (Role.LEADER, RoleEvent.LEADER_SEEN): "no other replica leads its term: the message is refused",
}


def next_role(role: Role, event: RoleEvent) -> Role:
    """The role after `event`; AssertionError if the table does not allow it."""
    following = TRANSITIONS.get((role, event))
    if following is None:
        why = IMPOSSIBLE[role, event]
        raise AssertionError(f"{event.name} cannot happen to a {role.name}: {why}")
    return following


def diagram() -> str:
    """The table as a Mermaid state diagram."""
    lines = ["stateDiagram-v2", "    [*] --> FOLLOWER"]
    for (role, event), after in TRANSITIONS.items():
        lines.append(f"    {role.name} --> {after.name}: {event.name}")
    return "\n".join(lines) + "\n"


@dataclass(slots=True)
class Incoming:
    """A snapshot that is being received; dropped when the leader changes."""

    meta: SnapshotMeta
    cursor: int
    """Position of the next byte to receive."""
    reply_due: bool = False
    """True if the leader waits for a request for the next chunk."""


@dataclass(slots=True)
class Follower:
    """The state of a follower, which may not know a leader yet."""

    since_us: int
    """When the leader was last heard from, or when the wait for one began."""
    timeout_us: int
    covered: bool = False
    """True while the leader's peer heartbeat covers this group."""
    matched: int = 0
    """Up to this index the log is known to match that of the current term's leader."""
    acked: int = 0
    """Largest index acknowledged to this leader."""
    ack_due: bool = False
    incoming: Incoming | None = None
    paused: bool = False
    """True while the host reads from its disk, for one of the next two."""
    paused_commit: int = 0
    """A committed index whose offset is not known yet."""
    paused_append: AppendRequest | None = None
    """The leader's last append that would truncate the log."""


@dataclass(slots=True)
class Candidate:
    """The state of a pre-vote or a vote; the replica's role tells which."""

    due_us: int
    """When this attempt times out."""
    resend_us: int
    """When to resend the requests to voters that have not answered."""
    timeout_us: int
    """The resend interval. It doubles each time, because voters may be slow from many elections."""
    votes: dict[ReplicaId, bool] = field(default_factory=dict)
    """The first answer of each voter; later ones are ignored."""
    forced: bool = False


@dataclass(slots=True)
class ReadRounds:
    """Linearizable reads that wait for a quorum to confirm the leadership."""

    contexts: list[int] = field(default_factory=list)
    """Reads without a round yet."""
    rounds: list[tuple[int, int, int, list[int]]] = field(default_factory=list)
    """Open rounds: (round number, start time in us, index to read at, contexts)."""
    last_round: int = 0
    waiting: int = 0


@dataclass(slots=True)
class TransferInProgress:
    """A leadership transfer in progress."""

    target: ReplicaId
    due_us: int = -1
    """When it times out; -1: set at the next tick."""
    told: bool = False


@dataclass(slots=True)
class RaftLeader:
    """The state of a leader in one term."""

    own: Progress
    """The progress of this replica's own durable log, which counts like a follower's."""
    peers: dict[ReplicaId, Progress]
    voters: tuple[Progress, ...]
    outgoing: tuple[Progress, ...]
    first_index: int
    """Index of the no-op: no entry before it is committed by counting (Raft paper, 5.4.2)."""
    heartbeat_us: int | None
    """When heartbeats are due; None after hibernation: set at the next tick."""
    check_us: int
    """When to check whether a quorum still answers."""
    silent_us: int | None = None
    """The former `heartbeat_us`, if it is None and silent followers wait for it."""
    send_due: bool = True
    """True if there may be new messages to send since the last `ready`."""
    reads: ReadRounds = field(default_factory=ReadRounds)
    transfer: TransferInProgress | None = None
    departing: list[ReplicaId] = field(default_factory=list)
    """Removed members that are still in `peers`, until they learn of their removal."""
    lease_until_us: int = 0
    """Until this time no other replica can lead (opt-in, see `reads`)."""
    lease_void: bool = False
    """True once TimeoutNow was sent, which ends leases in this term."""
