"""Deliberate bugs in restoring a cluster from disk snapshots, and in detecting cloned brokers."""

from __future__ import annotations

from typing import Any

from jepsen.mutants.table import Patch, mutant
from metadata.cluster import decisions
from metadata.cluster.decisions import recoveries
from partitions.broker import broker
from partitions.recover import restoring
from partitions.replicas.manager import ReplicaManager
from raftlog.core import divergence
from raftlog.disk.peer_rounds import write_rounds
from raftlog.engine import Engine
from raftlog.engine.network import identities
from raftlog.engine.network.identities import Identities
from raftlog.engine.network.known_timelines import KnownTimelines
from raftlog.wal.wal import Wal


@mutant()
def restore_without_new_terms(patch: Patch) -> None:
    """A restore from disk snapshots does not move the partitions to new Raft terms."""
    right = Wal.stage_hard_state

    def restore(*arguments: Any, **options: Any) -> None:
        def stage(self: Wal, group: int, state: Any) -> None:
            if not self.creation(group):
                right(self, group, state)

        patch.setattr(Wal, "stage_hard_state", stage)
        try:
            whole(*arguments, **options)
        finally:
            patch.setattr(Wal, "stage_hard_state", right)

    whole = restoring.restore
    patch.setattr(restoring, "restore", restore)


@mutant()
def reuse_forgotten_group_ids(patch: Patch) -> None:
    """After a restore, new partitions get the Raft group ids of a topic that the metadata
    forgot."""
    patch.setattr(recoveries, "GROUPS_PER_RECOVERY", 0)


@mutant()
def reuse_forgotten_producer_ids(patch: Patch) -> None:
    """After a restore, producer ids continue from the restored metadata, so some are issued
    twice."""
    right = decisions.allot_producer_ids
    patch.setattr(decisions, "allot_producer_ids", lambda *given: right(*given[:3]))


@mutant()
def know_replicas_by_their_group_alone(patch: Patch) -> None:
    """A broker ignores topic ids, so a forgotten topic's replica runs in a new topic's Raft
    group."""
    patch.setattr(ReplicaManager, "_check_topic", lambda self, group, topic: None)


@mutant()
def begin_new_groups_in_old_terms(patch: Patch) -> None:
    """After a restore, a Raft group that only a later snapshot has starts over in terms it has
    used."""
    patch.setattr(broker, "lowest_term", lambda recovery: 0)


@mutant()
def trust_committed_entries(patch: Patch) -> None:
    """A follower trusts and acknowledges its committed entries, although its leader has other
    ones."""
    patch.setattr(divergence, "_contradicts", lambda replica, index, term: False)


@mutant()
def store_no_timelines(patch: Patch) -> None:
    """A broker never stores its peers' timelines, so a snapshot of its running disk lacks them.

    A timeline lists the processes that have run on a data directory, and exposes stale copies of
    it.
    """
    patch.setattr(KnownTimelines, "_store", lambda self, replica: None)


@mutant()
def leave_peer_rounds_unsynced(patch: Patch) -> None:
    """A broker never syncs the file with its peers' latest group commits, so a disk snapshot lacks
    them.

    That file exposes stale copies of directories below feature level 10.
    """
    patch.setattr(identities, "write_rounds", lambda fs, rounds, sync: write_rounds(fs, rounds))


@mutant()
def check_only_the_peer_itself(patch: Patch) -> None:
    """Two intact brokers connect, although they have followed different copies of a third
    broker."""
    patch.setattr(Identities, "_check_third", lambda *arguments: None)


@mutant()
def vote_beside_a_clone(patch: Patch) -> None:
    """A broker votes without catching up, although a clone has acknowledged records in its name."""
    patch.setattr(Engine, "catch_up_before_voting", lambda self: None)
