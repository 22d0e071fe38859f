"""Subclasses of the production engine and Raft core that report each step to the simulation's
invariant checker."""

from typing import Any

from raftlog.core import Node, Timing
from raftlog.engine import Application, Engine, Group
from raftlog.errors import PeerFault
from raftlog.messages import Message
from raftlog.ready import Ready
from raftlog.storage import GroupLog
from raftlog.testing.simulation.replica import SimReplica
from raftlog.types import Entry, EntryKind, HardState, ReplicaId, SnapshotMeta


class WatchedNode(Node):
    """A Raft state machine that reports every input and every Ready to the simulation's invariant
    checker."""

    __slots__ = ("watcher",)

    watcher: SimReplica

    def receive(self, now_us: int, sender: ReplicaId, message: Message) -> None:
        self.watcher.note("recv", sender, message)
        super().receive(now_us, sender, message)
        self.watcher.observed()

    def tick(self, now_us: int) -> None:
        self.watcher.note("tick")
        super().tick(now_us)
        self.watcher.observed()

    def stored(self, number: int) -> None:
        self.watcher.note("stored", number)
        self.watcher.directory.stored(number)
        super().stored(number)
        self.watcher.observed()

    def propose(self, kind: EntryKind, span: int, payload: bytes) -> Entry:
        entry = super().propose(kind, span, payload)
        self.watcher.note("propose", entry.index, entry.term)
        self.watcher.observed()
        return entry

    def change(self, voters: tuple[ReplicaId, ...], learners: tuple[ReplicaId, ...] = ()) -> Entry:
        entry = super().change(voters, learners)
        self.watcher.note("change", *voters, "|", *learners)
        self.watcher.observed()
        return entry

    def read(self, context: int, now_us: int = 0) -> None:
        self.watcher.note("read", context)
        super().read(context, now_us)
        self.watcher.observed()

    def transfer(self, target: ReplicaId) -> None:
        self.watcher.note("transfer", target)
        super().transfer(target)
        self.watcher.observed()

    def campaign(self, now_us: int) -> None:
        self.watcher.note("campaign")
        super().campaign(now_us)
        self.watcher.observed()

    def snapshot_taken(self, meta: SnapshotMeta) -> None:
        """Tell the Raft core that a snapshot was saved, and record that in the trace and in the
        simulation's model of the disk."""
        self.watcher.note("snapshot", meta.position.index)
        self.watcher.directory.compacted(meta)
        super().snapshot_taken(meta)

    def set_covered(self, covered: bool, now_us: int) -> None:
        """Tell the Raft core whether one heartbeat between the two brokers now replaces this
        group's own heartbeats, and note that in the trace."""
        self.watcher.note("covered" if covered else "uncovered")
        self.watcher.home.cluster.probes["covered by its leader's heartbeat"] += covered
        super().set_covered(covered, now_us)

    def learn_commit(self, commit: int) -> None:
        self.watcher.note("commit", commit)
        super().learn_commit(commit)
        how = "taken from" if self.commit >= commit else "refused in"
        self.watcher.home.cluster.probes[f"commit index {how} a peer's heartbeat"] += 1
        self.watcher.observed()

    def ready(self) -> Ready:
        ready = super().ready()
        self.watcher.decided(ready)
        return ready


def _raise_bad_message(group: int, sender: ReplicaId, fault: PeerFault) -> None:
    """Raise the fault that the engine reports, because simulated nodes must never send each other
    an invalid message."""
    raise fault


class WatchedEngine(Engine):
    """The production Raft engine, extended so that the simulation checks its replicas' invariants
    when they start and after each flush."""

    node_type = WatchedNode

    def add_group(
        self,
        group_id: int,
        log: GroupLog,
        app: Application,
        hard_state: HardState,
        timing: Timing | None = None,
        joined_after: int | None = None,
    ) -> Group:
        """Add a Raft group to the engine, after checking its recovered log and hard state against
        the simulation's model of what the disk must hold."""
        replica: Any = app
        self.on_bad_message = _raise_bad_message
        replica.recovered(log, hard_state)
        group = super().add_group(group_id, log, app, hard_state, timing, joined_after)
        assert isinstance(group.node, WatchedNode)
        group.node.watcher = replica
        replica.joined(group)
        return group

    def flush(self) -> None:
        """Carry out the Raft groups' pending writes and messages, and then check that each
        replica's Raft core, log and state machine agree."""
        super().flush()
        for group in self.groups.values():
            replica: Any = group.app
            replica.settled()
