"""Membership changes: joint consensus, learners first (Raft paper, section 6; dissertation, 4).

- A change begins only when the leader's own no-op is committed and no other configuration
  entry is open: without that guard two changes of different terms can each commit alone.
- A new voter starts as a learner. It becomes a voter once its log is within one window of flow
  control of the leader's, so that the new quorum does not wait for a long catch-up.
- A change of voters is joint: its first entry needs a majority of the old voters and of the
  new ones. When that is committed the leader appends the second, which ends the joint
  configuration; a leader that takes over in between does so once its no-op is committed.
- A leader that is no longer a voter leads until its removal is committed, without counting itself,
  and then hands over to the voter that has most of the log.
- A removed replica is still sent its removal, if it is reachable, so that it does not campaign.
- A replica id always stands for the same log and votes. A removed replica that has lost them (its
  group was dropped, its disk was wiped) must return under a new id: otherwise an ack that it sent
  earlier in the term would count for its empty log, and it could vote twice in a term.
"""

from raftlog.core import heartbeats
from raftlog.core.log import RaftLog
from raftlog.core.membership import (
    MAX_MEMBERS,
    encode_configuration,
    members_of,
)
from raftlog.core.progress import Progress, ProgressState
from raftlog.core.replica import RaftReplica
from raftlog.core.roles import RaftLeader, RoleEvent
from raftlog.errors import ChangeRefused, Misconfigured, NotLeader
from raftlog.messages import TimeoutNow
from raftlog.types import Configuration, Entry, EntryKind, ReplicaId


def propose(
    replica: RaftReplica, voters: tuple[ReplicaId, ...], learners: tuple[ReplicaId, ...]
) -> Entry:
    """Append the entry that starts a change to these voters and learners, and return it.

    A change of only the learners needs no second entry. Raises NotLeader, Misconfigured, or
    ChangeRefused if the caller should retry later.
    """
    leader = replica.state
    if type(leader) is not RaftLeader or not replica.confirmed:
        raise NotLeader(
            f"group {replica.group}: only a confirmed leader changes the membership", replica.leader
        )
    active = replica.membership.active
    _check_target(replica.group, voters, learners)
    if set(voters) == set(active.voters) and set(learners) == set(active.learners):
        raise Misconfigured(f"group {replica.group}: it already has the requested members")
    _check_open(replica, leader)
    for voter in voters:
        if voter not in active.voters:
            _check_caught_up(replica, leader, active, voter)
    heartbeats.wake(replica, leader)
    outgoing = () if set(voters) == set(active.voters) else active.voters
    return _append(replica, leader, Configuration(voters, outgoing, learners))


def _check_target(
    group: int, voters: tuple[ReplicaId, ...], learners: tuple[ReplicaId, ...]
) -> None:
    members = voters + learners
    if not voters:
        raise Misconfigured(f"group {group}: a configuration needs a voter")
    if len({member.node for member in members}) < len(members):
        raise Misconfigured(f"group {group}: a node can hold only one replica of a group")
    if max(len(voters), len(learners)) > MAX_MEMBERS:
        raise Misconfigured(
            f"group {group}: the configuration is too large: "
            f"at most {MAX_MEMBERS} voters and as many learners are allowed"
        )


def _check_open(replica: RaftReplica, leader: RaftLeader) -> None:
    if leader.transfer is not None:
        raise ChangeRefused(f"group {replica.group}: leadership is being transferred; try again")
    if replica.membership.active.outgoing or replica.membership.index > replica.log.commit:
        raise ChangeRefused(
            f"group {replica.group}: the change at entry {replica.membership.index} is not "
            "complete; try again when it is"
        )


def _check_caught_up(
    replica: RaftReplica, leader: RaftLeader, active: Configuration, voter: ReplicaId
) -> None:
    if voter not in active.learners:
        raise ChangeRefused(
            f"group {replica.group}: {voter} has to be a learner before it can vote"
        )
    progress = leader.peers[voter]
    if not caught_up(replica, progress):
        raise ChangeRefused(
            f"group {replica.group}: learner {voter} has entries up to {progress.match} of "
            f"{replica.log.last_index}; try again when it has caught up"
        )


