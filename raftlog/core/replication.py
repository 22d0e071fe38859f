"""Implements the leader's side of log replication, and decides what is committed.

See the Raft paper, 5.3 and 5.4.2.

- Appends are sent in parallel with the leader's own write. The leader counts itself, like any
  follower, only up to the index that is durable on its disk.
- Only entries of the leader's own term are committed by counting; earlier ones are committed with
  them.
- A reply counts only in its own term. A rejection at or below `match` is stale.
- Heartbeat replies reveal lost appends. A follower that answers heartbeats but has not acked for an
  interval gets an empty append at the end of the entries sent to it. If it lacks entries, it
  rejects that append and reports where its log ends. Data is only sent again after a rejection: it
  may just be slow, and copies would make it slower.
- Every append, also an empty one, waits while the link to the follower is full (`send_budget`).
- A follower whose entries are not in memory is paused until they have been read. Nothing is kept
  of the attempt, because the log may be compacted or the follower's position may change meanwhile.
"""

from raftlog.core import changes, heartbeats, reads, snapshots, transfer
from raftlog.core.log import RaftLog
from raftlog.core.membership import members_of
from raftlog.core.progress import Progress, ProgressState
from raftlog.core.quorum import agreed
from raftlog.core.replica import RaftReplica
from raftlog.core.roles import RaftLeader
from raftlog.errors import Compacted, NotLeader, Overloaded, PeerFault, WouldBlock
from raftlog.messages import AppendReply, AppendRequest, HeartbeatReply
from raftlog.ready import PausedRead
from raftlog.types import Entry, EntryKind


def lead(replica: RaftReplica) -> None:
    """Become the leader after a won election: start tracking every member, and append the term's
    no-op entry."""
    log, now, configuration = replica.log, replica.now_us, replica.membership.active
    own = Progress(replica.me, log.last_index + 1, now)
    own.match = log.stable
    everyone = {
        member: own if member == replica.me else Progress(member, log.last_index + 1, now)
        for member in members_of(configuration)
    }
    state = RaftLeader(
        own=own,
        peers={member: p for member, p in everyone.items() if p is not own},
        voters=tuple(everyone[voter] for voter in configuration.voters),
        outgoing=tuple(everyone[voter] for voter in configuration.outgoing),
        first_index=log.last_index + 1,
        heartbeat_us=now + replica.timing.heartbeat_us,
        check_us=now + replica.timing.election_max_us,
    )
    replica.become_leader(state)
    _append(replica, state, EntryKind.NOOP, 0, b"")


def propose(replica: RaftReplica, kind: EntryKind, span: int, payload: bytes) -> Entry:
    """Append the application's entry, which takes `span` offsets, to the leader's log in memory,
    and return it. It is stored and sent with the next batch of Raft output. Raises NotLeader or
    Overloaded."""
    leader = replica.state
    if type(leader) is not RaftLeader or not replica.confirmed:
        raise NotLeader(_why_not(replica), replica.leader)
    if leader.transfer is not None:
        target = leader.transfer.target
        raise NotLeader(
            f"group {replica.group}: leadership is being transferred to {target}", replica.leader
        )
    if leader.own not in leader.voters and not leader.outgoing:
        # Its successor could lack later entries that another voter has, and lose the election.
        raise NotLeader(f"group {replica.group}: this leader is being removed", replica.leader)
    log = replica.log
    limit = replica.timing.max_uncommitted_bytes
    if log.uncommitted_bytes and log.uncommitted_bytes + len(payload) > limit:
        raise Overloaded(
            f"group {replica.group}: {log.uncommitted_bytes} bytes wait for a quorum, the limit "
            f"is {limit} (max_uncommitted_bytes); try again later"
        )
    if leader.heartbeat_us is not None:
        heartbeats.wake(replica, leader)
    return _append(replica, leader, kind, span, payload)


def _append(
    replica: RaftReplica, leader: RaftLeader, kind: EntryKind, span: int, payload: bytes
) -> Entry:
    log = replica.log
    entry = Entry(log.last_index + 1, replica.term, kind, log.next_offset, span, payload)
    log.append(entry)
    replica.appended_bytes += len(payload)
    leader.send_due = True
    return entry


def _why_not(replica: RaftReplica) -> str:
    if replica.leader is None:
        return f"group {replica.group} has no leader that this replica knows of"
    if replica.leader == replica.me:
        return f"group {replica.group}: this leader's first entry is not committed yet"
    return f"group {replica.group} is led by {replica.leader}"


# -- sending


