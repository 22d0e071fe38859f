"""The follower's side of log replication (Raft paper, 5.3).

- An append is accepted only if its previous entry matches. It truncates the log only at a conflict
  of terms, so a late or repeated append never removes matching entries.
- The commit index follows the leader's, but never past the entries that are known to match.
- The ack is sent by `Node.ready` once what it claims is durable: see `ack`.
- A truncation or a commit that has to read from the disk is put off, as if the message were late.
"""

from __future__ import annotations

from contextlib import suppress

from raftlog.core import divergence, snapshots
from raftlog.core.log import check_chain, check_offset
from raftlog.core.membership import configuration_from_peer
from raftlog.core.replica import RaftReplica
from raftlog.core.roles import Follower, RaftLeader, RoleEvent
from raftlog.errors import PeerFault, WouldBlock
from raftlog.messages import AppendReply, AppendRequest, Heartbeat, HeartbeatReply
from raftlog.types import Configuration, Entry, EntryKind, LogPosition, ReplicaId


def hear_leader(replica: RaftReplica, sender: ReplicaId) -> Follower:
    """Follow `sender`, which leads the current term. PeerFault if another replica leads it."""
    state = replica.state
    replica.pledge()
    if type(state) is Follower and replica.leader == sender:
        state.since_us = replica.now_us
        return state
    if type(state) is RaftLeader or replica.leader is not None:
        raise PeerFault(
            f"group {replica.group}: {sender} claims to lead term {replica.term}, "
            f"but {replica.leader} does"
        )
    if type(state) is Follower:
        replica.leader = sender
        replica.soft_dirty = True
        replica.check_confirmed()
        state.since_us = replica.now_us
        return state
    replica.become_follower(RoleEvent.LEADER_SEEN, replica.term, sender)
    assert type(replica.state) is Follower
    return replica.state


def on_append(
    replica: RaftReplica, state: Follower, sender: ReplicaId, request: AppendRequest
) -> None:
    """Append the leader's entries, or reject them with a hint where the logs may match."""
    log = replica.log
    previous, entries = request.prev_index, request.entries
    if replica.installing is not None or (
        previous < log.commit and divergence.refuses_append(replica, request)
    ):
        return
    _check_entries(request)
    verified = previous + len(entries)
    if previous < log.commit:
        entries = _above_commit(replica, request)
        verified = max(verified, log.commit)
    elif previous > log.last_index or log.term(previous) != request.prev_term:
        _reject(replica, sender, request)
        return
    if entries:
        try:
            _store(replica, state, entries)
        except WouldBlock as error:
            state.paused_append = request
            replica.pause(state, error)
            return
        if replica.inbound is not None and replica.is_learner:
            size = sum(len(entry.payload) for entry in entries)
            replica.inbound.take(replica.now_us, size, replica.group)
    if verified > state.matched:
        state.matched = verified
    commit = min(request.commit, verified)
    if commit > log.commit:
        replica.learn_commit(state, commit)
    if log.stable >= verified:
        state.ack_due = True


def resume(replica: RaftReplica, state: Follower) -> None:
    """The host's read has ended: try again what was put off."""
    request, state.paused_append, state.paused = state.paused_append, None, False
    commit = min(state.paused_commit, replica.log.last_index)
    if commit > replica.log.commit and replica.installing is None:
        replica.learn_commit(state, commit)
    if request is not None and request.term == replica.term and replica.leader is not None:
        with suppress(PeerFault):  # as if it were lost: there is no connection to close for it
            on_append(replica, state, replica.leader, request)


def ack(replica: RaftReplica, state: Follower) -> None:
    """Tell the leader up to which index this log is durable and matches its own."""
    state.ack_due = False
    if replica.leader is not None:
        state.acked = min(replica.log.stable, state.matched)
        replica.outbox.append((replica.leader, AppendReply(replica.term, True, state.acked)))