def caught_up(replica: RaftReplica, progress: Progress) -> bool:
    """Return whether a follower is close enough to the leader's log to become a voter.

    The follower must be responsive, and lack no more entries than the leader may have in flight to
    it at once. All committed entries that it lacks must already be in flight, which also bounds
    their bytes. It must have an entry of the current term too: a snapshot may be older than that,
    and a newly added replica with no later entry refuses every vote (`RaftReplica.is_joining`).

    On a full link, the newest entries always wait for their turn. They count as in flight if the
    last turn sent all there was, or a move would not end before the writes do.
    """
    leader, lag = replica.state, replica.log.commit - progress.match
    only_newest_wait = progress.backlog.is_queued and progress.backlog.sent_all
    fits = lag * replica.entry_bytes <= replica.timing.max_inflight_bytes
    return (
        type(leader) is RaftLeader
        and progress.match >= leader.first_index
        and progress.state is ProgressState.REPLICATE
        and lag <= replica.timing.max_inflight_messages
        and (progress.next > replica.log.commit or (only_newest_wait and fits))
        and not heartbeats.silent(replica, progress)
    )


def _append(replica: RaftReplica, leader: RaftLeader, configuration: Configuration) -> Entry:
    log = replica.log
    payload = encode_configuration(configuration)
    index = log.last_index + 1
    entry = Entry(index, replica.term, EntryKind.CONFIG, log.next_offset, 0, payload)
    log.append(entry)
    replica.membership.append(index, configuration)
    _reconfigure(replica, leader, log, configuration)
    return entry


def _reconfigure(
    replica: RaftReplica, leader: RaftLeader, log: RaftLog, configuration: Configuration
) -> None:
    """Update the leader's table of followers and its quorums to the configuration that is now
    active."""
    peers, own = leader.peers, leader.own
    members = members_of(configuration)
    for member in members:
        if member != replica.me and member not in peers:
            peers[member] = Progress(member, log.last_index, replica.now_us)
    # Removed members stay in `peers`, so that they are still sent their removal (see `dismiss`).
    # They no longer count towards a quorum.
    leader.departing = [member for member in peers if member not in members]
    counted = {**peers, replica.me: own}
    leader.voters = tuple(counted[voter] for voter in configuration.voters)
    leader.outgoing = tuple(counted[voter] for voter in configuration.outgoing)
    leader.lease_until_us = 0  # the lease came from the old quorum
    leader.send_due = True


def committed(replica: RaftReplica, leader: RaftLeader) -> None:
    """Take the next step of a membership change, after the leader has advanced its commit index.

    Active configuration                    Step
    -------------------------------------   ---------------------------------
    not committed yet                       none
    committed, and joint                    append the final configuration
    committed, and this leader is no voter  step down, and name a successor
    """
    membership = replica.membership
    active = membership.active
    if membership.index > replica.log.commit:
        return
    if active.outgoing:
        _append(replica, leader, Configuration(active.voters, (), active.learners))
    elif replica.me not in active.voters:
        _retire(replica, leader, active)


def _retire(replica: RaftReplica, leader: RaftLeader, active: Configuration) -> None:
    """Step down because this leader's removal is committed, and ask the voter with the longest log
    to campaign at once."""
    successor = max(active.voters, key=lambda voter: leader.peers[voter].match)
    term = replica.term
    replica.become_follower(RoleEvent.REMOVED, term, None)
    replica.send(successor, TimeoutNow(term))


def dismiss(replica: RaftReplica, leader: RaftLeader) -> None:
    """Stop replicating to removed members that know that their removal is committed, are
    unreachable, or would need a snapshot."""
    last = replica.membership.index
    for member in list(leader.departing):
        progress = leader.peers[member]
        if progress.heard_us < 0:
            progress.heard_us = replica.now_us
        if (
            progress.known_commit >= last
            or progress.state is ProgressState.SNAPSHOT
            or heartbeats.silent(replica, progress)
        ):
            leader.departing.remove(member)
            del leader.peers[member]
