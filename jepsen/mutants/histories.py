"""Mutants: restores from snapshots, and clones."""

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
    """The step of a restore leaves the terms of the partitions as they are."""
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
    """After a restore, new partitions get the group ids of a forgotten topic."""
    patch.setattr(recoveries, "GROUPS_PER_RECOVERY", 0)


@mutant()
def reuse_forgotten_producer_ids(patch: Patch) -> None:
    """Producer ids continue where the restored metadata has left off."""
    right = decisions.allot_producer_ids
    patch.setattr(decisions, "allot_producer_ids", lambda *given: right(*given[:3]))


@mutant()
def know_replicas_by_their_group_alone(patch: Patch) -> None:
    """A replica of a forgotten topic runs in the group of a new one."""
    patch.setattr(ReplicaManager, "_check_topic", lambda self, group, topic: None)


@mutant()
def begin_new_groups_in_old_terms(patch: Patch) -> None:
    """A group that only a later snapshot has is begun again in the terms that it has used."""
    patch.setattr(broker, "lowest_term", lambda recovery: 0)


@mutant()
def trust_committed_entries(patch: Patch) -> None:
    """A replica acknowledges its committed entries, although its leader has other ones."""
    patch.setattr(divergence, "_contradicts", lambda replica, index, term: False)


@mutant()
def store_no_timelines(patch: Patch) -> None:
    """What a broker has heard of its peers is missing in a snapshot of its running disk."""
    patch.setattr(KnownTimelines, "_store", lambda self, replica: None)


@mutant()
def leave_peer_rounds_unsynced(patch: Patch) -> None:
    """The same below feature level 10, where a file of its own has that."""
    patch.setattr(identities, "write_rounds", lambda fs, rounds, sync: write_rounds(fs, rounds))


@mutant()
def check_only_the_peer_itself(patch: Patch) -> None:
    """Two intact directories connect, although they have followed different copies of a third."""
    patch.setattr(Identities, "_check_third", lambda *arguments: None)


@mutant()
def vote_beside_a_clone(patch: Patch) -> None:
    """The process that stays votes at once, although its clone has acknowledged records."""
    patch.setattr(Engine, "catch_up_before_voting", lambda self: None)