def broadcast(replica: RaftReplica, leader: RaftLeader) -> None:
    """Send every follower the entries that flow control allows."""
    leader.send_due = False
    built: dict[int, tuple[AppendRequest, int]] = {}
    for progress in leader.peers.values():
        _feed(replica, leader, progress, built)


def _feed(
    replica: RaftReplica,
    leader: RaftLeader,
    progress: Progress,
    built: dict[int, tuple[AppendRequest, int]],
) -> None:
    """Send one follower as many appends as flow control allows, or start a snapshot if it needs
    compacted entries.

    `built` caches the appends of this broadcast by first index, so that followers at the same index
    share them.
    """
    log, timing = replica.log, replica.timing
    sent = False
    limit = replica.limit_to(progress.replica)
    while progress.next <= log.last_index and progress.may_send(timing) and not progress.paused:
        if limit is not None and not limit.allows(replica.now_us, progress):
            break  # until the next heartbeat
        budget = replica.budgets.get(progress.replica.node)
        if budget is not None and not budget.reserve(progress.backlog):
            estimate = (log.last_index + 1 - progress.next) * replica.entry_bytes
            unsent = progress.backlog.size(replica.appended_bytes, estimate)
            budget.queue(replica.group, progress.replica, progress.backlog, unsent)
            break
        item = built.get(progress.next) or _build(replica, progress)
        if item is None:
            break
        built[progress.next] = item
        request, size = item
        last = request.prev_index + len(request.entries)
        replica.send(progress.replica, request)
        progress.sent(last, size, replica.now_us)
        progress.backlog.sent(size, reaches_commit=last >= log.commit)
        if budget is not None:
            budget.used_bytes += size
        if progress.match >= replica.catch_up_index(leader):
            progress.caught_up_us = replica.now_us
        if limit is not None:
            limit.take(replica.now_us, size, progress)
        progress.told_commit = max(progress.told_commit, min(request.commit, last))
        sent = True
    if timing.eager_commit and not sent:
        if progress.told_commit < min(log.commit, progress.match):
            heartbeats.tell_commit(replica, leader, progress)


def resume(replica: RaftReplica, leader: RaftLeader, progress: Progress) -> None:
    """Continue to replicate to a follower, now that the entries or the snapshot chunk that it needs
    have been read from the disk."""
    progress.paused = False
    progress.backlog.read_ended()
    if progress.state is ProgressState.SNAPSHOT:
        snapshots.ask(replica, progress)
    else:
        leader.send_due = True


def take_turn(replica: RaftReplica, leader: RaftLeader, progress: Progress) -> None:
    """Send a follower the message that has waited for the link."""
    progress.backlog.begin_turn()
    if progress.state is ProgressState.SNAPSHOT:
        snapshots.ask(replica, progress)
    else:
        before = progress.next
        _feed(replica, leader, progress, {})
        if progress.next == before:
            _check_overdue(replica, leader, progress)
    progress.backlog.end_turn()


