"""Implements Raft for one replica of one group, as a deterministic state machine without I/O.

A `Node` is one replica. Its *host* is the code that drives it and does its I/O, normally
`raftlog.engine`. The host feeds it events (a message, a deadline that passed, a finished
write, a proposal), then takes a `Ready`: messages to send, entries and hard state to make durable,
and the commit index. The time is an argument of the events, and the random generator is an argument
of the constructor, so the same events in the same order give the same decisions.

The package keeps these rules:

- It imports none of trio, time, random, os and socket, and reads the log only through `LogReader`.
- A Ready never contains a message that claims more than what is durable. Acks, votes and all
  messages of a new term are held back until `Node.stored`.
- A write is identified by its Ready's number, and excludes the entries truncated since. So a late
  completion never confirms the entries that replaced them.
- The cost of handling a message does not depend on the length of the log.

Read `raftlog.ready` first, for the host's loop, and then the modules in this order:

    node         the public interface, which dispatches events to the protocols
    roles        the state of each role, and the table of role changes
    replica      the state that all protocols share
    log          the log's positions, and its tail in memory
    election     pre-votes and votes
    replication  the leader's side of replication, and the commit rule
    progress     what the leader knows about one follower; `loss_detection` finds lost probes
    send_budget  what may be sent on a full link, and who waits for it
    following    the follower's side of replication
    heartbeats   heartbeats, check-quorum and hibernation
    reads        linearizable reads
    snapshots    sending and receiving snapshots
    transfer     leadership transfer
    changes      membership changes by joint consensus
    membership   the active configuration, and its encoding
    quorum       the arithmetic of majorities
    throttle     the rate limit for learners
    timing       timeouts and limits
    invariants   the checks that run before each Ready
    divergence   what a replica does if its leader contradicts committed entries
"""

from raftlog.core.membership import (
    decode_configuration,
    encode_configuration,
    members_of,
    voters_of,
)
from raftlog.core.node import Node, NodeStatistics
from raftlog.core.progress import Progress, ProgressState
from raftlog.core.throttle import UNLIMITED, ReplicationThrottle
from raftlog.core.timing import Randrange, Timing

__all__ = [
    "UNLIMITED",
    "Node",
    "NodeStatistics",
    "Progress",
    "ProgressState",
    "Randrange",
    "ReplicationThrottle",
    "Timing",
    "decode_configuration",
    "encode_configuration",
    "members_of",
    "voters_of",
]
