"""Deliberate bugs in the reassignment of replicas, and in changes of a Raft group's voters."""

from dataclasses import replace
from typing import Any

from jepsen.mutants.table import Patch, mutant
from partitions.broker.assembly.store_members import FollowedVoters
from partitions.broker.replicas import preferred_leaders
from partitions.broker.replicas.assignments import AssignedReplicas
from raftlog.core import Node, changes, replication
from raftlog.core.progress import ProgressState
from raftlog.core.replica import RaftReplica
from raftlog.engine import Group, reconfiguration


@mutant()
def delete_replicas_before_the_move(patch: Patch) -> None:
    """Plant a bug: a broker deletes its replica of a partition as soon as a reassignment away from
    it begins, before the new replicas have caught up."""
    reassigned = AssignedReplicas._reassigned

    def hasty(self: AssignedReplicas, group: int, partition: Any) -> None:
        reassigned(self, group, replace(partition, former=()))

    patch.setattr(AssignedReplicas, "_reassigned", hasty)


@mutant()
def trust_old_assignments(patch: Patch) -> None:
    """Plant a bug: after a restart, a broker creates and deletes replicas according to outdated
    metadata."""
    construct = AssignedReplicas.__init__

    def current_at_once(self: AssignedReplicas, **components: Any) -> None:
        construct(self, **components)
        self._was_current = True

    patch.setattr(AssignedReplicas, "__init__", current_at_once)


@mutant()
def count_learners(patch: Patch) -> None:
    """Plant a bug: the leader counts learners toward the majority that commits an entry."""
    right = replication.advance_commit

    def advance(replica: Any, leader: Any) -> None:
        voters = leader.voters
        leader.voters = (*voters, *[each for each in leader.peers.values() if each not in voters])
        right(replica, leader)
        if leader.voters[: len(voters)] == voters:
            leader.voters = voters

    patch.setattr(replication, "advance_commit", advance)


@mutant()
def vote_without_the_log(patch: Patch) -> None:
    """Plant a bug: a replica that was deleted and created again votes in Raft elections while its
    log is still empty, and so supports any candidate."""
    patch.setattr(RaftReplica, "is_joining", False)


@mutant()
def prefer_replicas_that_do_not_vote(patch: Patch) -> None:
    """Plant a bug: preferred leader election transfers leadership to a learner that is still
    catching up.

    The Raft core refuses that with an exception, which stops the broker.
    """
    obstacle = preferred_leaders.obstacle

    def careless(engine: Any, group: Any, target: Any) -> str | None:
        found = obstacle(engine, group, target)
        if target in group.node.configuration.voters:
            return found
        progress = group.node.progress.get(target)
        return None if progress and progress.state is ProgressState.REPLICATE else found

    def transfer(self: Group, target: Any) -> None:
        self.node.transfer(target)
        self.mark_dirty()

    patch.setattr(preferred_leaders, "obstacle", careless)
    patch.setattr(Group, "try_transfer", transfer)


@mutant()
def leave_the_store_behind(patch: Patch) -> None:
    """Plant a bug: the Raft group of the brokers' embedded key-value store keeps its initial
    voters, instead of following changes of the metadata quorum's voters."""
    patch.setattr(FollowedVoters, "_update", lambda self: None)


@mutant()
def drop_voters_for_silent_successors(patch: Patch) -> None:
    """Plant a bug: during a reassignment, the leader removes an old voter from the Raft group
    without waiting for the replica that is to replace it, if that replica is not responding at the
    moment."""
    right = reconfiguration._exchanged

    def exchanged(node: Any, wanted: Any, arriving: Any, ready: Any) -> Any:
        return right(node, wanted, [each for each in arriving if node.hears(each)], ready)

    patch.setattr(reconfiguration, "_exchanged", exchanged)


@mutant()
def promote_with_entries_on_their_way(patch: Patch) -> None:
    """Plant a bug: a learner is promoted in place of a voter as soon as the rest of the log has
    been sent to it, before it has acknowledged those entries."""

    def caught_up(self: Node, learner: Any) -> bool:
        progress = self.progress.get(learner)
        return progress is not None and changes.caught_up(self._replica, progress)

    patch.setattr(Node, "caught_up", caught_up)


@mutant()
def want_the_voters_of_a_replayed_log(patch: Patch) -> None:
    """Plant a bug: a leader that is still replaying its log already changes its Raft group's
    voters, and so acts on an outdated list of the desired voters."""
    right = reconfiguration.Reconfiguration.resume

    def resume(self: reconfiguration.Reconfiguration) -> None:
        self._is_current = lambda: True
        right(self)

    patch.setattr(reconfiguration.Reconfiguration, "resume", resume)
