"""Runs the leader's timers: heartbeats, check-quorum and hibernation.

An idle group should cost nothing, so the engine that runs all groups of a node sends each peer
process one heartbeat for all of them. These words describe a follower:

    covered     the engine's heartbeat to the follower's process includes this group
    delegated   it is covered, and that heartbeat also carries the group's commit index
    absent      the engine has reported that it has no connection to the follower
    silent      it is absent, or is not covered and has not been heard for an election timeout

A covered follower that has all entries and knows the commit index needs no messages from the group
itself. If that is true of all followers, the leader *hibernates*: it has no deadline. With
delegated followers, the leader hibernates as soon as its entries are acknowledged, and sends
heartbeats only when acks are overdue.

A covered follower needs no heartbeats for its election timer, so it gets the next one only when it
has replied. Otherwise a process that is behind would get more messages the further it is behind.

A silent follower gets only one heartbeat per election timeout, so that the loss of one process does
not keep every group busy. The full rate resumes as soon as it replies or requests votes. An absent
follower gets no heartbeats at all, and a leader with a covered majority hibernates without it.
"""

from raftlog.core.progress import Progress, ProgressState
from raftlog.core.quorum import agreed
from raftlog.core.replica import RaftReplica
from raftlog.core.roles import RaftLeader, RoleEvent
from raftlog.messages import CommitNotice, Heartbeat


def quiet(replica: RaftReplica, leader: RaftLeader) -> bool:
    """Return whether the leader may hibernate, that is, run without a timer: no read or leadership
    transfer is pending, and no follower needs a message."""
    if leader.reads.waiting:
        return False
    log = replica.log
    for progress in leader.peers.values():
        if not progress.rests(log.last_index, log.commit):
            if not progress.absent or not _may_rest_without_absent(leader):
                return False
    return leader.transfer is None


def _may_rest_without_absent(leader: RaftLeader) -> bool:
    """Return whether an idle leader may stop its timer (hibernate) although followers are
    disconnected.

    A leader without a connected majority needs its timer, in order to step down.
    """
    if leader.departing or leader.outgoing:
        return False
    return agreed([int(not progress.absent) for progress in leader.voters]) == 1


def silent(replica: RaftReplica, progress: Progress) -> bool:
    """Return whether the follower is absent, or has not been heard for an election timeout. The
    latter is never true while the one heartbeat between the two nodes stands in for this group's.

    An absent follower cannot wait for that timeout: the clock of a hibernating leader stands still.
    """
    heard = progress.heard_us
    return progress.absent or (
        heard >= 0
        and not progress.covered
        and replica.now_us - heard >= replica.timing.election_max_us
    )


def knows_leader(replica: RaftReplica, progress: Progress) -> bool:
    """Return whether the follower can be assumed to know who leads.

    That holds once a Raft heartbeat has been sent to it. If the group had been relying on the
    shared heartbeat between the two nodes and that has stopped, the follower may have restarted, so
    it must have replied since.
    """
    if progress.was_covered:
        return progress.known_commit >= 0
    unsent = 1 if replica.outbox else 0
    return progress.beats > unsent and not silent(replica, progress)


def wake(replica: RaftReplica, leader: RaftLeader) -> None:
    """Discard the outdated heartbeat deadline of an idle leader that has stopped its timer, so that
    the next tick sets a new one. Call this before any event that may give the leader work again."""
    if leader.heartbeat_us is not None and _resting(replica, leader):
        leader.silent_us = None if quiet(replica, leader) else leader.heartbeat_us
        leader.heartbeat_us = None


def hurry(replica: RaftReplica, leader: RaftLeader, progress: Progress) -> None:
    """Make a heartbeat due at the next tick, for a silent follower that has just been heard
    again."""
    progress.beat_us = 0
    if leader.heartbeat_us is not None:
        leader.heartbeat_us = min(leader.heartbeat_us, replica.now_us)


def _resting(replica: RaftReplica, leader: RaftLeader) -> bool:
    """Return whether this leader is idle apart from unreachable followers: no linearizable read or
    leadership transfer is pending, and every follower is disconnected, silent, or needs no
    messages."""
    if leader.reads.waiting:
        return False
    log = replica.log
    for progress in leader.peers.values():
        if not progress.rests(log.last_index, log.commit) and not silent(replica, progress):
            return False
    return leader.transfer is None


