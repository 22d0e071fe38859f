"""Deliberate bugs in restoring a cluster from disk snapshots, and in detecting brokers that run on
a copy of a data directory."""

from typing import Any

from jepsen.mutants.table import Patch, mutant
from metadata.cluster import decisions
from metadata.cluster.decisions import recoveries
from partitions.broker.assembly import broker
from partitions.broker.coordinators.transactions.coordinator import TransactionCoordinator
from partitions.broker.recover import restoring
from partitions.broker.replicas.assignments import AssignedReplicas
from partitions.protocol.errors import ErrorCode
from raftlog.core import divergence
from raftlog.disk.peer_rounds import write_rounds
from raftlog.engine import Engine
from raftlog.engine.network import identities
from raftlog.engine.network.first_vote import FirstVote
from raftlog.engine.network.identities import Identities
from raftlog.engine.network.known_timelines import KnownTimelines
from raftlog.wal.wal import Wal


@mutant()
def restore_without_new_terms(patch: Patch) -> None:
    """Plant a bug: restoring a cluster from disk snapshots leaves the partitions in their old Raft
    terms, instead of moving them to terms that have never been used."""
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
def answer_a_commit_before_its_markers(patch: Patch) -> None:
    """Plant a bug: EndTxn is answered before the markers are written, so a restore can abort it."""
    patch.setattr(
        TransactionCoordinator, "after_commit_markers", lambda _, name, done: done(ErrorCode.NONE)
    )


@mutant()
def reuse_forgotten_group_ids(patch: Patch) -> None:
    """Plant a bug: after a cluster is restored from disk snapshots, new partitions reuse the Raft
    group ids of topics that were created after the metadata's snapshot."""
    patch.setattr(recoveries, "GROUPS_PER_RECOVERY", 0)


@mutant()
def list_brokers_from_before_a_restore(patch: Patch) -> None:
    """Plant a bug: a restored cluster gives clients the addresses that brokers had in the
    snapshots. In a clone, these are the original's."""
    patch.setattr(recoveries, "_without_listeners", lambda image: [])


@mutant()
def reuse_forgotten_producer_ids(patch: Patch) -> None:
    """Plant a bug: after a cluster is restored from disk snapshots, producer ids continue from the
    snapshot's counter, so the ids issued since the snapshot are issued again."""
    right = decisions.allot_producer_ids
    patch.setattr(decisions, "allot_producer_ids", lambda *given: right(*given[:3]))


@mutant()
def know_replicas_by_their_group_alone(patch: Patch) -> None:
    """Plant a bug: a broker identifies a replica on its disk by the Raft group id alone, without
    checking the topic id. If the metadata has lost a topic and reused its group id, the old topic's
    replica joins the new topic's group."""
    patch.setattr(AssignedReplicas, "_check_topic", lambda self, group, topic: None)


@mutant()
def begin_new_groups_in_old_terms(patch: Patch) -> None:
    """Plant a bug: after a cluster is restored from disk snapshots, newly created Raft groups begin
    in the lowest term, instead of one that has never been used.

    The snapshots may be of different ages. If a disk with a later snapshot already has entries of
    such a group, the new group writes different entries in the same terms.
    """
    patch.setattr(broker, "lowest_term", lambda recovery: 0)


@mutant()
def trust_committed_entries(patch: Patch) -> None:
    """Plant a bug: a follower does not notice that the leader's log contradicts entries which the
    follower has committed, and acknowledges them as if both logs matched."""
    patch.setattr(divergence, "_contradicts", lambda replica, index, term: False)


@mutant()
def store_no_timelines(patch: Patch) -> None:
    """Plant a bug: a broker does not save to disk its record of each peer's restarts, by which it
    recognizes a peer that runs on a stale copy of a data directory. If the broker is then restored
    from a disk snapshot that was taken while it ran, it accepts such a peer."""
    patch.setattr(KnownTimelines, "_store", lambda self, replica: None)


@mutant()
def leave_peer_rounds_unsynced(patch: Patch) -> None:
    """Plant a bug: a broker never syncs the file that records how far each peer's write-ahead log
    has advanced, so a disk snapshot lacks these positions.

    Below feature level 10, brokers need that file to recognize a peer that runs on a stale copy of
    its data directory.
    """
    patch.setattr(identities, "write_rounds", lambda fs, rounds, sync: write_rounds(fs, rounds))


@mutant()
def check_only_the_peer_itself(patch: Patch) -> None:
    """Plant a bug: two brokers accept each other's connection without comparing what they know of
    the other brokers. They then miss that each has followed a different copy of a third broker's
    data directory."""
    patch.setattr(Identities, "_check_third", lambda *arguments: None)


@mutant()
def vote_beside_a_clone(patch: Patch) -> None:
    """Plant a bug: a broker votes in Raft elections without catching up first, although another
    process, started from a copy of its data directory, has acknowledged records under its node
    id."""
    patch.setattr(Engine, "catch_up_before_voting", lambda self: None)


@mutant()
def stay_beside_a_clone(patch: Patch) -> None:
    """Plant a bug: a broker without peers goes on after it has heard that its clone has voted."""
    patch.setattr(Identities, "_give_way", lambda self, reason: None)


@mutant()
def vote_at_once_after_a_start(patch: Patch) -> None:
    """Plant a bug: a process votes as soon as it has reached one peer, before it can have heard of
    a clone that has reached another."""
    patch.setattr(FirstVote, "_has_heard_all", lambda self, group: True)


@mutant()
def ignore_reports_of_a_clone(patch: Patch) -> None:
    """Plant a bug: a process that has just started does not delay its first vote any further when a
    peer reports a second process of its node."""
    patch.setattr(FirstVote, "clone_reported", lambda self: None)


@mutant()
def forget_every_lost_peer(patch: Patch) -> None:
    """Plant a bug: a broker forgets a disconnected peer's process although it worked with it."""
    patch.setattr(KnownTimelines, "_confirm", lambda self: None)
