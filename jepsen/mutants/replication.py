"""Deliberate bugs in Raft's replication, commits and reads."""

from typing import Any

from jepsen.mutants.table import Patch, mutant
from raftlog.core import following, reads, replication
from raftlog.core.node import Node
from raftlog.core.roles import RaftLeader
from raftlog.errors import WouldBlock
from raftlog.messages import AppendReply, AppendRequest
from raftlog.ready import ReadState
from raftlog.types import ReplicaId


@mutant(fault=1)
def ack_before_sync(patch: Patch) -> None:
    """Plant a bug: a follower acknowledges entries that are only in the page cache."""
    right = following.on_append

    def on_append(replica: Any, state: Any, sender: Any, request: AppendRequest) -> None:
        right(replica, state, sender, request)
        state.ack_due = True

    def ack(replica: Any, state: Any) -> None:
        state.ack_due = False
        if replica.leader is not None:
            index = min(replica.log.last_index, state.matched)
            replica.outbox.append((replica.leader, AppendReply(replica.term, True, index)))

    patch.setattr(following, "on_append", on_append)
    patch.setattr(following, "ack", ack)


@mutant(fault=1)
def count_itself_before_sync(patch: Patch) -> None:
    """Plant a bug: the leader considers its own entries durable as soon as they are written."""
    right = replication.broadcast

    def broadcast(replica: Any, leader: RaftLeader) -> None:
        leader.own.match = replica.log.last_index
        right(replica, leader)

    patch.setattr(replication, "broadcast", broadcast)


@mutant(fault=2)
def count_a_minority(patch: Patch) -> None:
    """Plant a bug: the leader commits an entry with one replica fewer than a majority."""
    patch.setattr(replication, "agreed", lambda values: sorted(values)[len(values) // 2 + 1])


@mutant(fault=4)
def commit_old_terms_by_counting(patch: Patch) -> None:
    """Plant the bug of figure 8 in the Raft paper: a leader commits entries of earlier terms by
    counting their replicas."""
    right = replication.advance_commit

    def advance(replica: Any, leader: RaftLeader) -> None:
        leader.first_index = 0
        right(replica, leader)

    patch.setattr(replication, "advance_commit", advance)


@mutant(fault=6)
def cut_to_commit_for_a_new_leader(patch: Patch) -> None:
    """Plant a bug: when a follower gets a new leader, it truncates its log to its own high
    watermark, as Kafka did before KIP-101."""
    right = following.on_append

    def on_append(replica: Any, state: Any, sender: Any, request: AppendRequest) -> None:
        log = replica.log
        if not state.matched and replica.installing is None and log.commit < log.last_index:
            try:
                replica.truncate(log.commit + 1)
            except WouldBlock as error:
                state.paused_append = request
                replica.pause(state, error)
                return
        right(replica, state, sender, request)

    patch.setattr(following, "on_append", on_append)


@mutant(fault=7)
def keep_what_conflicts(patch: Patch) -> None:
    """Plant a bug: a follower keeps its entries that conflict with the leader's (same index,
    another term), instead of truncating them."""
    right = following._first_new

    def first_new(replica: Any, entries: Any) -> int:
        overlap = replica.log.last_index - entries[0].index + 1
        return min(len(entries), overlap) if overlap > 0 else right(replica, entries)

    patch.setattr(following, "_first_new", first_new)


@mutant(fault=9)
def read_without_a_quorum(patch: Patch) -> None:
    """Plant a bug: a leader serves reads without confirming its leadership."""

    def ask(replica: Any, context: int, now_us: int) -> None:
        leads = type(replica.state) is RaftLeader
        replica.reads.append(ReadState(context, replica.log.commit if leads else -1))

    patch.setattr(reads, "ask", ask)


@mutant()
def vouch_for_what_a_follower_once_knew(patch: Patch) -> None:
    """Plant a bug: a leader assumes that a restarted follower still knows the commit index that it
    knew before.

    The leader therefore sends no heartbeats for this Raft group, and relies on the one heartbeat
    that two brokers share for all their groups. The restarted follower does not accept that
    substitute, and so never hears from its leader.
    """
    cover = Node.cover

    def stale(self: Node, replica: ReplicaId, covered: bool) -> None:
        state = self._replica.state
        progress = state.peers.get(replica) if type(state) is RaftLeader else None
        known = 0 if progress is None else progress.known_commit
        cover(self, replica, covered)
        if progress is not None:
            progress.known_commit = known

    patch.setattr(Node, "cover", stale)


@mutant(fault=18)
def append_while_a_snapshot_is_installed(patch: Patch) -> None:
    """Plant a bug: entries are appended to a log that is being replaced by a snapshot."""
    right = following.on_append

    def on_append(replica: Any, state: Any, sender: Any, request: Any) -> None:
        installing, replica.installing = replica.installing, None
        right(replica, state, sender, request)
        replica.installing = installing

    patch.setattr(following, "on_append", on_append)
