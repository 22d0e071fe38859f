"""Transfers leadership to another voter (Raft dissertation, 3.10).

The leader stops accepting proposals, waits until the target has its whole log, and tells it to
campaign at once. Voters accept that campaign although they hear a leader. If there is no new leader
after an election timeout, the old one continues, unless its application extends the transfer.
"""

from raftlog.core.progress import Progress
from raftlog.core.replica import RaftReplica
from raftlog.core.roles import RaftLeader, TransferInProgress
from raftlog.errors import Misconfigured, NotLeader, RaftError
from raftlog.messages import TimeoutNow
from raftlog.types import ReplicaId

EXTENDED_MAX_US = 10_000_000


def refusal(replica: RaftReplica, target: ReplicaId) -> RaftError | None:
    """Return the error that forbids a leadership transfer to `target`, or None if the transfer may
    start."""
    if type(replica.state) is not RaftLeader:
        return NotLeader(
            f"group {replica.group}: only the leader can transfer leadership", replica.leader
        )
    if target != replica.me and target not in replica.membership.active.voters:
        return Misconfigured(f"group {replica.group}: {target} does not vote, so it cannot lead")
    return None


def begin(replica: RaftReplica, target: ReplicaId) -> None:
    """Start transferring leadership to `target`, in place of any transfer in progress. Naming the
    leader itself cancels the transfer."""
    leader, error = replica.state, refusal(replica, target)
    if error is not None:
        raise error
    assert type(leader) is RaftLeader
    if target == replica.me:
        leader.transfer = None
        return
    leader.transfer = TransferInProgress(target)
    advance(replica, leader, leader.peers[target])


def advance(replica: RaftReplica, leader: RaftLeader, progress: Progress) -> None:
    """Send TimeoutNow to the follower of `progress`, if it is the transfer's target and has the
    whole log."""
    transfer = leader.transfer
    if transfer is None or transfer.told or transfer.target != progress.replica:
        return
    if progress.match == replica.log.last_index:
        transfer.told = True
        # Give up the lease first. Voters grant the forced campaign despite their pledges, and
        # TimeoutNow may arrive late, even after this transfer has timed out.
        leader.lease_void = True
        leader.lease_until_us = 0
        replica.send(progress.replica, TimeoutNow(replica.term))


def tick(replica: RaftReplica, leader: RaftLeader) -> None:
    """Cancel a transfer that has timed out."""
    transfer = leader.transfer
    if transfer is None:
        return
    if transfer.due_us < 0:
        transfer.due_us = replica.now_us + replica.timing.election_max_us
        transfer.limit_us = replica.now_us + EXTENDED_MAX_US
    elif replica.now_us >= transfer.due_us:
        leader.transfer = None


def extend(replica: RaftReplica, now_us: int) -> None:
    """Restart a transfer's timeout, within `EXTENDED_MAX_US`, unless TimeoutNow has been sent."""
    leader = replica.state
    if type(leader) is RaftLeader and leader.transfer is not None and not leader.transfer.told:
        due_us = min(now_us + replica.timing.election_max_us, leader.transfer.limit_us)
        leader.transfer.due_us = max(leader.transfer.due_us, due_us)