def beat(replica: RaftReplica, leader: RaftLeader, progress: Progress) -> None:
    """Send one heartbeat to a follower. While linearizable reads wait for a quorum, it carries the
    number of the newest ReadIndex round."""
    # A heartbeat has no previous entry for the follower to check. So its commit index must not
    # exceed `match`, or the follower could commit entries that differ from the leader's.
    commit = min(progress.match, replica.log.commit)
    context = leader.reads.last_round if leader.reads.rounds else 0
    progress.told_commit = max(progress.told_commit, commit)
    progress.beat_us = replica.now_us
    progress.beats += 1
    replica.send(progress.replica, Heartbeat(replica.term, commit, context))


def tell_commit(replica: RaftReplica, leader: RaftLeader, progress: Progress) -> None:
    """Send a follower the new commit index at once (`Timing.eager_commit`).

    A delegated follower need not reply, because the nodes' shared heartbeat finds out whether it
    has the index. Such a notice does not count as a heartbeat: the next one would be held back
    until a reply came, and lost appends would be noticed late.
    """
    if not progress.delegated:
        beat(replica, leader, progress)
        return
    progress.told_commit = min(progress.match, replica.log.commit)  # see `beat`
    replica.send(progress.replica, CommitNotice(replica.term, progress.told_commit))


def tick(replica: RaftReplica, leader: RaftLeader) -> bool:
    """Send the heartbeats that are due, and step down if no quorum has been heard in time. Return
    True once in each heartbeat interval."""
    now = replica.now_us
    if leader.heartbeat_us is None:
        leader.heartbeat_us = now + replica.timing.heartbeat_us
        if leader.silent_us is not None:  # or a series of writes would put it off for ever
            leader.heartbeat_us = min(leader.heartbeat_us, leader.silent_us)
    if now >= leader.check_us:
        _check_quorum(replica, leader)
        if replica.state is not leader:
            return False
    if now < leader.heartbeat_us:
        return False
    slow = replica.timing.election_max_us
    resting = _resting(replica, leader)
    leader.heartbeat_us = now + (slow if resting else replica.timing.heartbeat_us)
    for progress in leader.peers.values():
        if not progress.absent and _needs_heartbeat(replica, leader, progress):
            beat(replica, leader, progress)
    return True


def _needs_heartbeat(replica: RaftReplica, leader: RaftLeader, progress: Progress) -> bool:
    if leader.reads.rounds and (progress in leader.voters or progress in leader.outgoing):
        return True
    log = replica.log
    if progress.rests(log.last_index, log.commit) or _is_flowing(replica, progress):
        return False
    if replica.now_us - progress.beat_us >= replica.timing.election_max_us:
        return True
    is_asked = progress.covered and progress.heard_us < progress.beat_us
    return not is_asked and not silent(replica, progress)


def _is_flowing(replica: RaftReplica, progress: Progress) -> bool:
    """Return whether a Raft heartbeat to the follower would add nothing: replication to it is
    making progress, and it gets the commit index with the heartbeat that the two nodes share.

    Nor does a covered follower need one while the group waits for a full link.
    """
    return (progress.backlog.is_queued and progress.covered) or (
        progress.delegated
        and progress.state is ProgressState.REPLICATE
        and replica.now_us - progress.progress_us < replica.timing.heartbeat_us
    )


def delegate(replica: RaftReplica, progress: Progress) -> int:
    """Record that this follower gets its commit indexes with the heartbeat that the two nodes
    share, so that the leader need not send them. Return the index to send now, or 0 if the follower
    already knows it."""
    progress.delegated = True
    commit = min(progress.match, replica.log.commit)
    return commit if commit > progress.known_commit else 0


def _check_quorum(replica: RaftReplica, leader: RaftLeader) -> None:
    heard = _heard_by_majority(replica, leader, leader.voters)
    if leader.outgoing:
        heard = min(heard, _heard_by_majority(replica, leader, leader.outgoing))
    limit = replica.timing.election_max_us
    if replica.now_us - heard >= limit:
        replica.become_follower(RoleEvent.QUORUM_LOST, replica.term, None)
    else:
        leader.check_us = heard + limit


def _heard_by_majority(
    replica: RaftReplica, leader: RaftLeader, voters: tuple[Progress, ...]
) -> int:
    """Return the latest time since which the leader has heard from a majority of `voters`. The
    leader itself counts as heard now, and so do followers whose liveness is tracked by the shared
    heartbeat between the nodes."""
    now = replica.now_us
    for progress in voters:
        if progress.covered or progress is leader.own or progress.heard_us < 0:
            progress.heard_us = now
    return agreed([progress.heard_us for progress in voters])
