"""Linearizable reads by ReadIndex (dissertation, 6.4).

A read is answered with the commit index from the start of its round, once a quorum has confirmed
this leadership in that round. Rounds are numbered here, so that a context that the caller uses
twice, or an answer to an earlier round, proves nothing. No round starts before an entry of the
leader's own term is committed, because until then `commit` may be behind the entries that earlier
leaders acknowledged.

Leases (`Timing.lease_reads`, off by default; dissertation, 6.4.1): a round that a quorum has
answered also proves that no other replica can lead for `election_min_us` after it started, if the
clocks' rates differ by at most `clock_drift_ppm`. Until then reads need no further round. This
relies on the replicas that answered: they vote for no candidate during that time
(`RaftReplica.pledge`), even after a restart, a change of term or a request to campaign. A leader
that asks another to campaign loses its lease, and so does one whose membership changes.
"""

from raftlog.core import heartbeats
from raftlog.core.progress import Progress
from raftlog.core.quorum import agreed
from raftlog.core.replica import RaftReplica
from raftlog.core.roles import RaftLeader
from raftlog.ready import ReadState

MAX_WAITING_READS = 1024
"""A leader lets at most this many reads wait for a quorum. Further ones get index -1, which tells
the caller to retry."""


def ask(replica: RaftReplica, context: int, now_us: int) -> None:
    """Queue a linearizable read, with the id `context`, for the next round of ReadIndex heartbeats,
    unless the leader's lease can answer it at once."""
    leader = replica.state
    if type(leader) is not RaftLeader or leader.reads.waiting >= MAX_WAITING_READS:
        replica.reads.append(ReadState(context, -1))
        return
    if 0 < now_us < leader.lease_until_us:
        replica.reads.append(ReadState(context, replica.log.commit))
        return
    heartbeats.wake(replica, leader)
    leader.reads.contexts.append(context)
    leader.reads.waiting += 1


def begin_round(replica: RaftReplica, leader: RaftLeader) -> None:
    """Start one round of heartbeats that confirms the leadership for all reads queued since the
    last round.

    Learners cannot confirm it, and are not asked: a large cluster has many, and all of them read.
    """
    reads = leader.reads
    reads.last_round += 1
    rounds = reads.rounds
    rounds.append((reads.last_round, replica.now_us, replica.log.commit, reads.contexts))
    reads.contexts = []
    leader.own.read_round = reads.last_round
    for progress in leader.peers.values():
        if progress in leader.voters or progress in leader.outgoing:
            heartbeats.beat(replica, leader, progress)
    # A leader that is the only voter is a quorum by itself.
    _answer(replica, leader)


def acknowledge(replica: RaftReplica, leader: RaftLeader, progress: Progress, round_: int) -> None:
    """Record that a follower has confirmed ReadIndex round `round_` and all earlier ones, and
    answer the reads that now have a quorum."""
    if progress.read_round < round_ <= leader.reads.last_round:
        progress.read_round = round_
        if leader.reads.rounds:
            _answer(replica, leader)


def _answer(replica: RaftReplica, leader: RaftLeader) -> None:
    confirmed = agreed([progress.read_round for progress in leader.voters])
    if leader.outgoing:
        confirmed = min(confirmed, agreed([p.read_round for p in leader.outgoing]))
    reads = leader.reads
    while reads.rounds and reads.rounds[0][0] <= confirmed:
        _, began_us, index, contexts = reads.rounds.pop(0)
        # The lease runs from the start of the round, not from the reply: each voter's pledge began
        # at some time in between.
        if replica.timing.lease_reads and not leader.lease_void:
            leader.lease_until_us = began_us + replica.timing.lease_us
        reads.waiting -= len(contexts)
        replica.reads.extend(ReadState(context, index) for context in contexts)
