"""Sends a snapshot to a follower that needs compacted entries, and receives it there.

See the Raft paper, section 7. The Raft core does no I/O, so the leader requests one chunk at a time
from the engine that runs it, and the next one when the follower replies. After a heartbeat interval
without a reply, it sends an empty chunk that is out of order, which the follower answers with the
position that it expects. Only that reply makes the leader send a chunk again.

The follower hands each chunk to its engine, and replies once the chunk is stored. From the last
chunk until the engine has installed the snapshot, the follower ignores appends, does not move its
commit index and does not campaign, because its log is about to be replaced. If the log already has
the snapshot's position, only the commit index moves, and the log is kept.
"""

from raftlog.core import divergence, heartbeats
from raftlog.core.progress import Progress, ProgressState
from raftlog.core.replica import RaftReplica
from raftlog.core.roles import Follower, Incoming, RaftLeader
from raftlog.errors import PeerFault
from raftlog.messages import SnapshotChunk, SnapshotReply
from raftlog.ready import SnapshotInstall, SnapshotWanted
from raftlog.types import ReplicaId, SnapshotMeta

NO_CURSOR = 2**62 - 1
"""The position of an empty chunk that only asks for a reply. No follower expects it."""
CHUNK_BYTES = 256 * 1024
"""What a chunk takes of the send budget before it has been read."""

# -- leader


def begin(replica: RaftReplica, progress: Progress) -> None:
    """Start sending a snapshot to a follower whose next entry is compacted."""
    progress.snapshot()
    ask(replica, progress)


def ask_again(replica: RaftReplica, leader: RaftLeader) -> None:
    """Follow up on each snapshot whose follower has not replied for a heartbeat interval.

    Silent followers and throttled learners get an election timeout instead: a learner's own
    throttle may delay its reply.
    """
    for progress in leader.peers.values():
        if progress.state is not ProgressState.SNAPSHOT:
            continue
        slow = heartbeats.silent(replica, progress) or replica.limit_to(progress.replica)
        patience = replica.timing.election_max_us if slow else replica.timing.heartbeat_us
        if replica.now_us - max(progress.chunks.asked_us, progress.loss.next_check_us) >= patience:
            ask(replica, progress)


def send(replica: RaftReplica, progress: Progress, chunk: SnapshotChunk) -> None:
    """Send a follower the snapshot `chunk` that was read from the disk for it, unless it no longer
    needs that chunk."""
    index = chunk.meta.position.index
    expected = index == progress.chunks.index and chunk.cursor == progress.chunks.cursor
    expected &= progress.chunks.in_flight is None
    newer = index > progress.chunks.index and chunk.cursor == 0
    if progress.state is not ProgressState.SNAPSHOT or not (expected or newer):
        return  # an outdated request: going back for it might never end
    progress.chunks.index = index
    progress.chunks.cursor = chunk.cursor
    progress.chunks.in_flight = chunk.meta
    progress.loss.data_sent(replica.now_us)
    progress.chunks.asked_us = replica.now_us
    limit = replica.limit_to(progress.replica)
    if limit is not None:
        limit.take(replica.now_us, len(chunk.data), progress)
    replica.send(progress.replica, chunk)


def on_reply(
    replica: RaftReplica, leader: RaftLeader, progress: Progress, reply: SnapshotReply
) -> None:
    """Handle a follower's reply to a snapshot chunk: request the next chunk, or return to appends
    once the snapshot is installed."""
    if reply.index > replica.log.last_index:
        raise PeerFault(
            f"a follower sent a snapshot reply for index {reply.index}, which does not exist in "
            "the leader's log"
        )
    if reply.installed:
        progress.acked(reply.index, replica.catch_up_index(leader), replica.now_us)
        if progress.state is ProgressState.SNAPSHOT:
            progress.replicate()
            leader.send_due = True
    elif progress.state is ProgressState.SNAPSHOT and reply.index == progress.chunks.index:
        is_lost = progress.chunks.in_flight is not None and progress.loss.has_checked
        if reply.cursor != progress.chunks.cursor or is_lost:
            progress.chunks.cursor, progress.chunks.in_flight = reply.cursor, None
            ask(replica, progress)


