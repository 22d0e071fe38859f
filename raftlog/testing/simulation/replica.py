"""Runs the production code of a Raft replica on a simulated node, and reports what it does to the
invariant checker."""

from collections.abc import Callable
from typing import Protocol

from raftlog.core import Node
from raftlog.disk.segment_log import SegmentLog
from raftlog.engine import Engine, Group, MachineReplica, Outcome, SnapshotSink
from raftlog.errors import GroupOffline, NotLeader, Overloaded
from raftlog.ready import Ready
from raftlog.testing.invariants.checker import CheckedState, InvariantChecker
from raftlog.testing.invariants.directory import DirectoryModel, Image
from raftlog.testing.simulation.environment import Environment
from raftlog.testing.simulation.machine import SimMachine
from raftlog.testing.simulation.options import SimOptions
from raftlog.testing.simulation.process import SimProcess
from raftlog.testing.simulation.workload import OperationHistory
from raftlog.types import Entry, EntryKind, HardState, ReplicaId, Role, SnapshotMeta

Answer = Callable[[str, int], None]
"""A callback that receives a client operation's outcome ("ok", "fail" or "info", as in Jepsen), and
the offset that it wrote or the list length that it read."""
NEVER = 1 << 62


class ApplicationError(Exception):
    """An exception that the nemesis makes the state machine raise while it applies an entry, to
    simulate a bug in the application."""


class Home(Protocol):
    """The interface through which a simulated replica uses its Raft group (`SimGroup`): the
    options, the invariant checker and the trace."""

    id: int
    cluster: Environment
    options: SimOptions
    directories: dict[ReplicaId, DirectoryModel]
    checker: InvariantChecker
    client_history: OperationHistory

    def note(self, node: int, word: str, *details: object) -> None: ...
    def went_offline(self, replica: SimReplica, reason: str) -> None: ...


class Host(Protocol):
    """The interface through which a simulated replica uses the node that it runs on (`SimNode`):
    its process, its engine and the state of its disk."""

    id: ReplicaId
    incarnation: int
    damaged: bool

    @property
    def process(self) -> SimProcess: ...
    @property
    def engine(self) -> Engine: ...
    @property
    def full(self) -> bool: ...
    def point(self) -> None: ...