def may_answer(replica: RaftReplica, state: Follower) -> bool:
    """Is an answer to the leader's data due, and does the limit for learners allow it?"""
    incoming = state.incoming
    is_due = state.ack_due or (incoming is not None and incoming.reply_due)
    return is_due and replica.promise_open and replica.may_acknowledge


def answer(replica: RaftReplica, state: Follower) -> None:
    """Acknowledge entries, or chunks of a snapshot, if `may_answer`."""
    if not may_answer(replica, state):
        return
    if state.ack_due:
        ack(replica, state)
    if state.incoming is not None and state.incoming.reply_due:
        snapshots.ask_next(replica, state.incoming)


def own_durable(replica: RaftReplica, state: Follower) -> None:
    """More of the log is durable: send an ack if the leader does not know that yet."""
    if min(replica.log.stable, state.matched) > state.acked:
        state.ack_due = True


def on_heartbeat(replica: RaftReplica, sender: ReplicaId, heartbeat: Heartbeat) -> None:
    """Adopt the commit index, which the leader limits to matching entries, and answer."""
    on_commit(replica, heartbeat.commit)
    replica.send(sender, HeartbeatReply(replica.term, heartbeat.context, replica.log.commit))


def on_commit(replica: RaftReplica, commit: int) -> None:
    """The leader says that this log matches its own, and is committed, up to `commit`."""
    log = replica.log
    commit = min(commit, log.last_index)
    if commit > log.commit and replica.installing is None:
        assert type(replica.state) is Follower
        replica.learn_commit(replica.state, commit)


def _check_entries(request: AppendRequest) -> None:
    entries = request.entries
    if not entries:
        return
    problem = check_chain(LogPosition(request.prev_index, request.prev_term, 0), entries)
    if not problem and entries[-1].term > request.term:
        problem = f"entry {entries[-1].index} has term {entries[-1].term}, above the leader's"
    if problem:
        raise PeerFault(f"append of term {request.term}: {problem}")


def _above_commit(replica: RaftReplica, request: AppendRequest) -> tuple[Entry, ...]:
    """The entries above this replica's commit index; those below are known to match."""
    return request.entries[replica.log.commit - request.prev_index :]


def _reject(replica: RaftReplica, sender: ReplicaId, request: AppendRequest) -> None:
    if request.prev_index == replica.log.commit and divergence.refuses_append(replica, request):
        return
    hint_index, hint_term = replica.log.conflict_search(request.prev_index, request.prev_term)
    reply = AppendReply(replica.term, False, request.prev_index, hint_index, hint_term)
    replica.send(sender, reply)


def _store(replica: RaftReplica, state: Follower, entries: tuple[Entry, ...]) -> None:
    log = replica.log
    first = _first_new(replica, entries)
    if first == len(entries):
        return
    fresh = entries[first:] if first else entries
    configurations: dict[int, Configuration] = {}
    for entry in fresh:
        if entry.kind == EntryKind.CONFIG:
            configurations[entry.index] = configuration_from_peer(entry.index, entry.payload)
    if fresh[0].index <= log.last_index:
        if fresh[0].index <= state.matched:
            raise PeerFault(f"group {replica.group}: the leader contradicts its own appends")
        replica.truncate(fresh[0].index)
    check_offset(log, fresh[0])
    for entry in fresh:
        log.append(entry)
    for index, configuration in configurations.items():
        replica.membership.append(index, configuration)


def _first_new(replica: RaftReplica, entries: tuple[Entry, ...]) -> int:
    """Position in `entries` of the first one the log does not hold."""
    log = replica.log
    overlap = min(log.last_index, entries[-1].index) - entries[0].index + 1
    if overlap <= 0:
        return 0
    if log.term(entries[overlap - 1].index) == entries[overlap - 1].term:
        return overlap  # same index and term: everything before is the same too
    for position in range(overlap):
        if log.term(entries[position].index) != entries[position].term:
            return position
    raise AssertionError("unreachable: the last overlapping entry differs")
