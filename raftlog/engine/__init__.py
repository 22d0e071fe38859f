"""The engine: all Raft groups of one process on one write-ahead log and one link per peer.

`raftlog.core` decides for one group; the engine carries the decisions out for many, so that their
costs are shared: one group commit and one fdatasync per pass, one sendmsg per peer and pass, one
heartbeat per peer and interval, one timer for all deadlines. It is as free of I/O as the core:
time, disk and network are behind the protocols of `raftlog.seams` and `Transport`, so three engines
can run in one simulated process or as three real ones.

Rules:
- Acks and votes are sent only once they are durable: the core withholds them until `Node.stored`,
  which the engine calls only after the group commit's fdatasync succeeded.
- Any disk error reaches `Engine.fail`, which stops everything for good.
- A CorruptLog of one group takes that group offline (`offline`); the others go on.
- While entries in a group's files are being replaced, the group applies nothing (`pauses`).
- A peer's message never creates a group. A message for an unknown group is dropped and counted.

Start reading at `engine.Engine.flush`, then `network` (peers, and one heartbeat for all groups) and
`wal_recycling`. An embedder implements `group.Application`, or gives `state_machine.MachineReplica`
a state machine; `opening.open_groups` recovers a data directory and starts its groups, and
`reconfiguration` changes a group's voters.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftlog import former_names
from raftlog.engine.applied import AppliedLog
from raftlog.engine.engine import Engine
from raftlog.engine.group import Application, Group, Outcome, SnapshotSink
from raftlog.engine.network.transport import Transport
from raftlog.engine.opening import GroupKeeper, StateMachines, open_groups
from raftlog.engine.state_machine import MachineReplica, StateMachine
from raftlog.engine.statistics import EngineStatistics

__all__ = [
    "Application",
    "AppliedLog",
    "Engine",
    "EngineStatistics",
    "Group",
    "GroupKeeper",
    "MachineReplica",
    "Outcome",
    "SnapshotSink",
    "StateMachine",
    "StateMachines",
    "Transport",
    "open_groups",
]

if not TYPE_CHECKING:
    __getattr__ = former_names.with_former(__name__, former_names.OF_ENGINE)
    __all__ += [*former_names.OF_ENGINE]  # noqa: PLE0604