class SimReplica(MachineReplica[int]):
    """A replica of a simulated Raft group, from one start of its node to the next crash. It reports
    each step to the invariant checker."""

    def __init__(self, home: Home, host: Host) -> None:
        self.machine: SimMachine
        every = home.options.snapshot_every
        super().__init__(SimMachine(), snapshot_entries=every or NEVER, snapshot_bytes=NEVER)
        self.home = home
        self.host = host
        self.id: ReplicaId = host.id
        self.incarnation = host.incarnation
        self.process = host.process
        self.directory = home.directories[host.id]
        self.seen = CheckedState()
        self._checker = home.checker
        self._probes = home.checker.probes
        self._decided = False
        self.trouble: Exception | None = None
        """The state machine raises this injected error when it applies the next entry. It is None
        if no such fault is planned."""

    @property
    def node(self) -> Node:
        """Return the replica's Raft core. Raise GroupOffline if the replica is offline."""
        return self.group.node

    @property
    def alive(self) -> bool:
        """Return whether the replica is online and its process is running or paused."""
        return self.process.alive and self._group is not None and not self.offline_reason

    @property
    def leads(self) -> bool:
        """Return whether the replica is alive and believes that it is the leader."""
        return self.alive and self.node.role is Role.LEADER

    @property
    def digest(self) -> int:
        """A checksum over all commands that the state machine has applied, by which replicas are
        compared."""
        return self.machine.digest

    @property
    def next_offset(self) -> int:
        """Return the offset at which the next write will land. The simulated state machine is an
        append-only list, so that is its length."""
        return len(self.machine.operations)

    def note(self, word: str, *details: object) -> None:
        """Add an event of this replica, named `word`, to the simulation's event log."""
        self.home.note(self.id.node, word, *details)

    # ------------------------------------------------------------------------------- requests

    def write(self, payload: bytes, span: int, answer: Answer) -> bool:
        """Propose a write that appends `span` items to the replicated list, and pass its outcome to
        `answer`. Return False if the replica refuses it: it is not the leader, is overloaded, or
        has a full disk."""
        if self.host.full:
            self._probes["refused: disk full"] += 1
            return False

        def on_done(outcome: Outcome) -> None:
            self._answered(answer, outcome, entry)

        try:
            entry = self.group.propose(EntryKind.DATA, span, payload, on_done)
        except (NotLeader, Overloaded, GroupOffline) as error:
            self._probes[f"refused: {type(error).__name__}"] += 1
            return False
        return True

    @staticmethod
    def _answered(answer: Answer, outcome: Outcome, entry: Entry) -> None:
        answer("ok" if outcome is Outcome.DONE else "info", entry.base)

    def ask(self, answer: Answer) -> bool:
        """Start a linearizable read of the length of the replicated list, and pass the result to
        `answer`. Return False if the replica is offline."""
        now_us = self.process.now_us()

        def on_done(outcome: Outcome) -> None:
            answer("ok" if outcome is Outcome.DONE else "fail", self.next_offset)

        try:
            if now_us < self.node.lease_until_us:
                self._probes["read by lease"] += 1
            self.read(on_done)
        except GroupOffline:
            return False
        return True

    def transfer(self, target: ReplicaId) -> None:
        """Ask the leader to transfer its leadership to `target`."""
        try:
            self.node.transfer(target)
        except NotLeader:
            return
        self.group.mark_dirty()

    def change(self, voters: tuple[ReplicaId, ...], learners: tuple[ReplicaId, ...]) -> None:
        """Ask this replica, as the leader, to change the Raft group's voters and learners. The Raft
        core raises an exception if it refuses."""
        self.group.change(voters, learners)

    def campaign(self) -> None:
        """Start an election at once."""
        self.node.campaign(self.process.now_us())
        self.group.mark_dirty()

    # ---------------------------------------------------------------------------- the checker

    def recovered(self, log: SegmentLog, hard_state: HardState) -> None:
        """Check the log and hard state that a restart has recovered against the simulation's model
        of what the disk must hold."""
        image = Image(log.snapshot())
        image.entries = log.read(image.meta.position.index + 1, log.last().index + 1, 1 << 40)
        image.hard_state = hard_state
        self._probes["writes lost in a crash"] += self.directory.recovered(image)

    def joined(self, group: Group) -> None:
        """Attach the replica to its group in the engine, and check the state in which it starts."""
        self._group = group
        self._checker.started(self)
        self._checker.applied(self)

    def observed(self) -> None:
        """Run the invariant checks that follow each input to the Raft core."""
        self._checker.observed(self)

    def decided(self, ready: Ready) -> None:
        """Check a Ready (the Raft core's output) before the engine carries it out, and record its
        writes in the simulation's model of what the disk must hold."""
        self._decided = True
        self.note("ready", ready)
        checker, directory = self._checker, self.directory
        checker.decided(self, ready)
        for target, message in ready.messages:
            checker.sent(self, target, message)
        if ready.must_store:
            trusted = self.host.engine.wal.trusted_index(self.group.id)
            self._note_paths(ready, trusted)
            directory.decided(ready, trusted=trusted)

    def _note_paths(self, ready: Ready, trusted: int) -> None:
        last = self.directory.visible.last_index
        if 0 < ready.truncate_from <= trusted:
            self._probes["cut below the checkpoint"] += 1
        if ready.snapshot and ready.snapshot.done:
            if last >= ready.snapshot.meta.position.index:
                self._probes["snapshot over a log that reaches it"] += 1

    def settled(self) -> None:
        """Check that the replica's Raft core, log and state machine agree, if the engine has
        carried out a Ready (the core's output) since the last check."""
        if self._decided and self.alive and self.group.pause.is_running:
            self._decided = False
            self._checker.settled(self)

    # ---------------------------------------------------------------------------- Application

    def committed(self, index: int, offset: int) -> None:
        self.host.point()
        if self.trouble is not None:
            self.note("application fails", self.trouble)
            trouble, self.trouble = self.trouble, None
            raise trouble
        if self.applied < index:
            entries = self.directory.visible.read(self.applied + 1, index + 1)
            self._checker.learned(self, index, entries)
        super().committed(index, offset)

    def _apply(self, entry: Entry) -> None:
        if entry.base != self.next_offset:
            raise AssertionError(f"applying {entry[:5]} at offset {self.next_offset}")
        super()._apply(entry)
        self._checker.applied(self)

    def offline(self, reason: str) -> None:
        """Take the replica out of service, and fail the simulation unless its disk was damaged on
        purpose."""
        super().offline(reason)
        self.home.went_offline(self, reason)

    def read_snapshot(self, cursor: int, max_bytes: int) -> tuple[SnapshotMeta, bytes, bool]:
        """Read a chunk of the snapshot for a follower, limited to the simulation's
        `chunk_bytes`."""
        return super().read_snapshot(cursor, min(max_bytes, self.home.options.chunk_bytes))

    def receive_snapshot(self, meta: SnapshotMeta) -> SnapshotSink:
        """Begin to receive a leader's snapshot. If that interrupts an earlier transfer, count it
        for the simulation's coverage statistics."""
        if self.group.sink is not None:
            self._probes["snapshot interrupted"] += 1
        return super().receive_snapshot(meta)

    def install(self, meta: SnapshotMeta, data: bytes) -> None:
        self.host.point()
        self._probes["snapshot installed while one was taken"] += self._snapshots.under_way
        super().install(meta, data)
        self._probes["snapshot installed"] += 1
        self._checker.applied(self)
