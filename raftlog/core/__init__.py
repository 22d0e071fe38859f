"""The Raft core: a deterministic state machine without I/O or a clock.

A `Node` is one replica of one group. Its host feeds it events (a message, a deadline that passed, a
finished write, a proposal), then takes a `Ready`: messages to send, entries and hard state to make
durable, the commit index. The time is an argument of the events, the random generator one of the
constructor: the same events in the same order give the same decisions.

Rules of the package:

- it imports neither trio nor time, random, os, socket, and reads the log only by `LogReader`;
- a Ready never contains a message that claims more than what is durable: acks, votes and all
  messages of a new term wait inside until `Node.stored`;
- a write is identified by its Ready's number, minus the entries truncated since, so that a late
  completion never confirms entries that replaced them;
- the cost of handling a message does not depend on the length of the log.

Where to start: `raftlog.ready` for the host's loop; `node` for the facade; `roles` for the
table of role changes; then one protocol per file: `election`, `replication` (leader),
`following` (follower), `heartbeats`, `reads`, `snapshots`, `transfer`, `changes` (of members).
`replica` is the state they share, `log` the log's view, `progress` a follower as seen by the
leader, `quorum` the arithmetic, `membership` the configuration in force. `invariants` says what
always holds, and `divergence` what a replica does if its leader breaks that.
"""

from __future__ import annotations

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
