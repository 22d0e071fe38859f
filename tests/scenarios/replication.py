"""Mistakes with appends, commits, snapshots, and leaders that no longer are."""

from typing import Any

from pytest import MonkeyPatch

from raftlog.core import divergence, following, replication, snapshots
from raftlog.core.log import RaftLog
from raftlog.core.node import Node
from raftlog.core.progress import Progress
from raftlog.core.replica import RaftReplica
from raftlog.core.roles import Candidate, RaftLeader, RoleEvent
from raftlog.types import Role


def believes_any_commit(patch: MonkeyPatch) -> None:
    """A follower adopts the commit index of an append, even beyond the verified part of its log."""
    right = following.on_append

    def on_append(replica: Any, state: Any, sender: Any, request: Any) -> None:
        right(replica, state, sender, request)
        commit = min(request.commit, replica.log.last_index)
        if commit > replica.log.commit:
            replica.advance_commit(commit)

    patch.setattr(following, "on_append", on_append)


def commits_when_a_snapshot_begins(patch: MonkeyPatch) -> None:
    """The first chunk of a snapshot advances the commit index, whatever the log contains."""
    right = snapshots.on_chunk

    def on_chunk(replica: Any, state: Any, sender: Any, chunk: Any) -> None:
        commit = min(chunk.meta.position.index, replica.log.last_index)
        if commit > replica.log.commit:
            replica.advance_commit(commit)
        right(replica, state, sender, chunk)

    patch.setattr(snapshots, "on_chunk", on_chunk)


def cuts_what_is_committed(patch: MonkeyPatch) -> None:
    """Committed entries can be replaced like any others."""

    def above(replica: Any, request: Any) -> Any:
        replica.log.commit = min(replica.log.commit, request.prev_index)
        replica.state.matched = 0
        return request.entries

    patch.setattr(following, "_above_commit", above)
    patch.setattr(divergence, "_contradicts", lambda replica, index, term: False)


def believes_old_rejections(patch: MonkeyPatch) -> None:
    """A rejection resets the leader's progress, whatever has been acknowledged since."""

    def rejected(replica: Any, leader: Any, progress: Any, reply: Any) -> None:
        found, _ = replica.log.conflict_search(reply.hint_index, reply.hint_term)
        progress.match = min(progress.match, found)
        progress.probe(min(reply.index, found + 1))
        leader.send_due = True

    patch.setattr(replication, "_rejected", rejected)


def believes_any_ack(patch: MonkeyPatch) -> None:
    """An acknowledgement beyond the end of the leader's log counts for the whole log."""
    right = replication.on_append_reply

    def on_reply(replica: Any, leader: Any, progress: Any, reply: Any) -> None:
        index = min(reply.index, replica.log.last_index)
        right(replica, leader, progress, reply._replace(index=index))

    patch.setattr(replication, "on_append_reply", on_reply)


def counts_learners(patch: MonkeyPatch) -> None:
    """Acknowledgements of all replicas count for the commit, including learners."""
    right = replication.advance_commit

    def advance(replica: Any, leader: RaftLeader) -> None:
        voters, leader.voters = leader.voters, (leader.own, *leader.peers.values())
        right(replica, leader)
        leader.voters = voters

    patch.setattr(replication, "advance_commit", advance)


def leads_on_in_later_terms(patch: MonkeyPatch) -> None:
    """A deposed leader adopts the new term and continues to lead."""
    right = RaftReplica.become_follower

    def become(self: RaftReplica, event: RoleEvent, term: int, leader: Any) -> None:
        if type(self.state) is RaftLeader and event is RoleEvent.HIGHER_TERM:
            confirmed = self.confirmed
            self.promise(term, None)
            self.confirmed = confirmed
        else:
            right(self, event, term, leader)

    patch.setattr(RaftReplica, "become_follower", become)


def resumes_its_leadership(patch: MonkeyPatch) -> None:
    """After a restart, a replica that voted for itself in the last term considers itself its
    leader."""
    right = Node.__init__

    def init(self: Node, *arguments: Any) -> None:
        right(self, *arguments)
        replica = self._replica
        if replica.vote == replica.me:
            replica.state, replica.role = Candidate(0, 0, 0), Role.CANDIDATE
            replication.lead(replica)

    patch.setattr(Node, "__init__", init)


def counts_itself_when_it_proposes(patch: MonkeyPatch) -> None:
    """The leader counts its own entries before they are on disk."""
    right = replication.broadcast

    def broadcast(replica: Any, leader: RaftLeader) -> None:
        leader.own.match = replica.log.last_index
        replication.advance_commit(replica, leader)
        right(replica, leader)

    patch.setattr(replication, "broadcast", broadcast)


def takes_a_purged_entry_for_a_conflict(patch: MonkeyPatch) -> None:
    """An append is refused if its previous entry is part of the snapshot."""
    right = following.on_append

    def on_append(replica: Any, state: Any, sender: Any, request: Any) -> None:
        if request.prev_index < replica.log.start.index:
            following._reject(replica, sender, request)
        else:
            right(replica, state, sender, request)

    patch.setattr(following, "on_append", on_append)


def keeps_entries_that_conflict_with_a_snapshot(patch: MonkeyPatch) -> None:
    """A log that reaches the snapshot's index is assumed to have the same entry there."""
    patch.setattr(
        RaftLog, "matches", lambda self, index, term: self.start.index <= index <= self.last_index
    )


def drops_what_follows_a_snapshot(patch: MonkeyPatch) -> None:
    """A snapshot always replaces the whole log."""
    patch.setattr(RaftLog, "matches", lambda self, index, term: False)


def believes_completions_across_a_snapshot(patch: MonkeyPatch) -> None:
    """A write that was in progress when the log was replaced counts for the new log."""

    patch.setattr(RaftReplica, "clip_writes", lambda self, last: None)


def takes_writes_while_it_hands_over(patch: MonkeyPatch) -> None:
    """The leader accepts writes during a transfer, so the target has to follow a growing log."""
    right = replication.propose

    def propose(replica: Any, kind: Any, span: int, payload: bytes) -> Any:
        leader = replica.state
        transfer = getattr(leader, "transfer", None)
        if transfer is None:
            return right(replica, kind, span, payload)
        leader.transfer = None
        try:
            return right(replica, kind, span, payload)
        finally:
            leader.transfer = transfer

    patch.setattr(replication, "propose", propose)


def hands_over_for_ever(patch: MonkeyPatch) -> None:
    """A failed transfer is never aborted."""
    patch.setattr("raftlog.core.transfer.tick", lambda replica, leader: None)


def sleeps_before_the_commit_is_known(patch: MonkeyPatch) -> None:
    """A group hibernates although a follower does not know the commit index."""
    patch.setattr(Progress, "settled", lambda self, last, commit: self.match == last)


def sleeps_over_what_is_missing(patch: MonkeyPatch) -> None:
    """A follower that once had all entries is assumed to still have them."""
    patch.setattr(
        Progress, "settled", lambda self, last, commit: self.covered or self.match == last
    )