def ask(replica: RaftReplica, progress: Progress) -> None:
    """Request a disk read of the chunk that the follower expects, if its throttle and link allow.

    If that chunk has been sent already, ask the follower whether it has arrived.
    """
    meta = progress.chunks.in_flight
    if meta is not None:
        if replica.now_us >= progress.loss.next_check_us and replica.reserve_or_queue(progress):
            if heartbeats.silent(replica, progress):
                progress.loss.check_sent_in_outage(replica.now_us)
            else:
                progress.loss.check_sent(progress.chunks.asked_us)
            progress.chunks.asked_us = replica.now_us
            replica.send(progress.replica, SnapshotChunk(replica.term, meta, NO_CURSOR, b"", False))
        return
    limit = replica.limit_to(progress.replica)
    if limit is not None and not limit.allows(replica.now_us, progress):
        progress.chunks.asked_us = 0  # ask at the next heartbeat
        return
    if not replica.reserve_or_queue(progress, CHUNK_BYTES):
        return
    progress.chunks.asked_us = replica.now_us
    wanted = SnapshotWanted(progress.replica, progress.chunks.index, progress.chunks.cursor)
    replica.wanted.append(wanted)


# -- follower


def on_chunk(
    replica: RaftReplica, state: Follower, sender: ReplicaId, chunk: SnapshotChunk
) -> None:
    """Accept a chunk of the leader's snapshot for storing, unless the chunk is out of order or this
    follower's log already contains the snapshot's last entry."""
    position = chunk.meta.position
    log = replica.log
    if replica.installing is not None or replica.install is not None:
        return
    if position.index <= log.commit:
        divergence.check_snapshot(replica, position)
    # Keep a log that already has the snapshot's last entry. Replacing it would delete the later
    # entries, which this replica may have acknowledged.
    if position.index <= log.commit or log.matches(position.index, position.term):
        _not_needed(replica, state, sender, position.index)
        return
    incoming = state.incoming
    if incoming is None or incoming.meta != chunk.meta:
        incoming = state.incoming = Incoming(chunk.meta, 0)
    if chunk.cursor != incoming.cursor:
        incoming.reply_due = True
        return
    if chunk.done and (log.handed < log.last_index or log.truncate_from):
        return  # the host must store pending entries first; the leader will resend
    incoming.cursor += len(chunk.data)
    if replica.inbound is not None and replica.is_learner:
        replica.inbound.take(replica.now_us, len(chunk.data), replica.group)
    if chunk.done:
        replica.installing = chunk.meta
    replica.install = SnapshotInstall(sender, chunk.meta, chunk.cursor, chunk.data, chunk.done)


def _not_needed(replica: RaftReplica, state: Follower, sender: ReplicaId, index: int) -> None:
    if index > replica.log.commit:
        replica.learn_commit(state, index)
    state.matched = max(state.matched, index)
    state.incoming = None
    if replica.log.stable >= index:  # else the ack of an append follows when it is durable
        replica.send(sender, SnapshotReply(replica.term, index, 0, True))


def stored(replica: RaftReplica, install: SnapshotInstall) -> None:
    """Reply to the leader now that a chunk of its snapshot is stored on this follower. After the
    last chunk, first reset the log to an empty one that starts after the snapshot."""
    if install.done:
        _installed(replica, install.meta)
    _reply(replica, install)


def _reply(replica: RaftReplica, install: SnapshotInstall) -> None:
    state = replica.state
    if type(state) is not Follower or replica.leader != install.sender:
        return
    index = install.meta.position.index
    if install.done:
        replica.send(install.sender, SnapshotReply(replica.term, index, 0, True))
    elif state.incoming is not None and state.incoming.meta == install.meta:
        state.incoming.reply_due = True


def ask_next(replica: RaftReplica, incoming: Incoming) -> None:
    """Tell the leader at which byte position the next snapshot chunk should start."""
    incoming.reply_due = False
    index = incoming.meta.position.index
    if replica.leader is not None:
        reply = SnapshotReply(replica.term, index, incoming.cursor, False)
        replica.send(replica.leader, reply)


def _installed(replica: RaftReplica, meta: SnapshotMeta) -> None:
    replica.installing = None
    replica.log.restart(meta.position)
    replica.clip_writes(meta.position.index)
    replica.membership.truncate(meta.position.index + 1)  # entries after it are gone too
    replica.membership.compact(meta.position.index, meta.configuration)
    replica.check_confirmed()
    if type(replica.state) is Follower:
        replica.state.matched = meta.position.index
        replica.state.incoming = None
