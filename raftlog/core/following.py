"""Implements the follower's side of log replication (Raft paper, 5.3).

- An append is accepted only if its previous entry matches. It truncates the log only at a conflict
  of terms, so a late or repeated append never removes matching entries.
- The commit index follows the leader's, but never past the entries that are known to match.
- `Node.ready` sends the ack only once the entries are durable: see `ack`.
- A truncation or a commit that has to read from the disk is postponed, as if the message were late.
"""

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
    """Record a message from `sender`, the leader of the current term, and restart the election
    timer.

    A candidate becomes a follower. Raises PeerFault if another replica leads this term.
    """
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
    """Append the leader's entries, or reject them with a hint where the two logs may match.

    For example, this log has the terms 1 1 2 2 at indexes 1 to 4, and index 2 is committed:

        Previous entry    New entries' terms   Result
        ---------------   ------------------   ------------------------------------------------
        index 4, term 2   3                    entry 5 is appended
        index 2, term 1   2                    nothing changes: entry 4 stays, but 3 is acked
        index 2, term 1   3                    entries 3 and 4 are truncated, the new 3 appended
        index 4, term 3   3                    rejected: the terms at index 4 differ
        index 6, term 3   3                    rejected: the log ends at index 4
    """
    log = replica.log
    previous, entries = request.prev_index, request.entries
    if replica.installing is not None or (
        previous < log.commit and divergence.refuses_append(replica, request)
    ):
        return
    _check_entries(request)
    # `verified` is the index up to which this append proves that both logs are equal. An append
    # that starts below the commit index is not rejected: every leader has the committed entries.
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
    # Entries after `verified` may be left over from an earlier leader. They must not be committed
    # just because the leader's commit index is higher.
    commit = min(request.commit, verified)
    if commit > log.commit:
        replica.learn_commit(state, commit)
    # Entries that are already durable, as in a repeated append, are acked at once. For the others,
    # `own_durable` schedules the ack after the sync.
    if log.stable >= verified:
        state.ack_due = True


def resume(replica: RaftReplica, state: Follower) -> None:
    """Retry the commit or the append that this follower postponed for a disk read, now that the
    read has finished."""
    request, state.paused_append, state.paused = state.paused_append, None, False
    commit = min(state.paused_commit, replica.log.last_index)
    if commit > replica.log.commit and replica.installing is None:
        replica.learn_commit(state, commit)
    if request is not None and request.term == replica.term and replica.leader is not None:
        with suppress(PeerFault):  # as if it were lost: there is no connection to close for it
            on_append(replica, state, replica.leader, request)


def ack(replica: RaftReplica, state: Follower) -> None:
    """Send the leader the index up to which this log is both durable and known to match the
    leader's."""
    state.ack_due = False
    if replica.leader is not None:
        state.acked = min(replica.log.stable, state.matched)
        replica.outbox.append((replica.leader, AppendReply(replica.term, True, state.acked)))


def may_answer(replica: RaftReplica, state: Follower) -> bool:
    """Return whether a reply to the leader's entries or snapshot chunk is due and may be sent now.

    The current term must be durable, and a learner must be within its replication throttle.
    """
    incoming = state.incoming
    is_due = state.ack_due or (incoming is not None and incoming.reply_due)
    return is_due and replica.promise_open and replica.may_acknowledge


def answer(replica: RaftReplica, state: Follower) -> None:
    """Acknowledge the leader's entries or request its next snapshot chunk, if that reply is due,
    the current term is durable, and no replication throttle forbids it."""
    if not may_answer(replica, state):
        return
    if state.ack_due:
        ack(replica, state)
    if state.incoming is not None and state.incoming.reply_due:
        snapshots.ask_next(replica, state.incoming)


def own_durable(replica: RaftReplica, state: Follower) -> None:
    """Schedule an ack if a finished sync has made matching entries durable that the leader has not
    been told about."""
    if min(replica.log.stable, state.matched) > state.acked:
        state.ack_due = True


def on_heartbeat(replica: RaftReplica, sender: ReplicaId, heartbeat: Heartbeat) -> None:
    """Adopt a heartbeat's commit index, which the leader has limited to matching entries, and
    reply."""
    on_commit(replica, heartbeat.commit)
    replica.send(sender, HeartbeatReply(replica.term, heartbeat.context, replica.log.commit))


def on_commit(replica: RaftReplica, commit: int) -> None:
    """Advance a follower's commit index to `commit`.

    There is no check of terms here, so the leader must have limited `commit` to entries that this
    follower has acknowledged.
    """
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
    """Return the request's entries above this replica's commit index. The earlier ones are known to
    match."""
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
    # Decode before changing anything, so that a malformed entry cannot leave the log truncated or
    # half appended.
    configurations: dict[int, Configuration] = {}
    for entry in fresh:
        if entry.kind == EntryKind.CONFIG:
            configurations[entry.index] = configuration_from_peer(entry.index, entry.payload)
    # The first new entry conflicts with an existing one, so that entry and all later ones are
    # deleted. Entries up to `matched` came from this same leader, which never rewrites its log.
    if fresh[0].index <= log.last_index:
        if fresh[0].index <= state.matched:
            raise PeerFault(
                f"group {replica.group}: the leader contradicts its own appends: it sent an entry "
                "that differs from the one it sent earlier for the same index"
            )
        replica.truncate(fresh[0].index)
    check_offset(log, fresh[0])
    for entry in fresh:
        log.append(entry)
    for index, configuration in configurations.items():
        replica.membership.append(index, configuration)


def _first_new(replica: RaftReplica, entries: tuple[Entry, ...]) -> int:
    """Return the position in `entries` of the first entry that the log lacks or has with another
    term, or `len(entries)` if the log has them all."""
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
