"""raftlog: replicated logs by Raft, many groups on one write-ahead log, for one process.

It knows nothing of Kafka, topics or brokers. An application implements a `StateMachine` (apply a
command, save and restore the state), or an `Application` with a `GroupLog` if it needs more
control. It gets elections, replication, durable votes, linearizable reads, snapshots, membership
changes and leadership transfer.

`docs/reference/compatibility.md` lists what is public.
`docs/embed/raftlog.md` is the guide, `docs/examples/counter.py` a minimal service.

- A service: `StateMachine`, given to `raftlog.host.RaftHost` (trio, real sockets and files).
- The same on another event loop or in a simulation: `Engine`, `open_groups`, `StateMachines` of
  `MachineReplica`s; implement the protocols `Reactor`, `FileSystem` and `Transport` for them.
- A service with its own log and snapshots: `Application`, `Group`, `Outcome`, `GroupLog`.
- Membership and positions: `ReplicaId`, `Configuration`, `Entry`, `SnapshotMeta`, `SoftState`.
- Errors: `RaftError` and its subclasses.

The modules, from the inside out:

- `types`, `messages`, `ready`, `errors`, `storage`, `seams`: shared types; frozen values and
  protocols, no behaviour.
- `boundary`: which unexpected exceptions end a request or a periodic run, and which the process.
- `core`: the Raft algorithm for one group, without I/O. It takes events and the time, and returns
  `Ready`.
- `codec`: encodes and decodes the messages of one group.
- `wal`: the write-ahead log and its recovery.
- `disk`: the data directory: its identity, the file system and a generic GroupLog.
- `engine`: runs many groups over one WAL and one link per peer, also without I/O of its own.
- `system`: all that differs between operating systems and builds of Python.
- `host`: trio sockets, timers and storage threads for an engine. Not imported from here.
- `testing`: virtual time, network and disk; the invariants; the simulated cluster.

Rules: the core and the engine import neither trio nor time, random, os or socket; a message never
claims more than what is durable; a failed disk write ends the process; every length is bounded.
Modules of this package import names from the module that defines them, not from `raftlog`.

To read the code, begin with `types`, then `ready`, then `core.node`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftlog import former_names
from raftlog.lazy_exports import from_modules

if TYPE_CHECKING:
    from raftlog.core import NodeStatistics, Timing
    from raftlog.engine import (
        Application,
        Engine,
        EngineStatistics,
        Group,
        GroupKeeper,
        MachineReplica,
        Outcome,
        SnapshotSink,
        StateMachine,
        StateMachines,
        Transport,
        open_groups,
    )
    from raftlog.errors import (
        CannotSave,
        ChangeRefused,
        Compacted,
        CorruptLog,
        DiskFailed,
        GroupOffline,
        Misconfigured,
        NotLeader,
        OutcomeUnknown,
        Overloaded,
        PeerFault,
        RaftError,
    )
    from raftlog.ready import SoftState
    from raftlog.seams import File, FileSystem, Reactor, Timer
    from raftlog.storage import Checkpoint, GroupLog, LogReader
    from raftlog.types import (
        Buffer,
        Configuration,
        Entry,
        EntryKind,
        HardState,
        LogPosition,
        ReplicaId,
        Role,
        SnapshotMeta,
    )

__version__ = "0.5.0"
"""Of both wheels."""

__all__ = [
    # a service
    "StateMachine",
    "Timing",
    "SoftState",
    "Role",
    # running groups in an engine
    "Engine",
    "EngineStatistics",
    "MachineReplica",
    "StateMachines",
    "GroupKeeper",
    "open_groups",
    "Application",
    "SnapshotSink",
    "Group",
    "Outcome",
    "NodeStatistics",
    # protocols that a host implements
    "Reactor",
    "Timer",
    "FileSystem",
    "File",
    "Transport",
    "GroupLog",
    "LogReader",
    "Checkpoint",
    # values
    "Buffer",
    "Configuration",
    "Entry",
    "EntryKind",
    "HardState",
    "LogPosition",
    "ReplicaId",
    "SnapshotMeta",
    # errors
    "RaftError",
    "NotLeader",
    "OutcomeUnknown",
    "Overloaded",
    "CannotSave",
    "ChangeRefused",
    "Compacted",
    "GroupOffline",
    "CorruptLog",
    "DiskFailed",
    "PeerFault",
    "Misconfigured",
]

if not TYPE_CHECKING:
    _find = from_modules(
        __name__, "types errors ready seams storage core engine", frozenset(__all__)
    )
    __getattr__ = former_names.with_former(__name__, former_names.OF_ENGINE, _find)
    __all__ += [*former_names.OF_ENGINE]  # noqa: PLE0604
