"""The leader's timers: heartbeats, check-quorum and hibernation.

A follower is *covered* while the host's single heartbeat per peer process includes this group. A
covered follower that has all entries and knows the commit index needs no messages of the group
itself. If that is true of all followers, the leader hibernates: it has no deadline. A host may also
take over telling a covered follower the commit index (*delegated*). Then the leader hibernates as
soon as its entries are acknowledged, and sends heartbeats only when acks are overdue.

A covered follower needs no heartbeats for its election timer, so it gets the next one only when it
has answered. Otherwise a process that is behind would get more messages the further it is behind.

A follower that has not been heard for an election timeout is *silent*: it gets heartbeats at that
interval only, so that the loss of one process does not keep every group busy. The full rate resumes
as soon as it answers or asks for votes. If the host says that it has no connection to a follower
(*absent*), that one gets no heartbeats at all. Once it is silent too, a leader with a covered
majority hibernates without it.
"""

from __future__ import annotations

from raftlog.core.progress import Progress, ProgressState
from raftlog.core.quorum import agreed
from raftlog.core.replica import RaftReplica
from raftlog.core.roles import RaftLeader, RoleEvent
from raftlog.messages import Heartbeat


def quiet(replica: RaftReplica, leader: RaftLeader) -> bool:
    """True if no follower needs anything, so that the leader may hibernate."""
    if leader.reads.waiting:
        return False
    log = replica.log
    for progress in leader.peers.values():
        if not progress.rests(log.last_index, log.commit):
            if not progress.absent or not _may_rest_without(replica, leader, progress):
                return False
    return leader.transfer is None


def _may_rest_without(replica: RaftReplica, leader: RaftLeader, absent: Progress) -> bool:
    """A leader without a majority needs its timer, to step down."""
    if leader.departing or leader.outgoing or not silent(replica, absent):
        return False
    return agreed([int(not progress.absent) for progress in leader.voters]) == 1


def silent(replica: RaftReplica, progress: Progress) -> bool:
    """True when the follower has not been heard for an election timeout."""
    heard = progress.heard_us
    return (
        heard >= 0
        and not progress.covered
        and replica.now_us - heard >= replica.timing.election_max_us
    )


def knows_leader(replica: RaftReplica, progress: Progress) -> bool:
    """True if a heartbeat has left for the follower; after an uncovering, if it has answered."""
    if progress.was_covered:
        return progress.known_commit >= 0
    unsent = 1 if replica.outbox else 0
    return progress.beats > unsent and not silent(replica, progress)


def wake(replica: RaftReplica, leader: RaftLeader) -> None:
    """Called before an event that may end hibernation, to reset the outdated due time."""
    if leader.heartbeat_us is not None and _resting(replica, leader):
        leader.silent_us = None if quiet(replica, leader) else leader.heartbeat_us
        leader.heartbeat_us = None


def hurry(replica: RaftReplica, leader: RaftLeader, progress: Progress) -> None:
    """A silent follower was heard again: send it a heartbeat at the next tick."""
    progress.beat_us = 0
    if leader.heartbeat_us is not None:
        leader.heartbeat_us = min(leader.heartbeat_us, replica.now_us)


def _resting(replica: RaftReplica, leader: RaftLeader) -> bool:
    """True if only silent or absent followers need messages."""
    if leader.reads.waiting:
        return False
    log = replica.log
    for progress in leader.peers.values():
        if progress.absent or progress.rests(log.last_index, log.commit):
            continue
        if not silent(replica, progress):
            return False
    return leader.transfer is None


def beat(replica: RaftReplica, leader: RaftLeader, progress: Progress) -> None:
    """Send one heartbeat, which carries the newest ReadIndex round while one is open."""
    commit = min(progress.match, replica.log.commit)
    context = leader.reads.last_round if leader.reads.rounds else 0
    progress.told_commit = max(progress.told_commit, commit)
    progress.beat_us = replica.now_us
    progress.beats += 1
    replica.send(progress.replica, Heartbeat(replica.term, commit, context))


def tick(replica: RaftReplica, leader: RaftLeader) -> bool:
    """Send due heartbeats and check the quorum; returns True at each heartbeat interval."""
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
    """True if a heartbeat would tell the follower nothing, and its answer would change nothing."""
    return (
        progress.delegated
        and progress.state is ProgressState.REPLICATE
        and replica.now_us - progress.progress_us < replica.timing.heartbeat_us
    )


def delegate(replica: RaftReplica, progress: Progress) -> int:
    """The commit index that the host shall tell a covered follower; 0 if it knows that one."""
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
    """The latest time since which a majority of `voters` has been heard."""
    now = replica.now_us
    for progress in voters:
        if progress.covered or progress is leader.own or progress.heard_us < 0:
            progress.heard_us = now
    return agreed([progress.heard_us for progress in voters])