def _build(replica: RaftReplica, progress: Progress) -> tuple[AppendRequest, int] | None:
    """Return the follower's next append and its payload bytes.

    Return None instead after pausing the follower for a disk read, or starting its snapshot.
    """
    log, low = replica.log, progress.next
    try:
        previous_term = log.term(low - 1)
        entries = log.entries(low, replica.timing.max_append_bytes)
    except WouldBlock as error:
        progress.paused = True
        replica.paused += (PausedRead(progress.replica, error),)
        return None
    except Compacted:
        snapshots.begin(replica, progress)
        return None
    size = 0
    for entry in entries:
        size += len(entry.payload)
    replica.entry_bytes = (replica.entry_bytes + size // (entries[-1].index + 1 - low)) // 2
    return AppendRequest(replica.term, low - 1, previous_term, log.commit, entries), size


# -- replies


def on_append_reply(
    replica: RaftReplica, leader: RaftLeader, progress: Progress, reply: AppendReply
) -> None:
    """Handle a follower's ack or rejection."""
    if not reply.accepted:
        _rejected(replica, leader, progress, reply)
        return
    log = replica.log
    if reply.index > log.last_index:
        raise PeerFault(f"ack of index {reply.index}, but the log ends at {log.last_index}")
    news = progress.acked(reply.index, replica.catch_up_index(leader), replica.now_us)
    if progress.state is not ProgressState.REPLICATE and _logs_meet(progress, reply, log):
        progress.replicate()
    if progress.next <= log.last_index:
        leader.send_due = True
    else:
        progress.backlog.emptied(replica.appended_bytes)
    if news:
        advance_commit(replica, leader)
        if replica.state is not leader:
            return  # the commit completed its own removal
        if replica.timing.eager_commit and progress.told_commit < log.commit:
            leader.send_due = True
        if leader.transfer is not None:
            transfer.advance(replica, leader, progress)


def _logs_meet(progress: Progress, reply: AppendReply, log: RaftLog) -> bool:
    if progress.state is ProgressState.PROBE:
        return reply.index >= progress.match
    return progress.match >= log.start.index


def _rejected(
    replica: RaftReplica, leader: RaftLeader, progress: Progress, reply: AppendReply
) -> None:
    # The follower has since acknowledged the rejected index, or is being sent a snapshot: the
    # rejection is stale.
    if reply.index <= progress.match or progress.state is ProgressState.SNAPSHOT:
        return
    highest = reply.index
    # While probing, only two rejections are current: that of the probe, whose previous index is
    # `next - 1`, and that of the empty append with which `_show_end` follows the probe.
    if progress.state is ProgressState.PROBE:
        if reply.index == progress.probe_end and progress.loss.has_checked:
            highest = progress.next  # a late rejection must not undo steps back
        elif reply.index != progress.next - 1:
            return
    # The hint is the follower's last entry that could match. Skip this log's entries of later terms
    # too, so that each round trip goes back by a whole term and not by one entry.
    found, _ = replica.log.conflict_search(reply.hint_index, reply.hint_term)
    progress.probe(min(highest, found + 1))
    leader.send_due = True


def on_heartbeat_reply(
    replica: RaftReplica, leader: RaftLeader, progress: Progress, reply: HeartbeatReply
) -> None:
    """Handle a follower's reply to a heartbeat: note its commit index and read round, and retry
    replication if its ack is overdue."""
    if reply.commit > progress.known_commit:
        progress.known_commit = reply.commit
    if reply.context:
        reads.acknowledge(replica, leader, progress, reply.context)
    if progress.match < replica.log.last_index:
        _check_overdue(replica, leader, progress)


def _check_overdue(replica: RaftReplica, leader: RaftLeader, progress: Progress) -> None:
    since_us = max(progress.progress_us, progress.loss.next_check_us)
    if replica.now_us - since_us < replica.timing.heartbeat_us:
        return
    # The follower is alive, but has acked nothing for a heartbeat interval, so an append or its ack
    # may be lost. Ask what has arrived.
    if progress.probe_end:
        _show_end(replica, progress, progress.probe_end)
    elif progress.state is ProgressState.PROBE:
        leader.send_due = True
    elif progress.state is ProgressState.REPLICATE and progress.inflight:
        _show_end(replica, progress, progress.next - 1)


def _show_end(replica: RaftReplica, progress: Progress, previous: int) -> None:
    """Send an empty append after index `previous`, the last one sent, so that the follower either
    acks everything or rejects it with a hint."""
    if not replica.reserve_or_queue(progress):
        return
    progress.loss.check_sent(replica.now_us)
    progress.progress_us = replica.now_us
    log = replica.log
    if previous < log.start.index:
        snapshots.begin(replica, progress)  # the unanswered entries are compacted
        return
    request = AppendRequest(replica.term, previous, log.term(previous), log.commit, ())
    replica.send(progress.replica, request)


# -- commit


def advance_commit(replica: RaftReplica, leader: RaftLeader) -> None:
    """Commit up to the last entry of this term that is durable on a majority of the voters. A joint
    configuration needs both majorities.

    For example, a leader's no-op has index 8, and three voters have these `match` indexes:

        match      a majority has   commit index
        --------   --------------   -----------------------------------------
        8, 7, 5    7                unchanged: entry 7 is of an earlier term
        8, 8, 5    8                8, which commits all earlier entries too
        8, 9, 9    9                9, even if 8 is the leader's own `match`
    """
    index = agreed([progress.match for progress in leader.voters])
    if leader.outgoing:
        index = min(index, agreed([progress.match for progress in leader.outgoing]))
    # An entry of an earlier term may be on a majority and still be overwritten by a later leader
    # (Raft paper, figure 8). Entries from `first_index` on are of this term.
    if index > replica.log.commit and index >= leader.first_index:
        replica.advance_commit(index)
        if replica.timing.eager_commit:
            leader.send_due = True
        changes.committed(replica, leader)


def own_durable(replica: RaftReplica, leader: RaftLeader) -> None:
    """Count the leader's own newly durable entries towards the quorum, and commit what that
    allows."""
    leader.own.match = replica.log.stable
    advance_commit(replica, leader)
